"""The bfd worker process."""
