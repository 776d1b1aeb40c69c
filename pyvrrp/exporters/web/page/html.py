"""Makes HTML in which all text is escaped."""

from __future__ import annotations

from html import escape

from pyvrrp.terminal import printable


class Html(str):
    """Text that is already HTML, and therefore not escaped."""

    __slots__ = ()


def tag(name: str, *content: str, **attributes: str) -> Html:
    """An element. Text in `content` and `attributes` is escaped, `Html` in `content` stays as it is.

    ``class_`` stands for the attribute class, ``data_x`` for data-x.
    """
    words = "".join(
        f' {key.rstrip("_").replace("_", "-")}="{escape(printable(value))}"' for key, value in attributes.items()
    )
    return Html(f"<{name}{words}>{join(*content)}</{name}>")


def join(*content: str) -> Html:
    return Html("".join(part if isinstance(part, Html) else escape(printable(part)) for part in content))
