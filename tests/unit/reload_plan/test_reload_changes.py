"""The changes that `pyvrrp reload` finds between two configurations."""

from __future__ import annotations

import itertools

from pyvrrp.cli.reload import _lines
from pyvrrp.observe.codec import from_json, to_json
from pyvrrp.reload_plan.changes import compare
from pyvrrp.reload_plan.plan import Kept, ReloadReport
from tests.unit.config.helpers.files import loaded

OLD = """
global_defs {
    router_id a
    smtp_server 192.0.2.9
}
vrrp_script web { script "/bin/true"
    interval 2
}
vrrp_instance VI_1 {
    interface eth0
    virtual_router_id 51
    priority 150
    authentication { auth_type PASS
        auth_pass secret
    }
    virtual_ipaddress { 192.0.2.10/24
        192.0.2.11/24
    }
    virtual_routes { 198.51.100.0/24 via 192.0.2.1 dev eth0 }
}
vrrp_instance OLD_NAME {
    interface eth1
    virtual_router_id 52
    virtual_ipaddress { 192.0.2.20/24 }
}
vrrp_instance VI_3 {
    interface eth1
    virtual_router_id 53
    virtual_ipaddress { 192.0.2.30/24 }
}
virtual_server 192.0.2.10 80 {
    lb_algo rr
    lb_kind NAT
    protocol TCP
    real_server 10.0.0.1 80 { weight 1
        TCP_CHECK { connect_timeout 3 }
    }
    real_server 10.0.0.2 80 { TCP_CHECK { connect_timeout 3 } }
}
virtual_server 192.0.2.10 443 {
    lb_kind NAT
    protocol TCP
    real_server 10.0.0.1 443 { TCP_CHECK { connect_timeout 3 } }
}
"""
NEW = (
    OLD.replace("router_id a", "router_id b")
    .replace("interval 2", "interval 3")
    .replace("priority 150", "priority 100\n garp_master_delay 7")
    .replace("auth_pass secret", "auth_pass other")
    .replace("192.0.2.11/24", "192.0.2.12/24")
    .replace("OLD_NAME", "NEW_NAME")
    .replace("virtual_router_id 53", "virtual_router_id 54")
    .replace("weight 1\n", "weight 5\n delay_loop 3\n")
    .replace("real_server 10.0.0.2 80", "real_server 10.0.0.3 80")
    .replace("192.0.2.10 443", "192.0.2.11 443")
)
EXPECTED = """\
  vrrp_instance VI_1: changed: priority 150 -> 100, auth_pass (not shown), garp_master_delay 5 -> 7
    virtual_ipaddress 192.0.2.12/24 dev eth0: added
    virtual_ipaddress 192.0.2.11/24 dev eth0: removed
  vrrp_instance OLD_NAME: changed: name OLD_NAME -> NEW_NAME
  vrrp_instance VI_3: changed and started again: virtual_router_id 53 -> 54
  virtual_server TCP 192.0.2.10:80: changed
    real_server 10.0.0.1:80: changed: weight 1 -> 5
      TCP_CHECK 10.0.0.1:80: changed: delay_loop 60 -> 3, warmup 60 -> 3
    real_server 10.0.0.3:80: added
      TCP_CHECK 10.0.0.3:80: added
    real_server 10.0.0.2:80: removed
      TCP_CHECK 10.0.0.2:80: removed
  virtual_server TCP 192.0.2.11:443: added
    real_server 10.0.0.1:443: added
      TCP_CHECK 10.0.0.1:443: added
  virtual_server TCP 192.0.2.10:443: removed
    real_server 10.0.0.1:443: removed
      TCP_CHECK 10.0.0.1:443: removed
  vrrp_script web: changed: interval 2 -> 3
  global_defs: changed: router_id a -> b
"""


def test_all_kinds_of_changes() -> None:
    old = OLD.replace("vrrp_instance VI_1 {", "vrrp_instance VI_1 {\n track_script { web }")
    new = NEW.replace("vrrp_instance VI_1 {", "vrrp_instance VI_1 {\n track_script { web }")
    changes, kept = compare(loaded(old).config, loaded(new).config)
    assert "".join(f"{line}\n" for line in _lines(changes)) == EXPECTED
    assert kept == (Kept(what="address", number=3), Kept(what="route", number=1))
    report = ReloadReport(file="a", applied=None, changes=changes, kept=kept)
    assert from_json(ReloadReport, to_json(report)) == report


def test_the_same_file_changes_nothing() -> None:
    changes, kept = compare(loaded(OLD).config, loaded(OLD).config)
    assert changes == ()
    assert {change.what: change.number for change in kept} == {
        "address": 4,
        "route": 1,
        "vrrp_instance": 3,
        "check": 3,
        "real_server": 3,
        "virtual_server": 2,
    }


def test_groups_that_are_new_have_their_keywords() -> None:
    """Each of these is in a group of its own in the model, which the old configuration does not have."""
    new = """
    global_defs {
        enable_snmp_vrrp
        lvs_timeouts tcp 7
        script_user root
        vrrp_rt_priority 5
        notification_email { admin@example.org }
    }
    bfd_instance one { neighbor_ip 192.0.2.1 }
    """
    changes, _ = compare(loaded("").config, loaded(new).config)
    text = " ".join(_lines(changes))
    for expected in (
        "bfd_instance one: added",
        "enable_snmp_vrrp off -> on",
        "lvs_timeouts tcp 0 -> 7",
        "script_user none -> root",
        "vrrp_rt_priority 0 -> 5",
        "notification_email none -> admin@example.org",
    ):
        assert expected in text


def test_a_virtual_mac_address_is_no_secret() -> None:
    text = "vrrp_instance V {\ninterface eth0\nvirtual_router_id 61\n%svirtual_ipaddress {\n192.0.2.61/24\n}\n}\n"
    (change, *_), _ = compare(loaded(text % "").config, loaded(text % "use_vmac\n").config)
    assert "mac 00:00:5e:00:01:3d" in str(change.settings[0].new)


def test_another_cloud() -> None:
    """As in the configuration, although the keyword is in a group of its own in the model."""
    texts = [
        OLD.replace("priority 150", f"priority 150\n {line}") for line in ("", "cloud aws", "cloud hetzner /token")
    ]
    configs = [loaded(text).config for text in texts]
    found = ["".join(_lines(compare(old, new)[0])) for old, new in itertools.pairwise(configs)]
    assert found == [
        "  vrrp_instance VI_1: changed: cloud none -> aws",
        "  vrrp_instance VI_1: changed: cloud aws -> hetzner /token",
    ]


def test_instances_that_exchange_their_names_do_not_restart() -> None:
    new = OLD.replace("VI_1", "X").replace("VI_3", "VI_1").replace("X {", "VI_3 {")
    assert list(_lines(compare(loaded(OLD).config, loaded(new).config)[0])) == [
        "  vrrp_instance VI_1: changed: name VI_1 -> VI_3",
        "  vrrp_instance VI_3: changed: name VI_3 -> VI_1",
    ]


def test_another_name_of_the_device_is_no_other_name_of_the_instance() -> None:
    old, new = (loaded(OLD.replace("priority 150", f"use_vmac {name}")).config for name in ("one", "two"))
    change = compare(old, new)[0][0]
    assert next(_lines([change])) == "  vrrp_instance VI_1: changed and started again: use_vmac one -> two"
    assert change.new_name == "VI_1"


def test_an_edited_check_is_neither_removed_nor_added() -> None:
    changes, _ = compare(loaded(OLD).config, loaded(OLD.replace("connect_timeout 3", "connect_timeout 5", 1)).config)
    assert list(_lines(changes))[2:] == ["      TCP_CHECK 10.0.0.1:80: changed: connect_timeout 3 -> 5"]
