"""Read the pages of the manual, and check their command lines."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Any

from typer.main import get_command

from pyvrrp.cli.compat import parse
from pyvrrp.cli.parser import app

FENCE = re.compile(r"^( *)```(\w*)\n(.*?)^ *```$", re.MULTILINE | re.DOTALL)
CODE = re.compile(r"`([^`\n]+)`")
LINK = re.compile(r"\[[^\]]*\]\(([^)\s]+)\)")


def prose(page: Path) -> str:
    """Return the page without its code blocks."""
    return FENCE.sub("", page.read_text())


PYVRRP = get_command(app)


def wrong(words: list[str]) -> str | None:
    """Return what is wrong with a command line; None if its subcommand and options exist."""
    program, *arguments = words
    if program != "pyvrrp":
        invocation = parse(["--genhash", *arguments] if program == "genhash" else arguments)
        return "; ".join(invocation.warnings) or None
    command: Any = PYVRRP
    context = command.make_context("pyvrrp", [], resilient_parsing=True)
    while arguments and hasattr(command, "commands") and not arguments[0].startswith("-"):
        if arguments[0] not in command.commands:
            return f"no subcommand {arguments[0]}"
        command = command.commands[arguments.pop(0)]
    if command.ignore_unknown_options:
        return None
    command.make_parser(context).parse_args(arguments)
    return None
