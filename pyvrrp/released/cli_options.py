"""`Option` and `Argument` were classes of ours, which named their parser and completion as ``MODULE:NAME``."""

from typing import Any

import typer
from typer.models import ArgumentInfo, OptionInfo

from pyvrrp.cli import options
from pyvrrp.released.former_names import find


class _Parameter:
    _make: Any
    parser: Any

    def __init__(self, *names: str, parser: Any = "", complete: str = "", **settings: Any) -> None:
        def complete_word(context: typer.Context, incomplete: str) -> list[str]:
            given = context.params
            if "words" in given:  # of `pyvrrp explain`
                return list(find(complete)(incomplete, given["words"] or ()))
            return list(find(complete)(incomplete, socket=given.get("socket"), netns=given.get("netns")))

        read = options._parser(lambda text: find(parser)(text)) if isinstance(parser, str) else parser
        functions = ({"parser": read} if parser else {}) | ({"autocompletion": complete_word} if complete else {})
        vars(self).update(vars(type(self)._make(*names, **settings, **functions)))
        self.names, self.complete, self.settings = names, complete, settings


class Option(_Parameter, OptionInfo):
    _make = typer.Option


class Argument(_Parameter, ArgumentInfo):
    _make = typer.Argument


vars(options).update(Argument=Argument, Option=Option)  # they also accept all that typer's functions accept
