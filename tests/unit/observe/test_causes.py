"""The causes of an event are sentences, and none is given twice."""

import re

import pytest

from pyvrrp.core.vrrp.snapshot import Cause, reason_as_sentence
from pyvrrp.observe.causes import describe_causes

HANDOVER = "MASTER to BACKUP"
LOWERED = "priority 150 to 50"
EXIT = "exit status 3 after 0.046 s"


@pytest.mark.parametrize("cause", Cause)
def test_each_reason_for_a_change_of_state_has_a_subject(cause):
    sentence = reason_as_sentence(f"{cause}: a detail")
    assert re.fullmatch(r"(the|there|this|an?|our) \S+ .+: a detail", sentence)


@pytest.mark.parametrize(
    ("effect", "causes", "sentences"),
    [
        ("BACKUP to MASTER", ["pyvrrp failover: the test is over"], ["the failover test is over"]),
        ("INIT to BACKUP", ["startup"], ["the instance has started"]),
        (HANDOVER, ["pyvrrp failover", "pyvrrp failover web --force"], ["an operator ran pyvrrp failover web --force"]),
        (LOWERED, ["pyvrrp failover -99", "pyvrrp failover web"], ["an operator ran pyvrrp failover web"]),
        (LOWERED, ["pyvrrp failover -99"], ["an operator ran pyvrrp failover, which lowers the priority by 99"]),
        (
            "priority 1 to 101",
            ["pyvrrp failover --test +1", "pyvrrp failover web --test"],
            ["an operator ran pyvrrp failover web --test"],
        ),
        (
            HANDOVER,
            [
                "advertisement of higher priority: 192.0.2.2, priority 100",
                f"web: {LOWERED}",
                "track_script fit fails -100",
                "fit: script fails",
                EXIT,
            ],
            [
                "there was an advertisement of higher priority: 192.0.2.2, priority 100",
                "the priority of web changed from 150 to 50",
                "track_script fit fails, which lowers the priority by 100",
                f"the script ended with {EXIT}",
            ],
        ),
        (
            "MASTER to FAULT",
            [
                "sync group: web",
                "web: MASTER to FAULT",
                f"tracked script failed: fit: {EXIT}",
                "fit: script fails",
                EXIT,
            ],
            [
                "the instance follows its sync group: web",
                "web changed from MASTER to FAULT",
                f"a tracked script failed: fit: {EXIT}",
            ],
        ),
        (
            LOWERED,
            ["track_interface eth1 down -106, track_file load 3 x 2 +6"],
            [
                (
                    "track_interface eth1 is down, which lowers the priority by 106;"
                    " track_file load has the value 3 and the weight 2, which raises the priority by 6"
                )
            ],
        ),
        (LOWERED, ["load: file is now -5"], ["the file load is now -5"]),
        ("priority 50 to 150", ["web: unit active"], ["the unit web is active"]),
        ("has lost its quorum", ["10.0.0.1:80: DOWN in the pool of A"], ["10.0.0.1:80 went DOWN in the pool of A"]),
        ("UP", ["pyvrrp server add 10.0.0.1:80 --to A"], ["an operator ran pyvrrp server add 10.0.0.1:80 --to A"]),
    ],
)
def test_a_chain_of_causes(effect, causes, sentences):
    assert describe_causes(causes, effect) == sentences


@pytest.mark.parametrize(
    "cause", ["pyvrrp resume was run", "pyvrrp failover is in effect for web", "the clock is off by -5", r"a \1 b"]
)
def test_a_sentence_stays(cause):
    assert describe_causes([cause], "failover test failed") == [cause]
