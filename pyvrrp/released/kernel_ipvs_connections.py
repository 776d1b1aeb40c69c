import math

from pyvrrp.kernel.ipvs_listing import read_connections


def read() -> list[bytes]:
    """The lines of all connections; none without IPVS."""
    return [line + b"\n" for line in read_connections(max_rows=math.inf, max_seconds=math.inf).lines]
