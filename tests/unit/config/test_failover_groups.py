"""The instances that fail over together, and what a takeover runs for them."""

from pyvrrp.config import load
from tests.unit.config.helpers.files import source


def instance(name, number, more=""):
    return (
        f"vrrp_instance {name} {{\ninterface eth0\nvirtual_router_id {number}\n"
        f"virtual_ipaddress {{\n192.0.2.{number}\n}}\n{more}\n}}\n"
    )


CONFIG = load(
    source(
        instance("alone", 1, "notify_master /alone\nrun_unit alone.service")
        + instance("outside", 2, "notify_backup /backup\nrun_unit member.service")
        + instance("inside", 3, "notify /member")
        + "vrrp_sync_group sides {\ngroup {\ninside\noutside\n}\nnotify_master /group\nrun_unit group.service\n}\n"
    )
).config


def programs(scripts):
    return [script.words[0] for script in scripts]


def test_each_instance_is_in_one_group():
    groups = [(group.name, group.member_names) for group in CONFIG.failover_groups]
    assert groups == [("sides", ("inside", "outside")), ("alone", ("alone",))]
    names = {member: group.name for member, group in CONFIG.groups_by_member().items()}
    assert names == {"inside": "sides", "outside": "sides", "alone": "alone"}


def test_a_takeover_runs_the_scripts_and_units_of_all_members_and_of_their_sync_group():
    (group,) = CONFIG.groups_with(["outside", "unknown"])
    assert programs(group.master_scripts) == ["/member", "/group"]
    assert group.run_units == ("member.service", "group.service")


def test_the_configuration_lists_the_scripts_and_units_of_all_groups():
    assert programs(CONFIG.master_scripts) == ["/alone", "/member", "/group"]
    assert CONFIG.run_units == ("alone.service", "member.service", "group.service")
