"""The loop of "Deploy to a web server" in docs/balance-a-web-service.md, for the tests that run it."""

from __future__ import annotations

import re
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

from tests.kernel.helpers.deployment_bed import SERVERS, DeploymentBed

PAGE = (Path(__file__).parents[3] / "docs/balance-a-web-service.md").read_text()
SECTION = PAGE.partition("\n## Deploy to a web server\n")[2]
LOOP = re.findall(r"```sh\n(.*?)```", SECTION, re.DOTALL)[0]
START_SECONDS = 4
"""How long a web server needs to start."""


class Loop:
    """The guide's loop, running on a director."""

    def __init__(self, site: DeploymentBed, name: str, director: str, text: str = LOOP) -> None:
        self._site = site
        self._name = name
        self._process = site.spawn(name, director, text)

    def reached(self) -> list[str]:
        """Return the servers for which the loop has run `ssh`."""
        output = self._site.output(self._name)
        return [name for name, address in SERVERS.items() if f"ssh {address} " in output]

    def has_ended(self) -> bool:
        return self._process.poll() is not None

    def answer_ssh(self, server: str) -> None:
        """Stop the web server when the loop asks for that. `ssh` returns while the server is down."""
        self._site.until(lambda: server in self.reached() or self.has_ended(), f"the loop reaches {server}")
        assert not self.has_ended(), self._site.describe()
        self._site.stop(server)
        assert self._process.stdin is not None
        self._process.stdin.write(b"\n")

    def assert_waits(self, *, after: str, seconds: float = START_SECONDS) -> None:
        """The loop neither ends, nor goes on to the next server."""
        with suppress(subprocess.TimeoutExpired):
            self._process.wait(seconds)
        assert not self.has_ended(), self._site.describe()
        assert self.reached()[-1] == after, self._site.describe()

    def wait_for_status(self) -> int:
        self._site.until(self.has_ended, "the loop ends")
        sys.stdout.write(self._site.output(self._name))
        return self._process.returncode
