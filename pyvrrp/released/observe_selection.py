from pyvrrp.observe.selection import FoundDaemon, names, select_named, select_part, suggestions
from pyvrrp.released.adapters import renamed_members, renamed_parameters

renamed_members(FoundDaemon, picture="status")
for _target in (FoundDaemon, names, select_named, select_part, suggestions):
    renamed_parameters(_target, picture="status")
