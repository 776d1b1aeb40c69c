"""The files that the system needs beside the program, such as the systemd unit, and where each one belongs.

`pyvrrp install` and the packages (conf/package) use this table. It uses the standard library only, because they are
built without the Python packages of pyvrrp.
"""

from __future__ import annotations

import os
import re
import sys
import sysconfig
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from pyvrrp.data_classes import frozen
from pyvrrp.kernel.process import selinux
from pyvrrp.program_paths import KEEPALIVED, RENAMED_PROGRAM
from pyvrrp.tools.distribution import this_distribution

FILES: Final[Mapping[str, str]] = {
    "pyvrrp.service": "{units}/pyvrrp.service",
    "keepalived.conf": "{sample}/keepalived.conf",
    "system-preset/80-pyvrrp.preset": "{presets}/80-pyvrrp.preset",
    "modules-load.d/pyvrrp.conf": "/etc/modules-load.d/pyvrrp.conf",
    "needrestart/pyvrrp.conf": "/etc/needrestart/conf.d/pyvrrp.conf",
    "dbus-1/pyvrrp.conf": "{dbus}/pyvrrp.conf",
    "man/pyvrrp.1": "{share}/man/man1/pyvrrp.1",
    "man/pyvrrpd.8": "{share}/man/man8/pyvrrpd.8",
    "completions/pyvrrp.bash": "{share}/bash-completion/completions/pyvrrp",
    "completions/pyvrrpd.bash": "{share}/bash-completion/completions/pyvrrpd",
    "completions/_pyvrrp": "{share}/zsh/{zsh}/_pyvrrp",
    "completions/_pyvrrpd": "{share}/zsh/{zsh}/_pyvrrpd",
    "completions/pyvrrp.fish": "{share}/fish/vendor_completions.d/pyvrrp.fish",
    "completions/pyvrrpd.fish": "{share}/fish/vendor_completions.d/pyvrrpd.fish",
    # Operators copy these to /etc if they need them.
    "pyvrrp.service.d/hardened.conf": "{share}/pyvrrp/pyvrrp.service.d/hardened.conf",
    "sysctl.d/60-pyvrrp.conf": "{share}/pyvrrp/sysctl.d/60-pyvrrp.conf",
    "sysctl.d/60-pyvrrp-ipv6.conf": "{share}/pyvrrp/sysctl.d/60-pyvrrp-ipv6.conf",
    "firewall/pyvrrp.nft": "{share}/pyvrrp/firewall/pyvrrp.nft",
    "firewall/pyvrrp.rules.v4": "{share}/pyvrrp/firewall/pyvrrp.rules.v4",
    "firewall/pyvrrp.rules.v6": "{share}/pyvrrp/firewall/pyvrrp.rules.v6",
    "prometheus/pyvrrp-alerts.yml": "{share}/pyvrrp/prometheus/pyvrrp-alerts.yml",
    "grafana/pyvrrp.json": "{share}/pyvrrp/grafana/pyvrrp.json",
}
"""Path in `conf/` → path on the system."""
MODES: Final = {"keepalived.conf": 0o640, "init.d/keepalived": 0o755}
"""Permissions other than 644. The configuration can have passwords, but its sample in FILES has none."""
LOCAL: Final = {
    "units": "/etc/systemd/system",
    "presets": "/etc/systemd/system-preset",
    "sample": "/usr/local/share/pyvrrp",
    "dbus": "/etc/dbus-1/system.d",
    "share": "/usr/local/share",
    "zsh": "site-functions",
}
"""The directories in FILES for `pyvrrp install`."""
DEBIAN: Final = {
    "units": "/usr/lib/systemd/system",
    "presets": "/usr/lib/systemd/system-preset",
    "sample": "/usr/share/pyvrrp",
    "dbus": "/usr/share/dbus-1/system.d",
    "share": "/usr/share",
    "zsh": "vendor-completions",
}
"""The directories in FILES for the Debian package."""
RPM: Final = {**DEBIAN, "zsh": "site-functions"}
"""The directories in FILES for the RPM."""

PACKAGE: Final = "/usr/lib/pyvrrp"
"""Where the Debian package and the RPM have the program. They install the system files themselves."""
EMPTY_CONFIGURATION: Final = "/etc/keepalived/keepalived.conf"
"""It only sets the permissions. With a comment in it, a start of keepalived.service would wait for ever."""

RENAMED_UNIT: Final = "/usr/local/lib/systemd/system/keepalived.service"
"""The unit under the name keepalived. In this directory, it hides the units of packages."""
ALIAS: Final = "/usr/local/lib/systemd/system/pyvrrp.service"
"""The link to it. `systemctl disable` would remove a link in /etc, and `systemctl enable` would refuse its name."""
KEEPALIVED_UNIT: Final = "/etc/systemd/system/keepalived.service"
"""Written by versions before 0.3.0, and by `systemctl edit --full keepalived`."""
KEEPALIVED_INIT: Final = "/etc/init.d/keepalived"
"""The script of the package keepalived cannot find pyvrrpd, whose executable file is Python."""
GENHASH: Final = "/usr/bin/genhash"
SAVED_AS: Final = {
    KEEPALIVED: f"{KEEPALIVED}.distrib",
    GENHASH: f"{GENHASH}.distrib",
    KEEPALIVED_INIT: f"{KEEPALIVED_INIT}.orig",
}
"""Where the files of the package keepalived are while ours have their names. Diversions tell dpkg about it."""
EARLIER_IN_PATH: Final = ("/usr/local/sbin/keepalived", "/usr/local/bin/genhash")
"""Without diversions, the programs of the package keepalived stay, and these links hide them from a search in PATH."""
OWN_UNIT: Final = f"{LOCAL['units']}/pyvrrp.service"
NAME_SOURCE: Final = "pyvrrp.service.d/keepalived-name.conf"
NAME_FILE: Final = f"/etc/systemd/system/{NAME_SOURCE}"
"""Written by versions before 0.3.0."""
NAME_FILES: Final[Mapping[str, str]] = {
    "init.d/keepalived": KEEPALIVED_INIT,
    "system-preset/79-pyvrrp-name.preset": "/usr/local/lib/systemd/system-preset/79-pyvrrp-name.preset",
}
"""As FILES, for the name keepalived."""
_RENAMED_HEAD: Final = """\
# pyvrrpd under the name keepalived. Written by: pyvrrp install --as-keepalived
# pyvrrp.service is a link to this file. To go back: pyvrrp install --as-keepalived --remove
"""
_RENAMED_LOG: Final = """\
# For journalctl -u pyvrrp, which does not follow the link.
LogExtraFields=OBJECT_SYSTEMD_UNIT=pyvrrp.service
"""
PROGRAM_DROP_IN: Final = """\
# What pyvrrpd needs in addition to the other files of this service. Written by: pyvrrp install --as-keepalived
# After a change of Type= or ExecStart= in those files, run: pyvrrp install --yes && systemctl daemon-reload
[Service]
{settings}
"""
_AGAINST_KEEPALIVED: Final = re.compile(
    r"(^#.*\n)*(^(Conflicts=|After=|ExecStartPre=.*\\\n).*\bkeepalived\.service\b.*\n)+", re.MULTILINE
)
"""The lines of pyvrrp.service that keep the real keepalived away, with their comments."""

_PATH_IN_UNIT: Final = "/usr/bin/pyvrrp"
"""The prefix of the paths of pyvrrp and pyvrrpd there."""
_SHARE_IN_TEXTS: Final = "/usr/share/pyvrrp"


class InstallError(Exception):
    """The files cannot be installed or removed. The message is for the operator."""


@frozen
class SystemFile:
    """A file or a link that belongs to the system."""

    path: str
    text: str = ""
    link: str | None = None
    """Target, if it is a link."""
    mode: int = 0o644


def files(places: Mapping[str, str], daemon: str, kill_mode: str | None = None) -> list[SystemFile]:
    """Return the files for `places` (LOCAL, DEBIAN or RPM), with the path of `pyvrrpd` in the unit.

    `kill_mode` is KillMode= of the unit; by default that of keepalived on this system.
    """
    return [
        SystemFile(path.format_map(places), _text(source, places, daemon, kill_mode)) for source, path in FILES.items()
    ]


def name_files(places: Mapping[str, str], daemon: str) -> list[SystemFile]:
    """Return the files through which programs that look for keepalived find `pyvrrpd`."""
    unit = _AGAINST_KEEPALIVED.sub("", _text("pyvrrp.service", places, daemon))
    unit = unit.replace(f"\nExecStart={daemon} ", f"\n{_RENAMED_LOG}ExecStart={RENAMED_PROGRAM} ")
    return [
        SystemFile(RENAMED_PROGRAM, link=daemon),
        SystemFile(KEEPALIVED, link=daemon),
        SystemFile(GENHASH, link=daemon),
        SystemFile(RENAMED_UNIT, _RENAMED_HEAD + unit),
        SystemFile(ALIAS, link=Path(RENAMED_UNIT).name),
        *(
            SystemFile(path, _text(source, places, daemon), mode=MODES.get(source, 0o644))
            for source, path in NAME_FILES.items()
        ),
    ]


def own_places() -> Mapping[str, str]:
    """Return the directories of this installation."""
    return DEBIAN if sys.prefix == PACKAGE else LOCAL


def leads_to_pyvrrp(path: str) -> bool:
    """Return whether the program, a unit or the init script named keepalived, or a link to one, is for pyvrrpd."""
    file = Path(os.path.realpath(path))
    if file.name in ("pyvrrpd", "pyvrrp.service"):  # earlier releases made the unit an alias
        return True
    try:
        with file.open("rb") as opened:
            return b"Written by: pyvrrp install" in opened.read(256)
    except OSError:
        return False


def has_name_keepalived() -> bool:
    """Return whether keepalived.service of this machine is the service of pyvrrpd."""
    return leads_to_pyvrrp(RENAMED_UNIT) or leads_to_pyvrrp(KEEPALIVED_UNIT)


def has_init_scripts(root: str = "/") -> bool:
    """Return False on RHEL without chkconfig. That package cannot be installed once /etc/init.d is a directory."""
    return Path(root, "etc/init.d").is_dir() or not Path(root, "etc/rc.d").is_dir()


def _text(source: str, places: Mapping[str, str], daemon: str, kill_mode: str | None = None) -> str:
    text = (_sources() / source).read_text()
    if source == "pyvrrp.service":
        text = re.sub("(?m)^KillMode=.*", f"KillMode={kill_mode or this_distribution().kill_mode}", text)
    return text.replace(_PATH_IN_UNIT, daemon.removesuffix("d")).replace(_SHARE_IN_TEXTS, f"{places['share']}/pyvrrp")


def _sources() -> Path:
    """Return the directory with the files: `conf` in the installed package, or in the checkout."""
    package = Path(__file__).parents[2]
    return next(path for path in (package / "conf", package.parent / "conf") if path.is_dir())


def program_directory() -> Path:
    """Return the directory that has `pyvrrp` and `pyvrrpd`, without links to it such as ~/.local/bin."""
    if sys.prefix == PACKAGE:  # the scripts of all packages know the link to this directory
        return Path(PACKAGE, "bin")
    started = Path(sys.argv[0]).resolve().parent
    schemes = (sysconfig.get_default_scheme(), sysconfig.get_preferred_scheme("user"))
    for directory in (started, *(Path(sysconfig.get_path("scripts", scheme)) for scheme in schemes)):
        if all((directory / name).is_file() for name in ("pyvrrp", "pyvrrpd")):
            _check_path(directory)
            return directory
    raise InstallError(f"the program pyvrrpd is missing in {started}. Install pyvrrp again")


def confined_programs(directory: Path) -> dict[str, str]:
    """Return the programs in this directory that SELinux would confine as a service, with their types."""
    programs = (os.path.realpath(directory / name) for name in ("pyvrrpd", "pyvrrp"))
    return {program: found for program in programs if (found := selinux.confining_type(program))}


def _check_path(directory: Path) -> None:
    if found := re.search(r"[^\w./+@:=,~-]", str(directory)):
        raise InstallError(
            f"systemd cannot start a program in {str(directory)!r} because of the character {found[0]!r}. "
            "Install pyvrrp elsewhere, for example in /opt/pyvrrp"
        )
    if ".cache" in directory.parts:
        raise InstallError(
            f"{directory} is a cache, which may be deleted. Install pyvrrp permanently, in a checkout: "
            "pipx install . or uv tool install ."
        )
