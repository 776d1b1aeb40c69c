from pyvrrp.observe.prometheus import all_families, render
from pyvrrp.observe.status import Status


def metrics_text(status: Status | None, *, openmetrics: bool) -> bytes:
    """All metrics in the format OpenMetrics or in Prometheus' own text format. None: the daemon does not answer."""
    return render(all_families(status), openmetrics=openmetrics)
