"""``pyvrrp doctor``: prints what is wrong with a host, and the commands that correct it."""

from __future__ import annotations

import json
import os
import shutil
import sys
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from ipaddress import ip_address
from shlex import quote
from typing import Any, Final, TextIO

from pyvrrp.config import load
from pyvrrp.config.language.causes import summarize
from pyvrrp.config.loaded import Loaded
from pyvrrp.config.lvs.blocks import service_name
from pyvrrp.errors import ConfigProblem, KernelError, Severity
from pyvrrp.kernel.config_files import expand_pattern
from pyvrrp.kernel.netns import namespace_path, visit
from pyvrrp.kernel.process.process_namespaces import runs_in_image
from pyvrrp.model.config import Config
from pyvrrp.model.real_server import Forwarding
from pyvrrp.observe.control import DAEMON as DAEMON_PART
from pyvrrp.observe.control import OVERVIEW, PATIENCE, ControlError, NotAllowedError, run_command
from pyvrrp.observe.others import Successor
from pyvrrp.observe.selection import find_daemon, namespace_name, own_namespace
from pyvrrp.observe.status import Status
from pyvrrp.reachability.answers import Port
from pyvrrp.reachability.deliveries import GatewayAnswer
from pyvrrp.runtime.exit_status import ExitStatus
from pyvrrp.runtime.options import DEFAULT_CONFIG
from pyvrrp.sentences import listing
from pyvrrp.supervision.configuration import start_status
from pyvrrp.terminal import enable_colors, protect, unprotect
from pyvrrp.time_units import SECOND
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.configuration.drain_timeout import drained_databases
from pyvrrp.tools.diagnosis.examinations import EXAMINATIONS, Examination, diagnose, read_case
from pyvrrp.tools.diagnosis.facts import FIREWALL, NEEDS_ROOT, SOCKETS, Service, Unread
from pyvrrp.tools.diagnosis.findings.causes import with_causes, without_symptoms
from pyvrrp.tools.diagnosis.findings.compiler_format import UNLIMITED, paint, wrapped
from pyvrrp.tools.diagnosis.findings.evidence import Finding
from pyvrrp.tools.diagnosis.findings.finding import finding, inside, merged, unchecked, with_command
from pyvrrp.tools.diagnosis.findings.severity import is_minor
from pyvrrp.tools.diagnosis.firewalls.openings import firewall
from pyvrrp.tools.diagnosis.firewalls.own_rules import own_rules
from pyvrrp.tools.diagnosis.firewalls.vmac_rules import bypassed_forward_rules
from pyvrrp.tools.diagnosis.host.cables import hidden_cables
from pyvrrp.tools.diagnosis.host.client_routes import CLIENT_ROUTE, neighbor_routes
from pyvrrp.tools.diagnosis.host.clouds import clouds
from pyvrrp.tools.diagnosis.host.director import (
    addresses,
    full_tables,
    interfaces,
    left_behind,
    missing_interfaces,
    own_devices,
    return_paths,
)
from pyvrrp.tools.diagnosis.host.forwarding import gateway_forwarding
from pyvrrp.tools.diagnosis.host.gather import gather, in_first_namespace
from pyvrrp.tools.diagnosis.host.internet import internet
from pyvrrp.tools.diagnosis.host.managers import Managers
from pyvrrp.tools.diagnosis.host.prefix_lengths import hidden_own_addresses, other_prefixes
from pyvrrp.tools.diagnosis.host.programs import (
    automation,
    clock,
    confinement,
    network_services,
    others,
    service,
    units,
)
from pyvrrp.tools.diagnosis.host.readable_keys import with_readable_keys
from pyvrrp.tools.diagnosis.host.rights import for_the_host, rights
from pyvrrp.tools.diagnosis.host.saved_settings import forwarding_at_boot
from pyvrrp.tools.diagnosis.neighbors import gateway, network
from pyvrrp.tools.diagnosis.neighbors.asking import Seen, as_rows, ask_vips, describe, failures, has_failures
from pyvrrp.tools.diagnosis.neighbors.lost_adverts import unlisted_directors
from pyvrrp.tools.diagnosis.neighbors.network import LISTEN_MAX_SECONDS, NETWORK
from pyvrrp.tools.diagnosis.neighbors.other_clusters import refused_clusters
from pyvrrp.tools.diagnosis.neighbors.tracked_gateway import missing_keywords, missing_routers
from pyvrrp.tools.diagnosis.pools import (
    ipvs_buckets,
    load_balancing,
    pool_ftp,
    pool_nat,
    pool_servers,
    pool_traffic,
    web_checks,
)
from pyvrrp.tools.diagnosis.pools.answer_route import gateway_of_real_server
from pyvrrp.tools.diagnosis.pools.answers import judge_answers, judge_return_path
from pyvrrp.tools.diagnosis.pools.expiry_sysctls import tcp_expiry
from pyvrrp.tools.diagnosis.pools.pool_marks import missing_marks
from pyvrrp.tools.diagnosis.pools.pool_traffic import UPDATE_SECONDS
from pyvrrp.tools.diagnosis.pools.real_server import arp, real_server
from pyvrrp.tools.diagnosis.pools.routes import routes
from pyvrrp.tools.diagnosis.running import DAEMON, successor, unexplained
from pyvrrp.tools.diagnosis.services.database_logins import database_logins
from pyvrrp.tools.diagnosis.services.local_services import local_services, stopped_services
from pyvrrp.tools.diagnosis.services.stop_order import stop_order
from pyvrrp.tools.diagnosis.services.tracked_containers import tracked_containers

_LISTEN_MIN_SECONDS: Final = 0.2
"""Seconds to read what has arrived during the other examinations."""
_PROGRESS_SECONDS: Final = 10.0
"""Time before each line about the progress, if there is no terminal."""
_MARGIN: Final = 4
"""Lines of the screen for the command itself, the prompt after it, and the number of other findings."""
_START_ANYWAY: Final = "To start pyvrrpd anyway, start it without this check."
WRONG: Final = 1
UNUSABLE: Final = 3
PROBLEM: Final = "problem"
"""Clients are not served, or nobody would take over: now, or after a failover or a reboot."""
UNCHECKED: Final = "not checked"
NOTICE: Final = "notice"
"""Only findings with this label leave the exit status 0, and this machine ready."""
_LABELS: Final = {
    **dict.fromkeys((Severity.FATAL, Severity.ERROR, Severity.WARNING), PROBLEM),
    Severity.UNCHECKED: UNCHECKED,
    **dict.fromkeys((Severity.DEPRECATED, Severity.NOTICE), NOTICE),
}
_COLORS: Final = {PROBLEM: "31", UNCHECKED: "33", NOTICE: "34"}


def check_director(
    path: str,
    *,
    listen: float | None,
    json_output: bool,
    config_id: str | None,
    netns: str | None,
    ports: Sequence[Port] = (),
    before_start: bool = False,
    as_keepalived: bool = False,
    socket: str | None = None,
) -> int:
    """Check this machine against a configuration. Returns the exit status.

    `listen`: how long to wait for advertisements, in seconds; None: 2.5 advertisement intervals, at most ten seconds.
    `ports`: test these ports of the VIPs, instead of those that are found.
    `before_start`: leave out the state of the daemon, because the caller will start or reload it.
    `as_keepalived`: the caller will also give pyvrrpd the name keepalived.
    `socket`: the control socket of the daemon; None: the daemon in the network namespace.
    """
    source = expand_pattern(path, config_id)
    loaded = load(source)
    if start_status(loaded) is not ExitStatus.OK or not loaded.statements:
        mistakes = [
            problem for problem in summarize(loaded.problems) if problem.severity in (Severity.FATAL, Severity.ERROR)
        ]
        if not (loaded.statements or loaded.fatal):
            mistakes = [finding("configuration", f"{path} is empty, or it is not a configuration")]
        # An error is often the cause of a fatal one, which may name no line.
        mistakes.sort(key=lambda problem: problem.severity is Severity.FATAL)
        texts = [with_command(mistake) if mistake.span.line else mistake for mistake in mistakes]
        sys.stderr.write(render(texts, width=_width(sys.stderr)))
        return UNUSABLE
    place = netns if netns is not None else loaded.config.global_defs.net_namespace
    status, plan = (None, None) if before_start else _running(path, place, socket)

    def examine() -> tuple[list[ConfigProblem], Seen]:
        # The files with sysctls are for the namespace in which the machine boots. An image does not have them.
        host = replace(gather(), saved_sysctls=None if place or runs_in_image() else Managers().saved_sysctls)
        case = replace(read_case(path, source, loaded, entered=True), host=host, status=status, plan=plan)
        case.before_start = before_start
        if as_keepalived:
            case.host = replace(case.host, has_name_keepalived=True)
            case.programs = replace(case.programs, unlike_keepalived=())
        return _examine_director(case, listen, ports, json_output)

    goal, footer = _served(loaded.config), _START_ANYWAY if before_start else ""
    return _report(examine, place, goal=goal, successor=successor(status), footer=footer, json_output=json_output)


def _examine_director(
    case: Case, listen: float | None, ports: Sequence[Port], json_output: bool = False
) -> tuple[list[ConfigProblem], Seen]:
    unread, begin, neighborhood = list(case.host.unread), time.monotonic(), None
    try:
        neighborhood = network.ask(case) if case.instances and listen != 0 else None
    except KernelError as error:
        reason = NEEDS_ROOT if os.geteuid() else str(error)
        unread.append(Unread("advertisements of other directors", reason, "pyvrrp sniff"))
    # Meanwhile, the network answers.
    found = with_causes(diagnose(case, DAEMON), diagnose(case, [tracked_containers, stopped_services]))
    # `own_rules` is not in MACHINE, because it tries rules in this kernel, whatever the host of the case is.
    found += diagnose(case, (*MACHINE, own_rules))
    found += with_readable_keys(case, _of_file(case))
    if neighborhood is not None:
        interval = max(SECOND, *(instance.advert_int for instance in case.instances))
        wanted = min(LISTEN_MAX_SECONDS, 2.5 * interval / SECOND)
        seconds = (wanted if listen is None else listen) - (time.monotonic() - begin)
        with _progress(f"Listening for other directors for {max(1, seconds):.0f} s …") as show:
            neighborhood.show_progress = _search_progress(show, also_in_pipes=case.before_start and not json_output)
            heard = network.hear(case, neighborhood, max(_LISTEN_MIN_SECONDS, seconds))
        case.host = replace(case.host, heard=heard)
    seen = Seen(why_not="--listen 0 skips that")
    deliveries: Sequence[GatewayAnswer] = ()
    servers = pool_servers.Survey()
    if ports or listen != 0:
        with _progress("Connecting to the VIPs …"):
            seen = ask_vips(case, ports)
            deliveries = gateway.ask(case, seen.answers)
            servers = pool_servers.ask(case, ports)
    failed = diagnose(case, [partial(failures, seen=pool_servers.without_explained(seen, servers))])
    found = pool_servers.add_findings(found, servers)
    in_network = list(diagnose(case, NETWORK))
    found = [*in_network, *without_symptoms((*failed, *found), [*in_network, *found])]
    found += list(without_symptoms(gateway.wrong_deliveries(deliveries), found))
    found += unchecked(unread, f"pyvrrp doctor {quote(case.file)}")
    if case.status is not None and all(_LABELS[problem.severity] != PROBLEM for problem in found):
        found += unexplained(case.status)
    found += refused_clusters(case)  # last, because another cluster explains no split brain
    found = list(web_checks.with_reasons(case, found))
    not_tested = (*seen.not_tested, *servers.not_tested)
    if case.before_start and listen != 0:
        with _progress("Running the web checks …"):
            checks = web_checks.run(case)
        found += web_checks.failing_pools(case, checks)
        not_tested += tuple(web_checks.untested(case, checks))
    if case.before_start:
        found += network.unchecked_addresses(neighborhood)
    else:
        not_tested += tuple(network.untested(neighborhood))
    not_tested += tuple(gateway.untested(deliveries))
    not_tested += (*pool_nat.untested(case), *pool_traffic.untested_clients(case))
    found = for_the_host(case, found)
    return found, replace(seen, not_tested=not_tested, gateway_note=gateway.describe_success(deliveries))


def _running(path: str, netns: str | None, socket: str | None = None) -> tuple[Status | None, Mapping[str, Any] | None]:
    """The status of the running daemon if it uses this configuration, and what a reload would change."""
    try:
        found = find_daemon(path=socket, netns=netns, part=OVERVIEW)
        if any(pool.unanswered is not None for pool in found.status.virtual_servers):
            time.sleep(UPDATE_SECONDS)  # right after a repair, the counters do not have the first answers yet
            found = find_daemon(path=socket, netns=netns, part=OVERVIEW)
    except ControlError:
        return None, None
    if os.path.realpath(path) != os.path.realpath(found.status.daemon.config_file):
        return None, None
    try:
        plan = run_command(found.path, "reload", {"plan": True}, PATIENCE)
    except ControlError:  # only root may ask
        return found.status, None
    return found.status, plan if isinstance(plan, dict) else None


def _of_file(case: Case) -> Iterator[ConfigProblem]:
    """The findings of `pyvrrp check`, except missing interfaces: `missing_interfaces` reports them with commands."""
    found = [replace(problem, minor=is_minor(problem)) for problem in case.loaded.problems]
    found = [problem for problem in (*found, *diagnose(case, EXAMINATIONS)) if not (problem.harmless or problem.device)]
    for problem in map(with_command, summarize(found)):
        yield replace(problem, severity=Severity.NOTICE) if problem.minor else problem


def running_config(netns: str | None) -> str | None:
    """The configuration file of the daemon that runs in a network namespace; None without one, or with several."""
    try:
        daemon = find_daemon(netns=netns, part=DAEMON_PART).status.daemon
    except NotAllowedError:
        if not os.path.exists(DEFAULT_CONFIG):
            _complain("Only root can ask the running daemon for its file: sudo pyvrrp doctor")
            raise SystemExit(UNUSABLE) from None
        return None
    except ControlError:
        return None
    return daemon.config_file if netns is not None or daemon.net_namespace_id == own_namespace() else None


def locate_daemon(socket: str) -> tuple[str, str | None]:
    """The configuration file and the network namespace of the daemon with this socket. None: this namespace."""
    try:
        daemon = find_daemon(path=socket, part=DAEMON_PART).status.daemon
    except ControlError as error:
        _complain(f"pyvrrp doctor: {error}")
        raise SystemExit(UNUSABLE) from None
    if daemon.net_namespace_id == own_namespace():
        return daemon.config_file, None
    netns = daemon.net_namespace or namespace_name(daemon.net_namespace_id)
    if netns is None:
        _complain("pyvrrp doctor: that daemon runs in another network namespace, which has no name. Run doctor there")
        raise SystemExit(UNUSABLE)
    return daemon.config_file, netns


def check_real_server(service: Service, *, json_output: bool, netns: str | None = None) -> int:
    """Check whether this machine can answer for the address of a virtual server. Returns the exit status."""
    return _report(
        lambda: (list(_real_server_findings(service)), None), netns, goal=f"{service}", json_output=json_output
    )


def parse_service(text: str, lb_kind: str | None) -> Service:
    """The virtual address, perhaps with a port, from the command line. Raises ValueError with the reason."""
    host, port = text, ""
    if text.startswith("[") or text.count(":") == 1:
        host, _, port = text.rpartition(":") if not text.endswith("]") else (text, "", "")
    try:
        address = ip_address(host.strip("[]"))
        number = int(port) if port else None
        if number is not None and not 0 < number < 65536:
            raise ValueError
    except ValueError:
        raise ValueError(f"{text}: write an address, or an address and a port, such as 192.0.2.10:80") from None
    if address.is_loopback or address.is_unspecified or address.is_multicast:
        raise ValueError(f"{text}: this cannot be a virtual address")
    kinds = {"DR": Forwarding.DR, "TUN": Forwarding.TUN}
    if lb_kind is not None and lb_kind.upper() not in kinds:
        raise ValueError(f"{lb_kind}: --lb-kind is DR or TUN. With NAT, run pyvrrp doctor on the master")
    return Service(address, number, None if lb_kind is None else kinds[lb_kind.upper()])


def _served(config: Config) -> str:
    """The virtual addresses of a director, or else its virtual servers."""
    addresses = [str(vip.address) for instance in config.vrrp_instances for vip in instance.addresses]
    return listing(addresses or [service_name(server) for server in config.virtual_servers], short=True)


def _report(
    examine: Callable[[], tuple[list[ConfigProblem], Seen | None]],
    netns: str | None,
    *,
    goal: str = "",
    successor: Successor | None = None,
    footer: str = "",
    json_output: bool,
) -> int:
    """Collect the findings in a network namespace, and print them. Returns the exit status.

    `footer`: the last line of the text, unless the exit status is 0.
    """
    try:
        with visit(namespace_path(netns)):
            findings, seen = examine()
            found = list(merged(findings))
            first = in_first_namespace()
    except KernelError as error:
        _complain(f"pyvrrp doctor: {error}")
        return UNUSABLE
    adapted = found if first else [inside(problem, netns) for problem in found]
    return _print(adapted, goal, successor, seen, footer=footer, json_output=json_output)


def _real_server_findings(service: Service) -> Iterator[ConfigProblem]:
    case = Case("", Loaded(Config()), gather(), service=service)
    yield from diagnose(case, [real_server, gateway_of_real_server])
    unread = [fact for fact in case.host.unread if fact.what in (FIREWALL, SOCKETS)]
    yield from unchecked(unread, f"pyvrrp doctor --real-server {service}")


@contextmanager
def _progress(text: str) -> Iterator[Callable[[str], None]]:
    """Show on a terminal what the `with` block waits for, and erase it afterwards. The block can show another text."""
    width = _width(sys.stderr)
    shown = ""

    def show(text: str) -> None:
        nonlocal shown
        line = "" if width is None else text[: width - 1]  # a wrapped line could not be erased
        if line == shown:
            return
        if shown:
            unprotect(sys.stderr)
            print(f"\r{' ' * len(shown)}\r", end="", file=sys.stderr, flush=True)  # noqa: T201
            protect(sys.stderr)
        print(line, end="", file=sys.stderr, flush=True)  # noqa: T201
        shown = line

    show(text)
    try:
        yield show
    finally:
        show("")


def _search_progress(show: Callable[[str], None], *, also_in_pipes: bool) -> Callable[[int], None]:
    """Return the function that shows how many addresses are left. With a limit for ARP, they can take minutes."""
    writes_lines = also_in_pipes and _width(sys.stderr) is None
    next_line = time.monotonic() + _PROGRESS_SECONDS

    def report(left: int) -> None:
        nonlocal next_line
        text = f"Searching for duplicate addresses: {left} left …"
        show(text)
        if writes_lines and time.monotonic() >= next_line:
            _complain(text)
            next_line = time.monotonic() + _PROGRESS_SECONDS

    return report


def _print(
    findings: Sequence[ConfigProblem],
    goal: str,
    successor: Successor | None,
    seen: Seen | None,
    *,
    footer: str,
    json_output: bool,
) -> int:
    order = list(_LABELS.values())
    findings = sorted(findings, key=lambda problem: order.index(_LABELS[problem.severity]))
    status = WRONG if any(_LABELS[problem.severity] != NOTICE for problem in findings) else 0
    if json_output:
        sys.stdout.write(to_json(findings, status, seen))
        return status
    width, color = _width(sys.stdout), enable_colors(sys.stdout)
    last_lines = ["", *_comment(footer, width or UNLIMITED)] if status and footer else []
    height = None if width is None else shutil.get_terminal_size().lines - len(last_lines)
    sys.stdout.write(render(findings, goal, successor, width=width, height=height, color=color, seen=seen))
    sys.stdout.writelines(f"{line}\n" for line in last_lines)
    return status


def _complain(text: str) -> None:
    sys.stderr.writelines(f"{line}\n" for line in _comment(text, _width(sys.stderr) or UNLIMITED))


def _width(file: TextIO) -> int | None:
    """The width of the terminal; None if the stream is not a terminal."""
    return shutil.get_terminal_size().columns if file.isatty() else None


def to_json(findings: Iterable[ConfigProblem], status: int, seen: Seen | None = None) -> str:
    rows = [
        {
            "check": problem.check,
            "severity": _LABELS[problem.severity],
            "message": problem.message,
            "effect": problem.effect or None,
            "hint": problem.suggestion,
            "command": problem.command,
            "machine": problem.machine or None,
        }
        for problem in findings
    ]
    asked = {}
    if seen is not None:
        asked = {"asked": as_rows(seen.answers), "not_asked": seen.why_not or None, "not_tested": seen.not_tested}
        asked["gateway_note"] = seen.gateway_note or None
    return json.dumps({"findings": rows, "status": status, **asked}) + "\n"


def render(
    findings: Sequence[ConfigProblem],
    goal: str = "",
    successor: Successor | None = None,
    *,
    width: int | None = None,
    height: int | None = None,
    color: bool = False,
    seen: Seen | None = None,
) -> str:
    """The findings as text, the answer first. `goal`: what this machine is for, such as virtual addresses. `successor`:
    who would take them over. `seen`: what they have answered.

    The text is a shell script, because people paste it: each line is a `_comment` or a command for this machine.
    Without `width` no line is wrapped; commands never are, so that they can be copied. `height`: lines of the screen.
    Findings that do not fit are only counted, so that the worst stay visible.
    """
    room = UNLIMITED if width is None else width
    lines = _comment(_answer(findings, goal, successor, seen), room)
    if seen is not None:
        lines += (line for text in (*describe(seen), *seen.not_tested) for line in _comment(text, room, indent=4))
    labels = [_LABELS[problem.severity] for problem in findings]
    for number, (label, problem) in enumerate(zip(labels, findings, strict=True)):
        text = f"{problem.message}: {problem.effect}" if problem.effect else problem.message
        first, *rest = _comment(f"{label}: {text}", room, indent=4)
        is_first_notice = label == NOTICE and NOTICE not in labels[:number]
        block = ["", *_comment("Advice, which can wait:", room)] if is_first_notice else []
        block += ["", first.replace(f"{label}:", paint(f"{label}:", _COLORS[label], color), 1), *rest]
        block += _fix_lines(problem, room)
        if height is not None and number and len(lines) + len(block) > height - _MARGIN:
            lines += ["", *_comment(f"{len(findings) - number} more: add `| less` to the command", room)]
            break
        lines += block
    return "\n".join([*lines, ""])


def _comment(text: str, room: int, *, indent: int = 0) -> list[str]:
    """Lines that a shell ignores, whatever the text is. `indent`: of the second and later ones."""
    return wrapped("# ", text, room, indent="# " + " " * indent)


def _fix_lines(problem: ConfigProblem, room: int) -> Iterator[str]:
    """The hint and the command."""
    if problem.suggestion:
        yield from _comment(problem.suggestion, room)
    if not problem.command:
        return
    if problem.machine:
        yield from _comment(f"run this on {problem.machine}:", room)
    elif not problem.command.isprintable():  # with escapes, it would name another file or device
        yield from _comment("a name in this command has control characters, so correct it by hand:", room)
    else:
        yield problem.command
        return
    yield from _comment(f"  {problem.command}", UNLIMITED)


def _answer(findings: Sequence[ConfigProblem], goal: str, successor: Successor | None, seen: Seen | None) -> str:
    """Is this machine ready, and would somebody take over? A takeover is no comfort while clients may not be served."""
    is_silent = seen is not None and has_failures(seen)
    answer = _readiness(findings, goal, is_silent=is_silent)
    is_in_doubt = is_silent or any(
        _LABELS[found.severity] == PROBLEM or found.check in (gateway.GATEWAY, pool_servers.CHECK) for found in findings
    )
    if successor is not None and not (successor.address and is_in_doubt):
        answer = f"{answer.removesuffix('.')}{successor.ending}"
    is_ready = all(_LABELS[found.severity] == NOTICE for found in findings)
    if is_ready and any(found.check == CLIENT_ROUTE for found in findings):
        answer += " Clients behind a router get no answers."
    return answer


def _readiness(findings: Sequence[ConfigProblem], goal: str, *, is_silent: bool) -> str:
    counts = Counter(_LABELS[problem.severity] for problem in findings)
    number = counts[PROBLEM]
    if number:
        return f"{number} problems must be corrected." if number > 1 else "One problem must be corrected."
    if is_silent:
        return "No problem was found here, but a VIP did not answer: test it from a client."
    if any(found.check == gateway.GATEWAY for found in findings):
        return "No problem was found here, but the gateway does not answer a VIP: test it from a client."
    if any(found.check == pool_servers.CHECK for found in findings):
        return "No problem was found here, but real servers did not answer for a VIP: test it from a client."
    if counts[UNCHECKED]:
        return "It is not known whether this machine is ready: some checks could not run."
    if trackers := [found for found in findings if found.check == "tracker"]:
        is_guess = all(isinstance(found, Finding) and found.is_guess for found in trackers)
        return f"No problem was found, but a tracker {'may fail' if is_guess else 'fails'}."
    return f"This machine is ready for {goal}." if goal else "No problem was found."


MACHINE: Final[tuple[Examination, ...]] = (
    service,
    rights,
    others,
    automation,
    missing_interfaces,
    interfaces,
    hidden_cables,
    addresses,
    left_behind,
    own_devices,
    firewall,
    bypassed_forward_rules,
    local_services,
    database_logins,
    stop_order,
    drained_databases,
    neighbor_routes,
    other_prefixes,
    hidden_own_addresses,
    gateway.revealed_macs,
    missing_routers,
    missing_keywords,
    return_paths,
    unlisted_directors,
    load_balancing.forwarding,
    gateway_forwarding,
    forwarding_at_boot,
    load_balancing.ipvs,
    load_balancing.kube_proxy,
    missing_marks,
    pool_nat.conntrack,
    pool_nat.source_nat,
    pool_nat.clients_beside_servers,
    pool_nat.untranslated_ports,
    pool_ftp.ftp_module,
    pool_ftp.ftp_persistence,
    pool_ftp.ftp_firewall,
    routes,
    arp,
    judge_return_path,
    judge_answers,
    full_tables,
    ipvs_buckets.hash_table,
    ipvs_buckets.connection_limit,
    load_balancing.announcements,
    network_services,
    confinement,
    clock,
    units,
    load_balancing.connection_sync,
    tcp_expiry,
    internet,
    clouds,
)
"""The examinations that need all facts about this machine, and those that connect to the real servers."""
