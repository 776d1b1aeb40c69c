"""Reads what configures the network at boot: systemd-networkd, NetworkManager, and the files with sysctls."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from configparser import ConfigParser, ParsingError
from contextlib import suppress
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Final

from pyvrrp.tools.diagnosis.facts import (
    ManagedDevice,
    SavedSysctl,
)

_CONFIGURED: Final = frozenset({"configured", "configuring", "degraded", "pending", "initialized"})
_DIRECTORIES: Final = ("etc", "run", "usr/local/lib", "usr/lib")
"""Directories in which both programs read settings. A file in an earlier directory replaces those of the same name."""
_LASTING_DIRECTORIES: Final = ("etc", "usr/local/lib", "usr/lib", "lib")
_RC_LOCAL: Final = ("etc/rc.local", "etc/rc.d/rc.local")
_BOOT_SCRIPTS: Final = (
    *("etc/local.d/*.start", "etc/network/interfaces", "etc/network/interfaces.d/*"),
    *("etc/systemd/system/*.service", "etc/systemd/system/*.d/*.conf", "etc/tuned/**/tuned.conf", "proc/cmdline"),
)
"""Other files in which people set sysctls."""
_TRUE: Final = ("yes", "true", "on", "1")


class Managers:
    """Reads their files below `root`."""

    def __init__(self, root: str = "/") -> None:
        self._root = Path(root)

    def networkd(self) -> tuple[ManagedDevice, ...]:
        found = []
        for name, index in self._devices():
            link = _variables(self._root / "run/systemd/netif/links" / index)
            file = link.get("NETWORK_FILE")
            if file is not None and link.get("ADMIN_STATE") in _CONFIGURED:
                files = [file, *self._named(f"systemd/network/{Path(file).name}.d")]
                keep = self._settings(files).get("Network", "KeepConfiguration", fallback="") or ""
                ours = next((path for path in files if keep and path.endswith("/pyvrrp.conf")), "")
                found.append(ManagedDevice(device=name, network_file=file, keep_configuration=keep, former_advice=ours))
        return tuple(found)

    def foreign_routes_managed(self) -> bool:
        """Whether systemd-networkd runs and removes routes that it does not know."""
        if not (self._root / "run/systemd/netif/state").exists():
            return False
        settings = self._settings(["/etc/systemd/networkd.conf", *self._named("systemd/networkd.conf.d")])
        value = settings.get("Network", "ManageForeignRoutes", fallback="") or "yes"
        return value.lower() in _TRUE

    def network_manager(self) -> frozenset[str]:
        """The devices that NetworkManager configures, and that it shuts down after a link failure."""
        directory = self._root / "run/NetworkManager/devices"
        managed = ((name, _variables(directory / index).get("managed")) for name, index in self._devices())
        return frozenset(name for name, state in managed if state == "true" and not self._ignores_carrier(name))

    def saved_sysctls(self) -> Iterator[SavedSysctl]:
        """The sysctls that are set at boot, in this order."""
        files = self._named("sysctl.d", _LASTING_DIRECTORIES)
        has_systemd = (self._root / "run/systemd/system").is_dir()
        if not has_systemd:  # systemd reads it only through a link in sysctl.d
            files.append("/etc/sysctl.conf")
        if _variables(self._root / "etc/ufw/ufw.conf").get("ENABLED") == "yes":
            files.append("/etc/ufw/sysctl.conf")
        for file in files:
            for line in read_lines(self._root / file.removeprefix("/")):
                if found := re.match(r"-?/?(net[./][^\s=]+)\s*=\s*(\S+)", line):
                    yield SavedSysctl(found[1].replace(".", "/"), found[2], file)
        runs_rc_local = not has_systemd or self._has_unit("rc-local.service")  # systemd 260 has removed this unit
        scripts = (*_RC_LOCAL, *_BOOT_SCRIPTS) if runs_rc_local else _BOOT_SCRIPTS
        for path in (path for pattern in scripts for path in self._root.glob(pattern)):
            for line in (line for line in read_lines(path) if not line.startswith("#")):
                for name in re.findall(r"\bnet[./]ipv[46][./][\w./]+", line):
                    yield SavedSysctl(name.replace(".", "/"), None, f"/{path.relative_to(self._root)}")

    def _has_unit(self, name: str) -> bool:
        """Whether systemd has this unit after a reboot. A masked unit is a link to /dev/null."""
        paths = (self._root / place / "systemd/system" / name for place in _LASTING_DIRECTORIES)
        return next((path.is_file() for path in paths if path.exists()), False)

    def _ignores_carrier(self, device: str) -> bool:
        """NetworkManager does this without a setting for devices that consist of others."""
        if any((self._root / "sys/class/net" / device / kind).exists() for kind in ("bonding", "bridge")):
            return True
        files = ["/etc/NetworkManager/NetworkManager.conf", *self._named("NetworkManager/conf.d")]
        settings = self._settings(files)
        chosen = settings.get("main", "ignore-carrier", fallback="") or ""
        for name in settings.sections():
            section = settings[name]
            if name.startswith("device") and (section.get("ignore-carrier") or "").lower() in _TRUE:
                chosen += f",{section.get('match-device') or '*'}"
        patterns = (re.sub("^interface-name:[=~]?", "", word.strip()) for word in re.split("[,;]", chosen))
        return any(fnmatchcase(device, pattern) for pattern in patterns)

    def _devices(self) -> Iterator[tuple[str, str]]:
        for path in (self._root / "sys/class/net").glob("*/ifindex"):
            try:
                yield path.parent.name, path.read_text().strip()
            except OSError:  # it was removed
                continue

    def _named(self, directory: str, places: Sequence[str] = _DIRECTORIES) -> list[str]:
        """The *.conf files of a directory that exists at several places, in the order of precedence, lowest first."""
        found: dict[str, str] = {}
        for place in reversed(places):
            for path in (self._root / place / directory).glob("*.conf"):
                found[path.name] = "/" + str(path.relative_to(self._root))
        return [found[key] for key in sorted(found)]

    def _settings(self, files: list[str]) -> ConfigParser:
        """The settings of several files, of which later ones take precedence."""
        settings = ConfigParser(interpolation=None, strict=False, allow_no_value=True, delimiters=("=",))
        for file in files:
            with suppress(ParsingError):
                settings.read_string("\n".join(read_lines(self._root / file.removeprefix("/"))))
        return settings


def _variables(path: Path) -> dict[str, str]:
    return {line.partition("=")[0].strip(): line.partition("=")[2].strip() for line in read_lines(path) if "=" in line}


def read_lines(path: Path) -> list[str]:
    try:
        return [line.strip() for line in path.read_text(errors="replace").splitlines()]
    except OSError:
        return []
