from typing import Any

from pyvrrp.errors import Severity

# No problem has this severity any more. So it is a member by name and by value, but not in iterations.
_inactive: Any = str.__new__(Severity, "not active yet")
_inactive._name_, _inactive._value_, _inactive._sort_order_ = "INACTIVE", "not active yet", len(Severity)
type.__setattr__(Severity, "INACTIVE", _inactive)
Severity._member_map_["INACTIVE"] = Severity._value2member_map_["not active yet"] = _inactive
