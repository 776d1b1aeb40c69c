"""Typical spellings of commands, and the arguments with which keepalived 2.2.7 runs them.

PROGRAM is replaced by the path of a program. tests/interop/test_commands.py runs the commands with both daemons.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

SPELLINGS: Final[Mapping[str, list[str]]] = {
    r"PROGRAM": [],
    r'"PROGRAM"': [],
    r"'PROGRAM a b'": ["a", "b"],
    r'"PROGRAM a b"': ["a", "b"],
    r'"PROGRAM  a   b  "': ["a", "b"],
    '"PROGRAM a\tb"': ["a", "b"],
    r"PROGRAM a b": [],
    r'PROGRAM" a b"': ["a", "b"],
    r'"PROGRAM" a b': [],
    r'"PROGRAM"" a"': ["a"],
    r'"PROGRAM "a': ["a"],
    r'"PROGRAM -c \"exit 0\""': ["-c", "exit 0"],
    r""""PROGRAM 'a b' c" """: ["a b", "c"],
    r"""'PROGRAM "a b" c'""": ["a b", "c"],
    r""""PROGRAM \'a b\' c" """: ["a b", "c"],
    r"""'PROGRAM \'a b\''""": ["a b"],
    r""""PROGRAM a'b c'd" """: ["ab cd"],
    r""""PROGRAM 'a''b'" """: ["ab"],
    r""""PROGRAM '' \"\" a" """: ["", "", "a"],
    r""""PROGRAM -c 'echo \"x y\" > /dev/null'" """: ["-c", 'echo "x y" > /dev/null'],
    r""""PROGRAM -c \"echo 'x y' > /dev/null\"" """: ["-c", "echo 'x y' > /dev/null"],
    r""""PROGRAM 'a \"b\" c'" """: ['a "b" c'],
    r'"PROGRAM \"say \\\"hi\\\"\""': ['say "hi"'],
    r'"PROGRAM \\\"a b\\\""': ['"a', 'b"'],
    r""""PROGRAM 'it\\'s'" """: ["it's"],
    r'"PROGRAM a\ b"': ["a", "b"],
    r'"PROGRAM a\\ b"': ["a b"],
    r'"PROGRAM a \\\\b"': ["a", r"\b"],
    r'"PROGRAM a\tb\nc"': ["a", "b", "c"],
    r'"PROGRAM a\\tb"': ["a\tb"],
    r""""PROGRAM -c 'printf \"%s\\\\n\" a'" """: ["-c", r'printf "%s\n" a'],
    r'"PROGRAM \x41\101.\x4"': ["AA.\x04"],
    r'"PROGRAM \x41b \x"': ["\x1b", "x"],
    r'"PROGRAM \a\b\E\cA."': ["\a\b\x1b\x01."],
    r'"PROGRAM \xc3\xa9 é"': ["é", "é"],
    r'"PROGRAM #a !b" # a comment': ["#a", "!b"],
    r'"PROGRAM $HOME ~ * a;b"': ["$HOME", "~", "*", "a;b"],
}
