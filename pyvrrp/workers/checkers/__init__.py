"""The checkers worker process: health checks and the IPVS table."""
