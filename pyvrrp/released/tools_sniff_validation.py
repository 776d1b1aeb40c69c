from pyvrrp.released.adapters import method_of
from pyvrrp.tools.sniff.validation import Validator
from pyvrrp.units import Micros
from pyvrrp.wire.frames import Advert


@method_of(Validator)
def check(self: Validator, at: Micros, interface: str, advert: Advert) -> tuple[str, str | None]:
    """Return the instance's name (empty if none matches), and why it refuses the advertisement."""
    verdict = self.examine(at, interface, advert)
    return verdict.instance, verdict.explain(interface, advert)
