"""The table of health checks, with the twelve columns that it had in this module."""

from typing import Final, NamedTuple

from pyvrrp.model import checkers
from pyvrrp.model.checkers import Checker, mail_text
from pyvrrp.units import SECOND, Micros

__all__ = ["BY_CLASS", "BY_KEYWORD", "KINDS", "CheckerKind", "mail_text"]


class CheckerKind(NamedTuple):
    keyword: str
    checker: type[Checker]
    module: str
    failure: str
    success: str = ""
    mail: str = "CHECK"
    identity: tuple[str, ...] = ("connect",)
    retry: int = 1
    delay_before_retry: Micros | None = SECOND
    retries_always: bool = False
    reports_first_failure: bool = True
    mails_first_failure: bool = False


KINDS: Final = tuple(CheckerKind(*(getattr(kind, name) for name in CheckerKind._fields)) for kind in checkers.KINDS)
BY_CLASS: Final = {kind.checker: kind for kind in KINDS}
BY_KEYWORD: Final = {kind.keyword: kind for kind in KINDS}
