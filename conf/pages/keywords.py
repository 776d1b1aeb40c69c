"""Writes the keyword reference from the texts of `pyvrrp explain`. `conf/make.py` calls it.

`common_page` is docs/configuration.md with the most common keywords, `document` the complete reference.
"""

from __future__ import annotations

import re
from collections.abc import Container, Iterator
from functools import cache

from pyvrrp.config.language.schema import ROOT, Keyword
from pyvrrp.tools.explain import LANGUAGE, Block, argument, block_names, opened, remarks, usage, without

COMMON = {
    "vrrp_instance": "interface virtual_router_id priority virtual_ipaddress advert_int version nopreempt preempt_delay"
    " auth_hmac authentication unicast_peer track_script track_interface notify_master notify keep_connections",
    "vrrp_sync_group": "",
    "vrrp_script": "script interval timeout weight fall rise",
    "virtual_server": "protocol lb_algo lb_kind delay_loop retry persistence_timeout quorum sorry_server",
    "virtual_server/real_server/HTTP_GET": "",
    "global_defs": "enable_script_security script_user",
}
"""The keywords that most configurations have, by their block. A block without keywords has only its example."""
COMMON_INTRODUCTION = """\
# Configuration

`pyvrrp init` writes a first `keepalived.conf`, and `pyvrrp check` [finds mistakes](check.md) in it. This page has the
most common keywords, and [Examples](examples.md) shows how they work together. pyvrrp accepts
[all keywords](#the-complete-reference) of keepalived up to version 2.4.3. A few, such as `regex_stack`, have no effect,
and `pyvrrp explain` says so.

`#` and `!` begin a comment. A value with spaces needs double quotes. `[WORD]` is optional, and `A|B` means A or B.
"""
RECIPES = """\
## IPv6, virtual MAC address and VRF

An IPv6 instance uses version 3. Its first VIP should be link-local. For dual stack, put an IPv4 and an IPv6
instance into one sync group:

```conf
vrrp_instance WEB6 {
    interface eth0
    virtual_router_id 60
    use_vmac
    virtual_ipaddress {
        fe80::60/64
        2001:db8::10/64
    }
}
```

`use_vmac` is optional, and works with IPv4 too. It puts the VIPs on a macvlan device, here `vrrp.60`, whose MAC address
moves with them, so clients need no gratuitous ARP. Switches and hypervisors must allow that MAC address. Packets
for the VIPs arrive on the new device, which matters for firewall rules. If instances have the same id, later ones get
`vrrp6.60`, `vrrp1.60` and so on, and keep that name at a reload. `use_vmac NAME` makes it independent of their order.

In a **VRF**, name a member of the VRF as `interface`; a VMAC device follows it. A unicast instance can have
`vrf NAME` instead of `interface`. Routes take `vrf NAME` too.
"""
COMPLETE = """\
## The complete reference

| | |
|---|---|
| `pyvrrp explain KEYWORD` | explains any keyword. `pyvrrp explain vrrp_instance` lists those of a block by topic |
| `/usr/share/doc/pyvrrp/docs/all-keywords.md` | all keywords on one page |
| `/usr/share/doc/pyvrrp/docs/json.md` | all keys of [`pyvrrp show --json`](show.md#json) |
| `/usr/share/doc/pyvrrp/docs/doctor-checks.md` | all checks of `pyvrrp doctor`, and what a finding means |

The Debian package and the RPM have these three pages. Otherwise, write them to a directory, in a checkout:

```sh
/opt/pyvrrp/bin/python conf/make.py --reference /tmp
```
"""
INTRODUCTION = """\
# All keywords

All keywords of `keepalived.conf`, block by block, the most important blocks first. `pyvrrp explain KEYWORD` has the
same texts.

"""
NOTATION = """\
- `[WORD]` can be left out, `A|B` means A or B, `WORD...` can be repeated. Words in capitals stand for your own value.
- Below a keyword are the values that it takes. Numbers are decimal; seconds can have up to six decimal places.
- `on` can also be written as `yes` or `true`, `off` as `no` or `false`. `on` can be left out.
- If a keyword is repeated in its block, the last one counts; of commands and of a few other keywords the first one.
- `#` and `!` begin a comment. A value with blanks in it needs double quotes.
"""
MISSING = (
    "- If a necessary value is missing, the daemon does not start. [Some keywords](#missing-values) are ignored then."
)
WORD = r"(?<![\w./])/?(?:\w+[./])*(?:[a-zA-Z]+\d?(?:_\w+)+|nopreempt)\b"
"""What in a text can only be a keyword, a path or a kernel setting."""
GENERAL = ("on or off", "if it is repeated")
"""How facts begin that the introduction tells for all keywords."""
TITLES = {ROOT: "Outside of blocks", LANGUAGE: "Includes, parameters and conditions"}
PURPOSES = {
    ROOT: "These keywords are at the top level of the file, outside of the blocks.",
    LANGUAGE: "The daemon replaces these words before it reads the keywords, so they can be used in any line.",
}


def title(block: Block) -> str:
    """The heading of a block: its name, with the block around it."""
    return TITLES.get(block.path) or "/".join(block_names()[block][0].split("/")[-2:])


def anchor(block: Block) -> str:
    """What a link to the section of a block ends in."""
    return re.sub(r"[^\w -]", "", title(block).lower()).replace(" ", "-")


def link(block: Block, *, short: bool = False) -> str:
    """A link to the section of a block; `short`: without the block around it."""
    heading = title(block)
    return f"[{heading.rpartition('/')[2] if short else heading}](#{anchor(block)})"


def has_section(block: Block | None) -> bool:
    """Blocks whose lines are all of one kind are explained where their keyword is."""
    return block is not None and block.line is None


def code(text: str) -> str:
    """Keywords in a text, marked as such."""
    parts = re.split(r"(`[^`]*`)", text)
    return "".join(part if part[:1] == "`" else re.sub(WORD, r"`\g<0>`", part) for part in parts)


def cell(text: str) -> str:
    """A text that may stand in a table."""
    return text.replace("|", "\\|")


def notes(row: Keyword, block: Block) -> Iterator[str]:
    """The small print, as sentences."""
    for note in remarks(row, block):
        if not note.startswith(GENERAL):
            yield note[0].upper() + note[1:] + "."


def describe(row: Keyword, block: Block, *, brief: bool) -> Iterator[str]:
    """What stands in the last column, line by line. `brief`: the section of the block that it opens has all of it."""
    yield code(re.split(r"(?<=[a-z]\.) ", row.meaning)[0] if brief else row.meaning)
    inside = opened(row)
    if inside is not None and inside.line is not None:
        yield f"Each line: `{usage(inside.line)}`. {code(inside.line.meaning)}"
    if row.help.as_in:
        yield f"Values as for `{row.help.as_in.rpartition('/')[2]}`."
    for choice, effect in () if row.help.as_in else row.help.choices:
        yield f"• `{choice}`: {code(effect)}"
    if small := " ".join(notes(row, block)):
        yield small
    others = [word for word, other in block.rows.items() if other.meaning.endswith(f"another name for {row.word}.")]
    if others:
        yield f"Another name is `{others[0]}`."
    if row.help.example != [row.word] and len(row.help.example) == 1:
        yield f"Example: `{row.help.example[0]}`"


def table(rows: list[Keyword], block: Block, sections: Container[Block | None]) -> Iterator[str]:
    """Keywords with values, default and meaning, and links to the sections of the blocks that they open."""
    yield "| Keyword | Default | Meaning |"
    yield "|---|---|---|"
    for row in rows:
        values = "" if argument(row).startswith(GENERAL) else argument(row)
        first = f"`{usage(row)}`" + (f"<br>{values}" if values else "")
        inside = opened(row)
        brief = False
        if inside is not None and inside in sections:
            first = f"[{first}](#{anchor(inside)})"
            brief = openers()[inside].meaning == row.meaning
        default = "" if row.default == "-" else code(row.default)
        meaning = "<br>".join(describe(row, block, brief=brief))
        yield f"| {cell(first)} | {cell(default)} | {cell(meaning)} |"


def section(
    block: Block, opener: Keyword | None, shown: dict[int, Block], sections: Container[Block | None]
) -> Iterator[str]:
    """A block: purpose, place, example, keywords. `shown`: where keywords that other blocks share are explained."""
    names = block_names()[block]
    yield f"{'##' if '/' not in names[0] else '###'} {title(block)}"
    yield ""
    yield code(opener.meaning) if opener is not None else PURPOSES[block.path]
    same = [name for name in names[1:] if "/" in name]
    if same:
        yield f"The same holds for {', '.join(f'`{name}`' for name in same)}."
    if opener is not None:
        yield from notes(opener, Block(ROOT, data=False))
    yield ""
    if opener is not None and opener.help.example:
        yield from ("```", *opener.help.example, "```", "")
    for topic, all_rows in block.topics.items():
        rows = [row for row in all_rows if not has_section(opened(row)) or block.path != ROOT]
        own = [row for row in rows if id(row) not in shown]
        others = dict.fromkeys(shown[id(row)] for row in rows if id(row) in shown)
        shown.update({id(row): block for row in own})
        if topic and rows:
            yield from (f"**{topic}**", "")
        if others:
            yield from (f"As in {', '.join(map(link, others))}{', and:' if own else '.'}", "")
        if own:
            yield from (*table(own, block, sections), "")


@cache
def openers() -> dict[Block, Keyword]:
    """The keyword by which each block is entered first."""
    found: dict[Block, Keyword] = {}
    for block in block_names():
        for row in block.rows.values():
            if (inside := opened(row)) is not None:
                found.setdefault(inside, row)
    return found


def contents(blocks: list[Block]) -> Iterator[str]:
    """The table of contents: blocks, and behind each those in it."""
    yield "## Contents"
    yield ""
    root = next(block for block in blocks if block.path == ROOT)
    for topic, rows in root.topics.items():
        outer = [inside for row in rows if (inside := opened(row)) in blocks]
        if outer:
            yield f"- {topic}"
        for block in dict.fromkeys(outer):
            name = block_names()[block][0]
            inner = [link(block, short=True) for block in blocks if block_names()[block][0].startswith(f"{name}/")]
            yield f"  - {link(block)}" + (f": {', '.join(inner)}" if inner else "")
    yield from (f"- {link(block)}" for block in blocks if block.path in TITLES)


def document() -> str:
    """The page with all keywords."""
    entered = openers()
    blocks = [block for block in block_names() if has_section(block)]
    blocks.sort(key=lambda block: block.path in TITLES)
    shown: dict[int, Block] = {}
    lines = [INTRODUCTION + NOTATION + MISSING, "", *contents(blocks), ""]
    for block in blocks:
        lines += section(block, entered.get(block), shown, blocks)
    lines += ["## Missing values", "", "The daemon ignores these keywords if nothing follows them:", ""]
    for block in blocks:
        rows = (row for row in block.rows.values() if row.opens is None and shown[id(row)] == block)
        ignored = [f"`{row.word}`" for row in rows if without(row) == "the keyword is ignored"]
        if ignored:
            lines.append(f"- {link(block)}: {', '.join(ignored)}")
    return "\n".join(lines).rstrip() + "\n"


def common_page() -> str:
    """The page with the most common keywords, without their small print."""
    blocks = {names[0]: block for block, names in block_names().items()}
    lines = [COMMON_INTRODUCTION]
    for name, words in COMMON.items():
        block = blocks[name]
        opener = openers()[block]
        lines += [f"## {title(block)}", "", code(opener.meaning), "", "```", *opener.help.example, "```", ""]
        if rows := [block.rows[word] for word in words.split()]:
            lines += ["| Keyword | Default | Meaning |", "|---|---|---|"]
            for row in rows:
                default = "" if row.default == "-" else code(row.default)
                lines.append(f"| `{cell(usage(row))}` | {cell(default)} | {cell(code(row.meaning))} |")
            lines.append("")
    return "\n".join([*lines, RECIPES, COMPLETE])
