"""Hypothesis strategies for configurations."""

from __future__ import annotations

from hypothesis import strategies as st

from pyvrrp.config.language.schema import schema

WORDS = sorted({word for table in schema().values() for word in table})
ARGUMENTS = [
    *("", "{", "}", "V", "W", "eth0", "0", "1", "-1", "255", "99999999999", "0.5", "on", "off", "MASTER", "PASS", '"'),
    *(
        "10.0.0.1",
        "10.0.0.1/24",
        "fe80::1",
        "fwmark",
        "group",
        "dev",
        "weight",
        "reverse",
        "$A",
        "${A}",
        "${_RANDOM 1 2}",
    ),
    *(
        "~SEQ(A,3)",
        "@host",
        "$A=",
        "\\",
        "#",
        "!",
        "include",
        "*",
        "\u00a0",
        "路",
        "\0",
        "\r",
        "\udcff".encode("utf-8", "surrogatepass").decode("latin-1"),
    ),
]
LINES = st.lists(st.lists(st.sampled_from(WORDS + ARGUMENTS * 8), max_size=5).map(" ".join), max_size=30)
