"""The pools of docs/examples.md as setups, with the configurations and commands that the page prints."""

from __future__ import annotations

import re
from dataclasses import dataclass

from tests.chaos.pools.guest import ROOT
from tests.chaos.pools.setups import BACK, DIRECTORS, SERVER, Setup


@dataclass(frozen=True)
class Example(Setup):
    title: str = ""

    def __str__(self) -> str:
        return self.title

    def _block(self, beginning: str) -> str:
        """Return a code block of the section, with the addresses of the back network. Empty if there is none."""
        section = (ROOT / "docs/examples.md").read_text().split(f"\n## {self.title}\n")[1].partition("\n## ")[0]
        text = "".join(re.findall(rf"{beginning}\n(.*?)```", section, re.DOTALL))
        return re.sub(r"10\.0\.0\.(\d+)", lambda found: self.address(BACK, int(found[1])), text)

    @property
    def servers(self) -> dict[str, str]:
        return {SERVER: super().servers[SERVER]}

    @property
    def port(self) -> int:
        """With a mark, the clients use the port that the configuration does not name."""
        return 443 if self.has_mark else 80

    @property
    def check_port(self) -> int:
        return 80

    def virtual_server(self) -> str:
        return self._block("```conf")

    def leaves_out(self, machine: str, step: str) -> bool:
        return step != "default-route"

    def script(self, machine: str) -> str:
        return self._block(f"On {'both directors' if machine in DIRECTORS else 'each real server'}:\n\n```sh")


EXAMPLES = {
    example.title: example
    for example in (
        Example(title="Source NAT", method="snat", rp_filter="1"),
        Example(title="Servers behind a router (TUN)", method="tun", rp_filter="1"),
        Example(title="Several ports as one service (firewall mark)", match="mark", rp_filter="1"),
    )
}
