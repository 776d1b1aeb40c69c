"""A real server loses a script that cannot be run, and the others stay as they are stored."""

from __future__ import annotations

from tests.unit.config.helpers.files import loaded as load

POOL = "virtual_server 192.0.2.10 80 {\nprotocol TCP\nlb_algo rr\nlb_kind NAT\n%s}\n"
PLAIN = "real_server 10.0.0.%d 80 {\nTCP_CHECK {\n}\n}\n"
SCRIPT = 'real_server 10.0.0.9 80 {\nMISC_CHECK {\nmisc_path "/missing"\n}\n}\n'


def test_only_its_virtual_server_changes() -> None:
    plain = "".join(PLAIN % number for number in (1, 2, 3))
    found = load(POOL % plain + (POOL % (plain + SCRIPT)).replace("192.0.2.10", "192.0.2.11"))
    (check,) = found.config.virtual_servers[1].real_servers[3].checkers
    first, second = found.without_commands({check.command}).config.virtual_servers
    assert first is found.config.virtual_servers[0]
    assert [len(server.checkers) for server in second.real_servers] == [1, 1, 1, 0]
