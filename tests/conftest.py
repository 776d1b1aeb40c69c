"""For all layers: which tests can run here, and what happened in a failed test."""

from __future__ import annotations

import gc
import os
import re
import shutil
import signal
from collections.abc import Generator, Iterator
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Protocol, runtime_checkable

import pytest

from tests import profiles
from tests.logs import new_tracebacks, watched_logs
from tests.passed import LeaveOutPassed, NotePassed
from tests.uml.runner import URGENT

if TYPE_CHECKING:
    from tests.topology.helpers.lab import Lab

profiles.register()

LOGS = pytest.StashKey[list[Path]]()
"""The logs of a test, after its teardown has stopped watching them."""

# A shell starts background jobs with SIGINT ignored, and programs under test would inherit that.
signal.signal(signal.SIGINT, signal.default_int_handler)

# By default, `cloud` in a vrrp_instance uses the real services of its provider. No test may ever reach them, so all
# programs under test get these addresses, where nothing listens. tests/topology/helpers/clouds.py has simulated clouds.
os.environ |= dict.fromkeys(
    (
        "AWS_ENDPOINT_URL_EC2",
        "AWS_EC2_METADATA_SERVICE_ENDPOINT",
        "HCLOUD_ENDPOINT",
        "HCLOUD_METADATA_ENDPOINT",
        "GCE_METADATA_HOST",
        "CLOUDSDK_API_ENDPOINT_OVERRIDES_COMPUTE",
    ),
    "http://127.0.0.1:1",
)


@runtime_checkable
class Stage(Protocol):
    """A fixture that describes what happened, for the report of a failed test."""

    def describe(self) -> str: ...


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--share", metavar="N/ALL", help="run only the N-th of ALL shares of the given files")
    parser.addoption("--note-passed", metavar="FILE", type=Path, help="list the tests that root need not repeat")
    parser.addoption("--leave-out", metavar="FILE", type=Path, help="do not run the tests of such a list")


def pytest_configure(config: pytest.Config) -> None:
    for option, plugin in (("--note-passed", NotePassed), ("--leave-out", LeaveOutPassed)):
        if listed := config.getoption(option):
            config.pluginmanager.register(plugin(listed))
    # Leave out the files of other shares before they are imported, which takes long in a guest kernel.
    if share := config.getoption("--share"):
        number, shares = map(int, share.split("/"))
        costs = {file: _cost(Path(file)) for file in config.args}
        kept: list[list[str]] = [[] for _ in range(shares)]
        for file in sorted(costs, key=costs.__getitem__, reverse=True):
            min(kept, key=lambda files: sum(map(costs.__getitem__, files))).append(file)
        config.args = kept[number - 1]


def _cost(file: Path) -> int:
    """COST in a file is about how many seconds it takes."""
    found = re.search(r"^COST = (\d+)$", file.read_text(), re.MULTILINE)
    return int(found[1]) if found else 10


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Modules and collected tests live until the end. The garbage collector would search them again and again."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.collect()
        gc.freeze()
        gc.enable()


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    missing = {
        "root": None if _can_make_hosts() else "needs root, and the right to make network namespaces",
        "uml": None if os.environ.get("UML") else "runs in the user-mode-linux kernel: tests/run kernel",
    }
    for name, program in (("keepalived", os.environ.get("PYVRRP_KEEPALIVED", "keepalived")), ("openssl", "openssl")):
        missing[name] = None if shutil.which(program, path=_path()) else f"needs {program} (Debian's package {name})"
    for item in items:
        for marker, reason in missing.items():
            if reason and item.get_closest_marker(marker):
                item.add_marker(pytest.mark.skip(reason=reason))


@pytest.fixture(scope="session")
def state_directories(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("state")


@pytest.fixture(autouse=True)
def state_directory(state_directories: Path, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The daemons of each test keep their state in a directory of that test, not in /var/lib."""
    directory = state_directories / str(abs(hash(request.node.nodeid)))
    monkeypatch.setenv("STATE_DIRECTORY", str(directory))
    return directory


def _can_make_hosts() -> bool:
    """Whether this process has the capabilities NET_ADMIN, NET_RAW and SYS_ADMIN. Root in a container often has not."""
    effective = re.search(r"^CapEff:\s*(\w+)", Path("/proc/self/status").read_text(), re.MULTILINE)
    wanted = 1 << 12 | 1 << 13 | 1 << 21
    return effective is not None and int(effective[1], 16) & wanted == wanted


def _path() -> str:
    return os.environ.get("PATH", "") + ":/usr/local/sbin:/usr/sbin:/sbin"


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Item) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.when == "call" and report.failed:
        fixtures = {id(value): value for value in getattr(item, "funcargs", {}).values()}
        for stage in fixtures.values():
            if isinstance(stage, Stage):
                report.sections.append(("What happened", str(stage.describe())))  # a Mock also passes for a Stage
    if report.failed and (junit := item.config.getoption("--junitxml")):
        _save_failure(
            report, item.config.invocation_params.dir / Path(junit).parent, item.stash.get(LOGS, watched_logs())
        )
    return report


def _save_failure(report: pytest.TestReport, results: Path, logs: list[Path]) -> None:
    """Save the report and the logs at once: pytest may be killed later, and a guest kernel loses its /tmp."""
    folder = results / "failed" / re.sub(r"[^\w.-]+", "_", report.nodeid, flags=re.ASCII)[:200]
    folder.mkdir(parents=True, exist_ok=True)
    with (folder / "report.txt").open("a", errors="replace") as file:
        file.writelines(
            f"---- {title}\n{text}\n" for title, text in [(report.when, report.longreprtext), *report.sections]
        )
    for log in logs:
        with suppress(OSError):  # a fixture may have removed it
            shutil.copyfile(log, folder / f"{log.parent.name}-{log.name}")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown(item: pytest.Item) -> Generator[None]:
    """Fail the test if a daemon has logged a traceback (tests/logs.py), also while a fixture stopped it."""
    try:
        yield
    finally:
        item.stash[LOGS] = watched_logs()
        found = new_tracebacks()
    expected = [text for marker in item.iter_markers("traceback") for text in marker.args]
    if unexpected := [traceback for traceback in found if not any(text in traceback for text in expected)]:
        pytest.fail("A daemon has logged a traceback in " + "\n\n".join(unexpected), pytrace=False)


@pytest.fixture
def lab(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Lab]:
    """Two directors on one segment; `@pytest.mark.parametrize("lab", [{"segments": 2}], indirect=True)` for more.

    Their workers get real-time priority, unless the test has the marker `normal_priority` or compares with keepalived.
    """
    from tests.topology.helpers.lab import Lab  # it loads scapy, which few tests need

    is_comparison = "program" in request.fixturenames or request.node.get_closest_marker("keepalived")
    real_time = not (is_comparison or request.node.get_closest_marker("normal_priority"))
    stage = Lab(tmp_path, real_time=real_time, **getattr(request, "param", {}))
    try:
        yield stage
    finally:
        stage.close()


@pytest.fixture
def high_priority() -> Iterator[None]:
    """Protects guest kernels against stalls: the programs that the test starts get the CPU before those of others.

    A guest computes for seconds, so real-time priority would stall all others. In a guest, the test asks the host.
    """
    if load_file := os.environ.get("UML_LOAD"):
        request = Path(load_file).with_name(URGENT)
        request.touch()
        yield
        request.unlink()
        return
    before = os.nice(0)
    with suppress(PermissionError):
        os.setpriority(os.PRIO_PROCESS, 0, -10)
    yield
    os.setpriority(os.PRIO_PROCESS, 0, before)
