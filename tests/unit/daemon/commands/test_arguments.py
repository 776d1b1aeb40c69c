"""The daemon refuses wrong arguments of a command before it changes anything, and accepts those of released clients."""

from __future__ import annotations

import asyncio
from contextlib import nullcontext
from types import SimpleNamespace
from typing import Any

import pytest

from pyvrrp.core.notes import Kind
from pyvrrp.daemon.commands import check_restart, run_command
from pyvrrp.daemon.commands.arguments import check_arguments
from pyvrrp.observe.control import BadRequestError, CommandRequest

SERVER = "192.0.2.21:80"
VIP = "192.0.2.10:80"


@pytest.mark.parametrize(
    ("command", "arguments", "is_refused"),
    [
        ("drain", {"server": SERVER}, False),
        ("failover", {"name": "web"}, True),
        ("failover-test", {"name": "web"}, True),
        ("resume", {"name": "web", "drain": None}, False),
        ("resume", {"name": "web", "drain": 5_000_000}, True),
        ("reload", {}, False),
        ("reload", {"previous": True}, True),
        ("reload", {"previous": True, "plan": True}, False),
        ("server", {"save": False}, False),
        ("unknown", {}, False),
    ],
)
def test_a_restart_refuses_what_it_would_forget(command: str, arguments: Any, is_refused: bool) -> None:
    with pytest.raises(BadRequestError, match="pyvrrp restart") if is_refused else nullcontext():
        check_restart(CommandRequest(name=command, arguments=arguments))


@pytest.mark.parametrize(
    ("command", "arguments"),
    [
        ("drain", {"server": SERVER, "from": None}),
        ("drain", {"server": SERVER, "from": VIP}),
        ("drain", {"director": True}),
        ("drain", {"server": SERVER, "director": False}),
        ("undrain", {"server": SERVER}),
        ("undrain", {"server": SERVER, "from": None}),
        ("undrain", {"server": SERVER, "from": VIP}),
        ("undrain", {"director": True}),
        ("failover", {"name": "web"}),
        ("failover", {"name": "web", "force": False}),
        ("failover", {"name": "web", "force": True}),
        ("failover-test", {"name": "web"}),
        ("failover-test", {"name": "web", "ports": [], "timeout": 0}),
        ("failover-test", {"name": "web", "ports": ["80", "53/udp"], "timeout": 5_000_000}),
        ("failover-test", {"end": True}),
        ("resume", {"name": "web"}),
        ("reload", {}),
        ("reload", {"plan": True}),
        ("reload", {"plan": False, "previous": True}),
        ("restart", {}),
        ("restart", {"plan": True}),
        ("server", {"action": "add", "server": SERVER, "virtual_server": VIP, "weight": 1, "save": False}),
        ("server", {"action": "remove", "server": SERVER, "virtual_server": None, "weight": None, "save": True}),
        ("server", {"action": "weight", "server": SERVER, "virtual_server": None, "weight": 0, "save": False}),
    ],
)
def test_what_released_clients_send_is_valid(command: str, arguments: dict[str, object]) -> None:
    check_arguments(command, arguments)


@pytest.mark.parametrize(
    ("command", "arguments", "reason"),
    [
        ("reload", {"dry_run": True}, "reload has no argument 'dry_run'; its arguments are plan, previous"),
        ("reload", {"dry_run": None}, "no argument 'dry_run'"),
        ("reload", {"plan": 1}, "plan of reload must be true or false, not 1"),
        ("restart", {"plan": ""}, "must be true or false"),
        ("restart", {"dry_run": True}, "no argument 'dry_run'"),
        ("failover", {"name": "web", "test": True}, "no argument 'test'"),
        ("failover", {"name": "web", "force": "no"}, "must be true or false"),
        ("failover", {"name": ["web"]}, "must be a string"),
        ("failover", {}, "failover needs the argument name"),
        ("resume", {"name": None}, "resume needs the argument name"),
        ("failover-test", {"name": "web", "ports": "443"}, "must be a list of strings"),
        ("failover-test", {"name": "web", "ports": [None]}, "must be a list of strings"),
        ("failover-test", {"name": "web", "timeout": True}, "must be an integer"),
        ("failover-test", {"name": "web", "timeout": 1.5}, "must be an integer"),
        ("failover-test", {"name": "web", "end": True}, "cannot be combined with name"),
        ("drain", {"server": SERVER, "virtual_server": VIP}, "no argument 'virtual_server'"),
        ("drain", {"server": SERVER, "director": True}, "cannot be combined with server"),
        ("undrain", {"from": VIP, "director": True}, "cannot be combined with from"),
        ("undrain", {"director": False}, "needs the argument server"),
        ("server", {"action": "delete", "server": SERVER, "weight": 1}, "no action 'delete'"),
        ("server", {"server": SERVER, "weight": 1}, "needs the argument action"),
        ("server", {"action": "remove", "server": SERVER, "weight": 0}, "remove has no argument 'weight'"),
        ("server", {"action": "remove", "server": SERVER, "from": VIP}, "no argument 'from'"),
        ("server", {"action": "add", "server": SERVER, "weight": 1}, "needs the argument virtual_server"),
        ("server", {"action": "add", "server": SERVER, "virtual_server": VIP, "force": True}, "no argument 'force'"),
        ("server", {"action": "weight", "server": SERVER}, "needs the argument weight"),
    ],
)
def test_a_wrong_argument_is_refused_before_any_change(command: str, arguments: Any, reason: str) -> None:
    notes: list[tuple[object, ...]] = []
    # Any use of the configuration or of the running failover test would raise another error.
    daemon: Any = SimpleNamespace(
        running=SimpleNamespace(test=object()), history=SimpleNamespace(note=lambda *words: notes.append(words))
    )
    with pytest.raises(BadRequestError, match=reason) as refusal:
        asyncio.run(run_command(daemon, CommandRequest(name=command, arguments=arguments), root=True))
    assert notes == [(Kind.COMMAND, "", f"pyvrrp {command}: refused", str(refusal.value))]
