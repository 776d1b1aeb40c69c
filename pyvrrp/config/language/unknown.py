"""Reports unknown keywords, with suggestions."""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Mapping
from typing import Final

from pyvrrp.config.language.misspellings import nearest
from pyvrrp.config.language.problems import Problems
from pyvrrp.config.language.schema import ROOT, blocks_of, schema, secret_words
from pyvrrp.config.language.secret_lines import SECRET_BLOCKS, mask_all
from pyvrrp.config.language.source import Line
from pyvrrp.errors import ProblemClass, Severity

QUOTED: Final = "is one word, because it is in quotes"
WORD: Final = r"[@~$]?[\w-]*\w[\w=-]*"
_LIKE_AN_AUTH_KEYWORD: Final = r"auth(entication)?[_-][a-z]+"

SEARCHES_MAX: Final = 300
"""Maximum number of unknown keywords with a suggestion, because the search is slow."""

MERGE_MARKS: Final = frozenset({"<<<<<<<", "|||||||", "=======", ">>>>>>>"})
"""Git's merge conflict markers."""
UNNECESSARY: Final = frozenset({"nat_mask", "net_mask"})
"""Keywords of old versions that nothing needs any more."""
REMOVED: Final[Mapping[str, str]] = {
    **dict.fromkeys(UNNECESSARY, "delete the line: keepalived supported it only for Linux 2.2"),
    "lvs_id": "write `router_id`",
    **dict.fromkeys(("HTTPS_GET", "HTTPS_CHECK", "SSL_CHECK", "TLS_CHECK", "TLS_GET"), "write `SSL_GET`"),
    **dict.fromkeys(("HTTP_CHECK", "CHECK_HTTP"), "write `HTTP_GET`"),
    "CHECK_TCP": "write `TCP_CHECK`",
    "ICMP_CHECK": "write `PING_CHECK`",
    "SCRIPT_CHECK": "write `MISC_CHECK`",
    **dict.fromkeys(MERGE_MARKS, "two versions were merged: keep one, and delete such lines"),
    "```": "delete the line: it belongs to the page from which the text was copied",
}
"""Keywords of old keepalived versions, other names that people write, and what to do about them."""
MISPLACED: Final[Mapping[tuple[str, str], str]] = {
    (ROOT, "group"): "write only `virtual_server ADDRESS PORT {`, without a group around it",
    ("virtual_server", "fwmark"): "write `virtual_server fwmark N {`, without an address",
    ("virtual_server", "port"): "write `virtual_server ADDRESS PORT {`",
    ("virtual_server/real_server", "port"): "write `real_server ADDRESS PORT {`",
}
"""The same for keywords that exist in other blocks."""
SHORTENED: Final[Mapping[str, str]] = {"port": "connect_port", "interval": "delay_loop", "timeout": "connect_timeout"}
"""What people write in health checks, and the keyword."""
COMMENTS: Final = ("//", ";", "/*", "*", "--", "<!--", "REM", "rem")
"""Characters that begin a comment in other languages."""


class UnknownKeywords:
    def __init__(self, problems: Problems) -> None:
        self.problems = problems
        self.searches = 0

    def report(self, line: Line, word: str, path: str, suggestion: str | None = None) -> int:
        """Add a problem for `word` in the block `path`. Returns the index of the problem."""
        block = path.rpartition("/")[2]
        where = f"of {block}" if path != ROOT else "outside of a block"
        message = f"`{word}` is not a keyword {where}"
        if word in MERGE_MARKS:
            message = f"`{word}` is a merge conflict marker"
        invisible = [letter for letter in word if not letter.isprintable() or letter.isspace()]
        if {*invisible} <= {" ", "\t"} and invisible:  # only quotes can keep them in a word
            message, suggestion = f"`{word}` {QUOTED}", "delete the quotes"
        elif invisible:
            names = sorted({_letter(letter) for letter in invisible})
            message = f"there is an invisible character before or in `{''.join(c for c in word if c not in invisible)}`"
            suggestion = f"delete the {' and the '.join(names)} and use spaces"
            if "\x1b" in invisible:
                suggestion = "copy the text again, without the colors of the terminal"
        meant = ""
        if suggestion is None and self.searches < SEARCHES_MAX:
            self.searches += 1
            suggestion, meant = _suggest(word, path)
        may_have_secret = block in SECRET_BLOCKS and suggestion is None
        if may_have_secret and re.fullmatch(_LIKE_AN_AUTH_KEYWORD, word) is None:
            # It is probably a secret that lacks its keyword.
            line = line._replace(raw=mask_all(line.raw))
            message = message.replace(f"`{word}`", "`***`")
        elif may_have_secret or meant in secret_words():
            before, keyword, arguments = line.raw.partition(word)
            line = line._replace(raw=before + keyword + mask_all(arguments))
        return self.problems.add(
            line,
            Severity.NOTICE if word in UNNECESSARY else Severity.ERROR,
            message,
            word=0,
            kind=ProblemClass.UNKNOWN_KEYWORD,
            suggestion=suggestion,
            damage=word in MERGE_MARKS or (path == ROOT and not invisible and _is_damage(word)),
            meant=meant,
            removes=word,
        )


def _is_damage(word: str) -> bool:
    """Whether the word shows that the file is damaged: text of a merge, a diff or a web page, or half a keyword."""
    return re.fullmatch(WORD, word) is None or any(keyword.startswith(word) for keyword in schema()[ROOT])


def _suggest(word: str, path: str) -> tuple[str | None, str]:
    """What to write instead, and the keyword that was probably meant, if that is another one."""
    known = schema()[path]
    if word in REMOVED:
        return REMOVED[word], ""
    if (path, word) in MISPLACED:
        return MISPLACED[path, word], ""
    if SHORTENED.get(word) in known:
        return f"write `{SHORTENED[word]}`", SHORTENED[word]
    if word.startswith(COMMENTS):
        return "a comment begins with `#` or `!`", ""
    if word.startswith(("'", "`")) and word.strip("'`") in known:
        return "delete the quotes", word.strip("'`")
    before, equals, after = word.partition("=")
    if equals and before in known:
        return f"write `{before} {after}`", before
    if found := nearest(word, known):
        return f"did you mean `{found}`?", found
    if place := place_of(word):
        return f"`{word}` belongs {place}", ""
    if path.rpartition("/")[2] in SECRET_BLOCKS:  # a password such as s3cr3t can resemble any keyword
        return None, ""
    if found := nearest(word, {other for table in schema().values() for other in table}):
        block = blocks_of(found)[0].rpartition("/")[2]
        return f"did you mean `{found}` ({f'in {block}' if block else 'outside of blocks'})?", found
    return None, ""


def place_of(word: str) -> str:
    """Where a keyword belongs: ``in global_defs``, ``outside of blocks``. Empty if there is no such keyword."""
    blocks = blocks_of(word)
    named = sorted({block.rpartition("/")[2] for block in blocks if block != ROOT})
    if named:
        return f"in {' or '.join(named[:4])}"
    return "outside of blocks" if blocks else ""


def _letter(letter: str) -> str:
    return f"{unicodedata.name(letter, 'control character').lower()} (U+{ord(letter):04X})"
