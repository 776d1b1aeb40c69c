"""Programs that were written for earlier releases do what they did. `test_signatures.py` only sees that calls fit."""

import dataclasses
import errno
import inspect
import json
import os
import pickle
import select
import subprocess
import sys
from ipaddress import ip_address, ip_interface
from types import SimpleNamespace
from typing import Annotated
from unittest.mock import Mock

import pytest
import typer
from typer.testing import CliRunner

from pyvrrp.observe.codec import from_json
from pyvrrp.observe.status import Status
from tests.releases import ROOT
from tests.unit.config.helpers.files import loaded, source

PAIR = """
vrrp_instance VI_1 {
    interface eth0
    virtual_router_id 51
    priority %d
    virtual_ipaddress {
        192.0.2.10/24
    }
}
"""
POOL = """
virtual_server 192.0.2.10 80 {
    protocol TCP
    real_server 192.0.2.21 80 {
    }
    real_server 192.0.2.22 80 {
    }
}
"""


def run(*arguments, **options):
    done = subprocess.run([sys.executable, *arguments], capture_output=True, text=True, timeout=100, **options)
    assert done.returncode == 0, done.stderr
    return done


# ---- Overrides


def test_a_state_follower_with_wish_sends_its_wish():
    from pyvrrp.daemon.state_follower import StateFollower

    @dataclasses.dataclass
    class Lamp:
        is_on: bool

    class LampProcess(StateFollower):
        name = "lamp"

        def wish(self, status):
            return Lamp(status["state"] == "MASTER")

        def undo(self, wish):
            return super().undo(wish=wish) or Lamp(False)

        def reported(self, snapshot):
            pass

    workers = Mock(snapshot=lambda role: b'{"state": "MASTER"}')
    LampProcess(workers, Mock(), Mock()).status_changed()
    role, task, _ = workers.run_helper.call_args.args
    assert (role, task.frame.replace(b" ", b""), task.undo.replace(b" ", b"")) == (
        "lamp",
        b'{"is_on":true}',
        b'{"is_on":false}',
    )


def test_an_old_override_can_extend_a_present_method():
    from pyvrrp.daemon.units import UnitsProcess

    class Quiet(UnitsProcess):
        def desired(self, status):
            return "new"

    class Logging:
        def wish(self, status):
            return "logged", super().wish(status)

    class Both(Logging, Quiet):
        pass

    follower = object.__new__(Both)
    assert follower.desired(None) == follower.wish(None) == ("logged", "new")


async def test_a_provider_with_rehearse_is_asked_for_the_dry_run():
    from pyvrrp.daemon.cloud.provider import Provider

    class Incomplete(Provider):
        async def is_here(self, address, device): ...
        async def move(self, address, device): ...

    class Own(Incomplete):
        async def rehearse(self, address, device):
            raise PermissionError(device)

    with pytest.raises(PermissionError, match="eth0"):
        await Own().dry_run(ip_address("192.0.2.10"), "eth0")
    with pytest.raises(TypeError, match="abstract"):
        Incomplete()


async def test_an_override_with_an_old_keyword_is_called_with_the_new_one():
    from pyvrrp.daemon.cloud.aws import Aws

    class Counting(Aws):
        async def call(self, action, parameters, *, rehearsal=False):
            return rehearsal, await super().call(action, parameters, rehearsal=rehearsal)

        async def _call(self, action, parameters, *, dry_run):
            return dry_run

    assert await object.__new__(Counting).call("Assign", {}, dry_run=True) == (True, True)
    assert inspect.iscoroutinefunction(Aws.call)


def test_a_link_with_say_gets_the_messages():
    from pyvrrp.daemon.connections.messages import Messages

    said = {}

    class Link:
        peer, is_master = "192.0.2.2", False

        def say(self, texts):
            said.update(texts)

    messages = Messages()
    messages.join(Link())
    messages.say({"weather": "fine"})
    assert said["weather"] == "fine"


@pytest.mark.slow
def test_old_subclasses_also_work_in_the_daemon(tmp_path):
    """CONTRIBUTING.md told to add such classes to the package."""
    (tmp_path / "pyvrrpd").write_text("""
import sys, pyvrrp.cli
from pyvrrp.daemon.cloud.provider import Provider
from pyvrrp.daemon.state_follower import StateFollower
assert "pyvrrp.released" not in sys.modules
class Lamp(StateFollower):
    def wish(self, status): return "on"
    def reported(self, snapshot): pass
class Own(Provider):
    def rehearse(self, address, device): return "fine"
    is_here = move = None
print(Lamp(None, None, None).desired(None), Own().dry_run(None, None))
""")
    assert run(tmp_path / "pyvrrpd").stdout == "on fine\n"


# ---- Who loads the old names


@pytest.mark.slow
@pytest.mark.parametrize(
    "command",
    [
        ["-m", "pyvrrp", "config", "conf/keepalived.conf"],
        [os.path.join(os.path.dirname(sys.executable), "pyvrrp"), "explain", "priority"],
        [os.path.join(os.path.dirname(sys.executable), "pyvrrpd"), "--version"],
        ["-P", "-m", "pyvrrp.daemon.vrrp.role"],
        ["-P", "-m", "pyvrrp.record.recorder"],
    ],
    ids=lambda command: os.path.basename(command[-1]),
)
def test_our_own_programs_load_no_old_names(command):
    imports = run("-X", "importtime", *command, cwd=ROOT).stderr
    assert "pyvrrp.errors" in imports
    assert "released" not in imports


@pytest.mark.slow
def test_a_module_gets_its_old_names_after_its_code_has_run(tmp_path):
    """From Python 3.15 on, `dataclasses` looks up each annotation in the module of its class, as this program does."""
    (tmp_path / "pyvrrpd").write_text("""
import dataclasses, sys, pyvrrp.cli
decorate, asked = dataclasses.dataclass, []
def dataclass(*arguments, **options):
    module = sys.modules[sys._getframe(1).f_globals["__name__"]]
    asked.append(getattr(module, "int", None))
    return decorate(*arguments, **options)
dataclasses.dataclass = dataclass
import pyvrrp.daemon.vrrp.role
print(len(asked) > 10, "pyvrrp.released" in sys.modules)
from pyvrrp.core.lvs.check_schedule import Probe
print(Probe.__name__)
""")
    assert run(tmp_path / "pyvrrpd").stdout == "True False\nSharedCheck\n"


def test_another_program_with_the_name_of_a_command_gets_them(tmp_path):
    (tmp_path / "keepalived").write_text("from pyvrrp.errors import Severity; print(Severity.INACTIVE)")
    assert run(tmp_path / "keepalived").stdout == "not active yet\n"


# ---- Configurations


def test_load_is_a_function_and_a_module():
    import pyvrrp.config.load
    from pyvrrp.config.load import Memory

    memory = Memory()
    first = pyvrrp.config.load.load(source(POOL), memory=memory)
    assert pyvrrp.config.load(source(POOL), memory=memory) is first
    assert pyvrrp.config.load.ReloadCache(first, blocks=memory.blocks).loaded is first
    assert pickle.loads(pickle.dumps(pyvrrp.config.load)) is pyvrrp.config.load
    with pytest.raises(TypeError, match="got both 'memory' and 'cache'"):
        pyvrrp.config.load(source(POOL), memory=memory, cache=memory)


def test_old_fields_are_set_and_read_and_stay_frozen():
    from pyvrrp.model.checkers import BfdCheck
    from pyvrrp.model.endpoint import Endpoint
    from pyvrrp.model.lvs import RealServer
    from pyvrrp.model.notify import Notify

    checks = (BfdCheck(name="session"),)
    server = RealServer(endpoint=Endpoint(ip_address("192.0.2.21"), 80), followers=checks)
    assert server.followers == server.tracked_checks == checks
    assert dataclasses.replace(server, followers=()).tracked_checks == ()
    assert Notify(tell_deleted=True) == Notify(reports_deleted=True) != Notify()
    with pytest.raises((dataclasses.FrozenInstanceError, TypeError)):  # TypeError: up to Python 3.13, with slots
        server.followers = ()
    assert server.followers == checks


def test_arguments_in_the_old_order_reach_their_fields():
    from pyvrrp.config.language.schema import Keyword
    from pyvrrp.config.loaded import Loaded
    from pyvrrp.model.config import Config
    from pyvrrp.tools.diagnosis.facts import Heard

    required = "/", "static_routes", "lines", None, False, False
    assert Keyword(*required, "route", True) == Keyword(*required, opens="route", data=True)
    assert Keyword(*required, None, False, True) == Keyword(*required, once=True)
    assert Keyword(*required, True, "route") == Keyword(*required, optional=True, opens="route")
    assert Heard({51}, {"VI_1": {}}) == Heard(used={51}, senders={"VI_1": {}}) == Heard(False, {51}, {"VI_1": {}})
    first = Config(), (), (), (), (), (), 1
    assert Loaded(*first, frozenset({"eth9"})) == Loaded(*first, 0, (), frozenset({"eth9"}))
    assert Loaded(*first, 7).lines == 7


def test_the_servers_of_a_pool_and_their_effective_lines():
    from pyvrrp.config.render import REAL_SERVER
    from pyvrrp.model.lvs import PACKED

    (pool,) = loaded(POOL).config.virtual_servers
    assert [endpoint for endpoint, _ in pool.places()] == [server.endpoint for server in pool.real_servers]
    assert PACKED.__get__(pool, type(pool)) == tuple(dataclasses.replace(pool, real_servers=pool.parts).real_servers)
    assert PACKED.parts(pool) == pool.parts
    assert (REAL_SERVER[0].line(next(pool.kinds())), REAL_SERVER[0].written_stays) == ("weight 1", True)


def test_a_kind_of_checker_unpacks_to_twelve_values():
    from pyvrrp.model.checker_kinds import BY_KEYWORD, mail_text

    keyword, _, module, _, _, mail, _, retry, _, _, _, _ = BY_KEYWORD["MISC_CHECK"]
    assert (keyword, module, mail, retry) == ("MISC_CHECK", "misc", "MISC CHECK", 0)
    assert mail_text(BY_KEYWORD["MISC_CHECK"], False) == "MISC CHECK failed on service"


def test_the_severity_that_no_problem_has():
    from pyvrrp.errors import Severity

    assert Severity("not active yet") is Severity["INACTIVE"] is Severity.INACTIVE
    assert Severity.INACTIVE not in list(Severity)


def test_a_part_of_a_picture():
    from pyvrrp.observe.lookup import names, narrow

    from pyvrrp.observe.selection import Found

    text = (ROOT / "tests/unit/released/statuses/ordinary.json").read_text()
    found = Found(path="1.sock", picture=from_json(Status, json.loads(text)["picture"], lenient=True))
    name = found.picture.vrrp.instances[0].name
    assert name in names(picture=found.picture)
    assert [instance.name for instance in narrow(picture=found.picture, name=name).vrrp.instances] == [name]


def test_the_order_does_not_change_the_privileges():
    from pyvrrp.daemon.processes.process_settings import needed

    config = loaded(PAIR % 100).config
    assert needed("vrrp", config, order=b"") == needed("vrrp", config, b"") == needed("vrrp", config)


# ---- Command lines


@pytest.mark.slow
def test_a_command_with_the_classes_for_options():
    from pyvrrp.cli.options import Argument, Option

    app = typer.Typer()

    @app.command()
    def wait(
        name: Annotated[str, Argument(metavar="NAME")],
        time: Annotated[int, Option("--for", parser="durations:parse_duration")] = "1s",
    ):
        typer.echo(f"{name} {time}")

    assert CliRunner().invoke(app, ["VI_1", "--for", "2s"]).output == "VI_1 2000000\n"
    assert CliRunner().invoke(app, ["VI_1", "--for", "soon"]).exit_code == 2
    assert isinstance(Option("--for", help="Time."), Option)


def test_init_with_a_context_writes_the_file(tmp_path):
    from pyvrrp.cli.tool_commands import init

    context = SimpleNamespace(params={"interface": "eth7", "vip": "192.0.2.10/24", "second": None})
    with pytest.raises(SystemExit) as end:
        init(context, str(tmp_path / "first.conf"), None, "eth7", "192.0.2.10/24")
    assert end.value.code == 0
    assert "interface eth7" in (tmp_path / "first.conf").read_text()


# ---- The simulator


def test_a_simulation_of_the_first_release():
    from pyvrrp.simulate.draw import draw
    from pyvrrp.simulate.judge import Judge
    from pyvrrp.simulate.summary import document, rows, verdict
    from pyvrrp.simulate.world import World

    world = World({"a": loaded(PAIR % 150).config, "b": loaded(PAIR % 100).config})
    world.run(10_000_000)
    world.judge.finish()
    world.story.duration = world.now
    director = world.directors["a"]
    director.look()
    assert (director.views["VI_1"].state, director.lives, director.inbox) == ("MASTER", 1, [])
    director.lives += 1
    assert director.starts == 2
    assert isinstance(Judge(world=world, segments=world._segments, story=world.story), type(world.judge))
    assert document(story=world.story) == document(world.results)
    assert (rows(story=world.story), list(verdict(story=world.story))) == (rows(world.story), [*verdict(world.story)])
    assert "<svg" in draw(story=world.story)
    assert world.story.happenings is world.results.steps


def test_bfd_sessions_report_to_the_world():
    from pyvrrp.simulate.bfd_sessions import BfdSessions

    world = Mock(directors={}, owners={})
    assert BfdSessions(world, {}, {})._report is BfdSessions(world=world, configs={}, owners={})._report is world.report
    assert BfdSessions(world, {}, print)._report is print


# ---- Processes

COMPLAIN = ["/bin/sh", "-c", "echo first >&2; echo last >&2; exit 3"]


def finish(process):
    """Wait as the tracker of scripts did. Returns the status and the last line."""
    watched = [process.fileno(), *([] if process.stderr is None else [process.stderr])]
    while process.fileno() not in select.select(watched, [], [], 60)[0]:
        if not process.read_stderr():
            watched.remove(process.stderr)
    return process.status(), process.last_error_line


def test_spawn_asks_for_the_user_and_reads_standard_error():
    from pyvrrp.kernel.processes import Identity, spawn

    own, learned = Identity(os.geteuid(), os.getegid(), tuple(os.getgroups())), []
    process = spawn(COMPLAIN, lambda: own, listen=True, learned=learned.append)
    assert process.stderr is not None
    assert (*finish(process), learned, process.lacks_room) == (3, "last", [own], False)
    process = spawn(["sleep", "100"], None, learned=learned.append)
    process.end(kill=True)
    assert (process.stderr, process.read_stderr(), finish(process), learned) == (None, False, (-9, ""), [own, None])


def test_an_unknown_user_is_the_problem_of_the_process():
    from pyvrrp.kernel.processes import identify, spawn

    process = spawn(["true"], lambda: identify("no-such-user", None, None))
    assert finish(process) == (127, "")
    assert "no-such-user" in process.problem


def test_a_process_for_a_child_of_the_caller():
    from pyvrrp.kernel.processes import Identity, Process

    (report, reporting), (errors, writing), learned = os.pipe(), os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC), []
    pid = os.posix_spawn(COMPLAIN[0], COMPLAIN, {}, file_actions=[(os.POSIX_SPAWN_DUP2, writing, 2)])
    os.write(reporting, b"7 8 9\n12\nno memory")
    os.close(reporting)
    os.close(writing)
    process = Process(pid, report, errors, learned.append)
    assert (process.pid, process.stderr, *finish(process)) == (pid, errors, 3, "last")
    assert (learned, process.lacks_room, process.problem) == ([Identity(7, 8, (9,))], True, "no memory")

    assert finish(Process(subprocess.Popen(COMPLAIN, stderr=subprocess.PIPE))) == (3, "last")
    process = Process(child=subprocess.Popen(["sleep", "100"], process_group=0))
    process.end(kill=False)
    assert finish(process) == (-15, "")


@pytest.mark.parametrize("has_pidfd", [True, False])
def test_a_descriptor_for_the_end_of_a_child(has_pidfd, monkeypatch):
    from pyvrrp.kernel.processes import exit_descriptor

    if not has_pidfd:
        monkeypatch.setattr(os, "pidfd_open", Mock(side_effect=OSError(errno.ENOSYS, "")), raising=False)
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as child, open(exit_descriptor(child.pid), "rb") as ended:
        assert not select.select([ended], [], [], 0)[0]
        child.stdin.close()
        assert select.select([ended], [], [], 60)[0]


# ---- Others


def test_our_copy_of_dataclasses():
    from pyvrrp.lazy_dataclasses import MISSING, Field, dataclass, field, fields, is_dataclass

    @dataclass(frozen=True, slots=True)
    class Pool:
        name: str
        port: int = field(80)
        servers: list = field(default_factory=list, compare=False)

    assert Pool("web") == Pool("web", 80, ["a"])
    assert [(field.name, field.default) for field in fields(value=Pool)][:2] == [("name", MISSING), ("port", 80)]
    assert isinstance(dataclasses.fields(Pool)[0], Field)
    assert is_dataclass(value=Pool)
    assert not is_dataclass(obj=5)


def test_reports_of_multicast_groups_are_decoded():
    from pyvrrp.wire.group_reports import decode

    report = bytes.fromhex("2200 0000 0000 0002  04 00 0000 e0000012  03 00 0000 e0000012")
    assert list(decode(report, 4, [ip_address("224.0.0.18")])) == [True, False]


def test_a_loan_is_a_lifetime():
    from pyvrrp.kernel.addresses import encode_add
    from pyvrrp.model.addresses import VirtualAddress

    address = VirtualAddress(interface=ip_interface("192.0.2.10/24"), dev="eth0")
    assert encode_add(address, 2, loan=9) == encode_add(address, 2, 9) != encode_add(address, 2)


def test_events_are_found_by_a_namespace_in_another_directory(tmp_path):
    from pyvrrp.observe.events import find_events

    state = ROOT / "tests/unit/released/9b3d5c53/state/pair"
    (tmp_path / "blue").touch()
    (tmp_path / "base/one").mkdir(parents=True)
    owner = json.loads((state / "daemon.json").read_text()) | {"net_namespace_id": (tmp_path / "blue").stat().st_ino}
    (tmp_path / "base/one/daemon.json").write_text(json.dumps(owner))
    found = find_events(netns="blue", base=str(tmp_path / "base"), sockets=str(tmp_path), namespaces=str(tmp_path))
    assert found == str(tmp_path / "base/one")


@pytest.mark.parametrize(("last", "since"), [("SYN_RECV", 7), ("FIN_WAIT", None)])
def test_unanswered_clients_with_a_reader_of_states(last: str, since: int | None) -> None:
    from pyvrrp.core.lvs.ipvs_table import DestinationState, Service, ServiceState
    from pyvrrp.core.lvs.snapshot import Traffic
    from pyvrrp.daemon.checkers.unanswered_clients import UnansweredClients
    from pyvrrp.model.endpoint import Endpoint
    from pyvrrp.model.lvs import Protocol, ServiceKey

    key = ServiceKey.of(Endpoint.parse("192.0.2.10:80"), Protocol.TCP)
    service = ServiceState(service=Service(key=key, scheduler="rr"), traffic=Traffic())
    clients = UnansweredClients(lambda key: False, read_states=lambda endpoint: ["SYN_RECV", "SYN_RECV", last])
    judged = clients.judge({key: (service, {Endpoint.parse("10.0.0.1:80"): DestinationState(Mock())})}, 7)
    assert judged[key][0].unanswered == since
