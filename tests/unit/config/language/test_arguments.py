from __future__ import annotations

from ipaddress import IPv4Address, IPv6Address

import pytest

from pyvrrp.config.language.arguments import BARE, parse_address, parse_integer, parse_seconds, reader_for
from pyvrrp.config.language.commands import decode, parse_command, split_command
from pyvrrp.errors import ProblemClass
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.scripts import Command
from tests.unit.config.helpers.command_spellings import SPELLINGS
from tests.unit.config.helpers.files import loaded

NUMBER = ProblemClass.INVALID_NUMBER
GENERAL = ProblemClass.GENERAL


def read(argument: str, *words: str, optional: bool = False) -> tuple[object, list[ProblemClass]]:
    reader = reader_for(argument.removeprefix("strict "), optional=optional, strict=argument.startswith("strict "))
    assert reader is not None
    kinds: list[ProblemClass] = []
    return reader(["keyword", *words], lambda message, word, kind: kinds.append(kind)), kinds


@pytest.mark.parametrize(
    ("argument", "word", "value"),
    [
        ("uint 1..255", "255", 255),
        ("uint 1..255", "+100", 100),
        ("newsecs 0.001..4294", "2", 2_000_000),
        ("newsecs 0.001..4294", " +2", 2_000_000),
        ("uint 1..255", " 100", 100),
        ("uint 0..", "4294967295", 4294967295),
        ("int -20..19", "-20", -20),
        ("secs 0.01..255", "1", 1_000_000),
        ("secs 0.01..255", ".5", 500_000),
        ("secs 0.01..255", "1.", 1_000_000),
        ("secs 0.000001..", "0.000001", 1),
        ("ms 1..4294967", "10", 10_000),
        ("ms 1..4294967", "1.5", 1_500),
        ("flag", "whatever", True),
        ("bool", "yes", True),
        ("bool", "off", False),
        ("bool all", "all", True),
        ("bool_any", "off", True),
        ("word", "x", "x"),
        ("enum PASS,AH", "AH", "AH"),
        ("ip", "10.0.0.1", IPv4Address("10.0.0.1")),
        ("ip", "fe80::1", IPv6Address("fe80::1")),
        ("ip4", "224.0.0.18", IPv4Address("224.0.0.18")),
        ("ifname", "a23456789012345", "a23456789012345"),
        ("weight -253..253", "-5", -5),
        ("endpoint", "127.0.0.1:9165", Endpoint(IPv4Address("127.0.0.1"), 9165)),
        ("endpoint", "[::1]:9165", Endpoint(IPv6Address("::1"), 9165)),
        ("endpoint", ":9165", Endpoint(IPv6Address("::"), 9165)),
    ],
)
def test_valid_arguments(argument: str, word: str, value: object) -> None:
    assert read(argument, word) == (value, [])


@pytest.mark.parametrize(
    ("argument", "word", "kind"),
    [
        ("uint 1..255", "0", NUMBER),
        ("newsecs 0.001..4294", "0", NUMBER),
        ("newsecs 0.001..4294", "0.0001", NUMBER),
        ("newsecs 0.001..4294", "x", NUMBER),
        ("uint 1..255", "256", NUMBER),
        ("uint 1..255", "-5", NUMBER),
        ("strict uint 1..255", "0x64", NUMBER),
        ("strict uint 1..255", "100x", NUMBER),
        ("uint 1..255", "٣", NUMBER),
        ("uint 1..255", "9" * 5000, NUMBER),
        ("secs 0.01..255", "0.005", NUMBER),
        ("secs 0.01..255", "1x", NUMBER),
        ("secs 0.01..255", ".", NUMBER),
        ("secs 0.01..255", "1" * 30, NUMBER),
        ("bool", "ON", GENERAL),
        ("bool_any", "foo", GENERAL),
        ("enum PASS,AH", "pass", GENERAL),
        ("ip", "10.0.9", GENERAL),
        ("ip", "010.0.0.1", GENERAL),
        ("ip", "fe80::1%eth0", GENERAL),
        ("ip4", "fe80::1", GENERAL),
        ("ifname", "a234567890123456", GENERAL),
        ("endpoint", "127.0.0.1", GENERAL),
        ("endpoint", "::1:9165", GENERAL),
        ("endpoint", "[127.0.0.1]:9165", GENERAL),
        ("endpoint", "localhost:9165", GENERAL),
        ("endpoint", "127.0.0.1:0", GENERAL),
        ("endpoint", "127.0.0.1:65536", GENERAL),
    ],
)
def test_wrong_arguments(argument: str, word: str, kind: ProblemClass) -> None:
    assert read(argument, word) == (None, [kind])


@pytest.mark.parametrize(
    ("argument", "word", "address"),
    [
        ("ip", "10.0.0.1/24", IPv4Address("10.0.0.1")),
        ("ip", "fe80::1/64", IPv6Address("fe80::1")),
        ("ip", "10.0.0.1-5", IPv4Address("10.0.0.1")),
        ("ip4", "224.0.0.18/4", IPv4Address("224.0.0.18")),
    ],
)
def test_text_after_the_address_of_a_host_changes_nothing(argument: str, word: str, address: object) -> None:
    assert read(argument, word) == (address, [ProblemClass.OK])


def test_text_after_a_number_is_reported_and_the_number_is_used() -> None:
    assert read("uint 2..3", "3;") == (3, [NUMBER])
    assert read("uint 2..3", "4;") == (None, [NUMBER])
    assert read("weight -253..253", "-20;") == (-20, [NUMBER])
    assert read("newsecs 0.001..4294", "3s") == (3_000_000, [NUMBER])
    assert read("newsecs 0.001..4294", "0.5") == (500_000, [NUMBER])


def test_too_many_decimal_places_are_rounded_and_reported() -> None:
    assert read("secs 0.01..255", "1.0000006") == (1_000_001, [NUMBER])


def test_an_optional_argument_can_be_missing() -> None:
    assert read("word", optional=True) == (BARE, [])
    assert read("uint 1..2678400", optional=True) == (BARE, [])
    assert read("enum VS", optional=True) == (BARE, [])
    assert read("bool") == (True, [])


def test_the_only_option_of_weight_is_reverse() -> None:
    assert read("weight -253..253", "5", "reverse") == (5, [])
    assert read("weight -253..253", "5", "backwards") == (5, [GENERAL])


def test_numbers_are_exact() -> None:
    assert parse_seconds("3.609375", 0, 10**9) == 3_609_375
    assert parse_seconds("-1", -(10**9), 0) == -1_000_000
    assert parse_integer("00012", 0, 100) == 12
    assert parse_address("256.1.1.1") is None


def test_a_list_with_a_wrong_number_is_ignored() -> None:
    assert read("numbers 0..4095", "0", "12") == ((0, 12), [])
    assert read("numbers 0..4095", "0", "x", "9999") == (None, 2 * [ProblemClass.INVALID_NUMBER])


# ---- Commands.


@pytest.mark.parametrize("spelling", SPELLINGS)
def test_commands_have_the_same_arguments_as_in_keepalived(spelling: str) -> None:
    (use,) = loaded(f"global_defs {{\nstartup_script {spelling.replace('PROGRAM', '/x')}\n}}\n").scripts
    assert use.command.words == ("/x", *SPELLINGS[spelling])


@pytest.mark.parametrize(
    ("line", "command"),
    [
        ("notify /x", Command(("/x",))),
        ('notify "/x a b" root staff', Command(("/x", "a", "b"), "root", "staff")),
        ("notify '/x \"a b\" c' root", Command(("/x", "a b", "c"), "root")),
        ('notify ""', None),
        ("notify", None),
    ],
)
def test_a_line_has_a_command_a_user_and_a_group(line: str, command: Command | None) -> None:
    assert parse_command(line) == command


@pytest.mark.parametrize("line", ["notify '/x", 'notify "/x \'y"', r'notify "/x \\"', r'notify "/x \0"'])
def test_invalid_commands(line: str) -> None:
    assert isinstance(parse_command(line), str)


def test_adjacent_pieces_are_one_word() -> None:
    assert split_command("""ab"c d"'e f' g\\ h""") == ["abc de f", "g h"]


@pytest.mark.parametrize(
    ("text", "decoded"), [(r"\a\E\cA", "\a\x1b\x01"), (r"\q\\", "q\\"), (r"\x4\x414", "\x04\x14"), ("\\", "\\")]
)
def test_escapes(text: str, decoded: str) -> None:
    assert decode(text) == decoded


def test_the_bits_of_umask_can_have_spaces_between_them() -> None:
    assert read("umask", "IWGRP", "|", "IRWXO") == ("IWGRP|IRWXO", [])
