"""Compare JSON documents."""

from __future__ import annotations


def contains(whole, part):
    """Whether a document contains all members of another one."""
    if isinstance(part, dict):
        return isinstance(whole, dict) and all(name in whole and contains(whole[name], part[name]) for name in part)
    if isinstance(part, list):
        return len(whole) == len(part) and all(map(contains, whole, part))
    return whole == part
