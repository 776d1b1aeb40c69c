"""How a shell script is split into pipelines and commands."""

from __future__ import annotations

import pytest

from pyvrrp.config.shell_commands import all_pipelines, pipelines


@pytest.mark.parametrize(
    ("script", "expected"),
    [
        ("/bin/a x|b 'y|z' >/dev/null 2>&1 || c && d &", "a,x|b,y|z; c; d"),
        ("if ! a; then\n  b |& c\nfi", "a; b|c"),
        ("a |\n  b \\\n  x", "a|b,x"),
        ("# don't; stop\na x  # it's | so\nb", "a,x; b"),
        ('a "say \\"x;y\\"" b\\|c', 'a,say "x;y",b|c'),
        ("P=/usr/bin; N=$(a | b); M=`c`", "P=/usr/bin; N=$; a|b; M=; c"),
    ],
)
def test_all_pipelines(script: str, expected: str) -> None:
    assert "; ".join("|".join(map(",".join, pipeline)) for pipeline in all_pipelines(script)) == expected


@pytest.mark.parametrize("script", ["a 'x\ny'", '"x'])
def test_a_quote_over_several_lines_is_not_understood(script: str) -> None:
    with pytest.raises(ValueError, match="quote"):
        list(all_pipelines(script))


def test_a_program_is_found_behind_another_one() -> None:
    script = "sudo ps ax | grep x; sh -c 'ps -C y'; ups z"
    assert list(pipelines(script, "ps")) == [[["ps", "ax"], ["grep", "x"]], [["ps", "-C", "y"]]]
