"""`pyvrrp config`: print the configuration as the daemon uses it, and the origin of each value."""

from __future__ import annotations

import shlex
import sys

from pyvrrp.config import load
from pyvrrp.config.exit_status import check_status
from pyvrrp.config.render import render
from pyvrrp.errors import Severity
from pyvrrp.kernel.config_files import expand_pattern
from pyvrrp.terminal import printable_lines
from pyvrrp.tools.diagnosis.check import error_status


def config(path: str, *, show_secrets: bool = False, origins: bool = False, config_id: str | None = None) -> int:
    """Print the effective configuration. Returns the exit status, which is that of `pyvrrp check`."""
    source = expand_pattern(path, config_id)
    loaded = load(source)
    if not source.places:  # no file was read
        for problem in loaded.fatal:
            fix = f"; {problem.suggestion}" if problem.suggestion else ""
            sys.stderr.write(f"pyvrrp config: {problem.message}{fix}\n")
        return check_status(loaded.problems)  # the file cannot be read
    text = render(source, show_secrets=show_secrets, origins=origins)
    if not sys.stdout.isatty():  # a file can be read again, so nothing is escaped
        sys.stdout.buffer.write(text.encode("utf-8", "surrogateescape"))
    else:
        sys.stdout.write(printable_lines(text))
    sys.stdout.flush()
    problems = [problem for problem in loaded.problems if problem.severity is not Severity.NOTICE]
    if problems:
        noun = "problems" if len(problems) > 1 else "problem"
        sys.stderr.write(f"pyvrrp config: {len(problems)} {noun}; see `pyvrrp check {shlex.quote(path)}`\n")
    return check_status(loaded.problems) or error_status(loaded.problems)
