"""An imitated container engine: it runs this checkout with the rights that `docker run --network host` gives.

    options = Options.parse("--read-only --cap-drop ALL --cap-add NET_ADMIN".split())
    subprocess.run(host.command(*options.run_command("pyvrrp", "doctor")))

It imitates the capabilities, the read-only /proc/sys and root file system, /run, and the PID namespace. It has no
image, no seccomp filter and no AppArmor profile. Run its commands only in a network namespace of the test.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path

import yaml

ROOT = Path(__file__).resolve().parents[3]
DEFAULT_CAPABILITIES = frozenset(
    {"AUDIT_WRITE", "CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "MKNOD", "NET_BIND_SERVICE", "NET_RAW"}
    | {"SETFCAP", "SETGID", "SETPCAP", "SETUID", "SYS_CHROOT"}
)
"""Those of Docker."""


@dataclass(frozen=True, kw_only=True)
class Options:
    """The options of a container. The defaults are those of Docker."""

    capabilities: frozenset[str] = DEFAULT_CAPABILITIES
    is_read_only: bool = False
    has_host_pids: bool = False
    no_new_privileges: bool = False

    @classmethod
    def parse(cls, words: Sequence[str]) -> Options:
        """Read the words of a `docker run`."""
        pairs = list(pairwise(part for word in words for part in word.split("=", 1)))
        added = {value for option, value in pairs if option == "--cap-add"}
        dropped = {value for option, value in pairs if option == "--cap-drop"}
        kept = frozenset() if "ALL" in dropped else DEFAULT_CAPABILITIES - dropped
        return cls(
            capabilities=kept | added,
            is_read_only="--read-only" in words,
            has_host_pids=("--pid", "host") in pairs,
            no_new_privileges=("--security-opt", "no-new-privileges") in pairs,
        )

    @classmethod
    def of_the_guide(cls) -> Options:
        text = (ROOT / "docs/containers.md").read_text().replace("\\\n", "")
        (command,) = re.findall(r"(?m)^ *docker run --detach .*--name pyvrrp .*", text)
        return cls.parse(shlex.split(command))

    @classmethod
    def of_the_pod(cls) -> Options:
        pod = yaml.safe_load((ROOT / "conf/container/control-plane.yaml").read_text())["spec"]
        security = pod["containers"][0]["securityContext"]
        assert security["capabilities"]["drop"] == ["ALL"]
        return cls(
            capabilities=frozenset(security["capabilities"]["add"]),
            is_read_only=security["readOnlyRootFilesystem"],
            has_host_pids=pod.get("hostPID", False),
            no_new_privileges=not security["allowPrivilegeEscalation"],
        )

    def run_command(self, *program: str) -> list[str]:
        """Like `docker run`. The program is the only child of this command, and ends with it."""
        steps = ["mount --bind -o ro /proc/sys /proc/sys", "mount -t tmpfs -o noexec,mode=755 tmpfs /run", "cd /"]
        if self.is_read_only:
            steps.append("mount -o remount,bind,ro /")
        script = "; ".join([*steps, 'exec "$@"'])
        namespaces = ["--mount"] if self.has_host_pids else ["--mount", "--pid", "--mount-proc"]
        return ["unshare", *namespaces, "--kill-child", "sh", "-ec", script, "sh", *self._limited(program)]

    def exec_command(self, pid: int, *program: str) -> list[str]:
        """Like `docker exec`, in the container of this process."""
        return ["nsenter", f"--target={pid}", "--mount", "--pid", "--net", *self._limited(program)]

    def _limited(self, program: Sequence[str]) -> list[str]:
        kept = "".join(f",+{name.lower()}" for name in sorted(self.capabilities))
        flags = ["--no-new-privs"] if self.no_new_privileges else []
        return ["setpriv", f"--bounding-set=-all{kept}", *flags, *program]
