from pyvrrp.observe.control import done_line, status_line
from pyvrrp.released.adapters import renamed_parameters

renamed_parameters(done_line, text="result")
renamed_parameters(status_line, picture="status")

_NEW_MEMBERS = """
announcements bfd check_durations cloud connections units drained failover garp_delay ipvs_services last_reject_at
last_reject_source last_reload_result lateness metrics number own_program reloads running second_master
second_master_address second_master_reason source_address took totals transition_counts unsaved warnings
"""
NEW_MEMBERS = frozenset(_NEW_MEMBERS.split())
"""Members of the status that the first release did not have, as far as they were listed."""
