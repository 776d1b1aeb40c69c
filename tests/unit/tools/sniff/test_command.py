from __future__ import annotations

import bz2
import gzip
import json
import lzma
import struct
from collections.abc import Callable
from pathlib import Path

import pytest

from pyvrrp.tools.sniff.command import dissected, sniff
from tests.golden.helpers.pcap import CAPTURES, frames
from tests.unit.tools.sniff.helpers.capture_files import pcap
from tests.unit.wire.helpers.samples import carp

CAPTURE = str(CAPTURES / "auth-mismatch.pcap")


@pytest.fixture
def config(tmp_path: Path) -> str:
    path = tmp_path / "k.conf"
    path.write_text(
        "vrrp_instance VI_1 {\ninterface eth0\nvirtual_router_id 89\nauthentication {\nauth_type PASS\n"
        "auth_pass right\n}\nvirtual_ipaddress {\n192.0.2.100/24\n}\n}\n"
    )
    return str(path)


def test_packets_of_a_capture_and_summary(capsys: pytest.CaptureFixture[str]) -> None:
    assert sniff(None, file=CAPTURE) == 0
    out = capsys.readouterr().out
    assert out.count(" v2     89 ") == 11
    assert "Free virtual router ids here: 1-88, 90-255" in out
    assert "refused" not in out


def test_reason_why_a_configuration_refuses_a_packet(config: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert sniff(None, file=CAPTURE, config=config) == 1
    out = capsys.readouterr().out
    assert out.count("refused by VI_1: password differs") == 4
    assert "wrong" not in out


def test_a_key_from_a_file(tmp_path: Path) -> None:
    key, path = tmp_path / "key", tmp_path / "k.conf"
    path.write_text(
        "vrrp_instance V {\ninterface eth0\nvirtual_router_id 72\nversion 3\nauth_hmac {\n"
        f"key 1 file:{key}\nactive_key 1\n}}\nvirtual_ipaddress {{\n192.0.2.100/24\n}}\n}}\n"
    )
    for value, status in ((bytes(range(32)), 0), (bytes(32), 1)):
        key.write_text(f"hex:{value.hex()}")
        key.chmod(0o600)
        assert sniff(None, file=str(CAPTURES / "hmac-v3-ipv4.pcap"), config=str(path)) == status


def test_json(config: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert sniff(None, file=CAPTURE, config=config, json_output=True, count=3) == 1
    entries = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    assert len(entries) == 4
    assert entries[0]["virtual_router_id"] == 89
    assert entries[1]["refused"].startswith("password differs")
    assert entries[-1]["routers"][0]["senders"] == {"192.0.2.1": 2, "192.0.2.2": 1}


def test_files_that_cannot_be_read(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert sniff(None, file=str(tmp_path / "x")) == 2
    (tmp_path / "y").write_text("no capture")
    assert sniff(None, file=str(tmp_path / "y")) == 2
    assert sniff(None, file=CAPTURE, config=str(tmp_path / "z")) == 2
    err = capsys.readouterr().err
    assert "No such file" in err
    assert "neither pcap nor pcapng" in err
    assert "there is no such file" in err


def test_a_file_in_place_of_an_interface(capsys: pytest.CaptureFixture[str]) -> None:
    assert sniff(str(CAPTURE)) == 2
    assert f"write pyvrrp sniff --read {CAPTURE}" in capsys.readouterr().err


def test_a_configuration_that_cannot_be_used(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert sniff(None, file=CAPTURE, config=str(tmp_path)) == 2
    reported = capsys.readouterr()
    assert reported.out == ""
    assert f"see pyvrrp check {tmp_path}" in reported.err


def test_a_device_that_does_not_exist(capsys: pytest.CaptureFixture[str]) -> None:
    assert sniff("nodev0") == 2
    reported = capsys.readouterr()
    assert reported.out == ""
    assert reported.err.startswith("pyvrrp sniff: cannot listen on nodev0: No such device (there are lo")


def test_scapy_shows_all_fields(capsys: pytest.CaptureFixture[str]) -> None:
    assert sniff(None, file=CAPTURE, count=1, dissect=True) == 0
    assert "###[ VRRP" in capsys.readouterr().out
    assert "vrid" in dissected(next(iter(frames("v2-noauth"))))


def test_scapy_does_not_show_the_password() -> None:
    frame = next(iter(frames("v2-pass")))
    password = 46
    for data in (frame, frame[:-3], frame[:37] + b"\xff" + frame[38:]):  # whole, cut, with a wrong number of addresses
        other = data[:password] + b"x" * len(data[password:])
        assert dissected(data) == dissected(other)


def test_a_packet_that_the_capture_cuts(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """Nothing is invented: neither the addresses nor, with scapy, the fields before the password."""
    frame, header = next(iter(frames("v2-pass"))), 34
    for length, said in ((0, "only the IP header"), (1, "only 1 byte of"), (8, ": ..."), (12, "192.0.2.100 ...")):
        data = frame[: header + length]
        records = struct.pack("<4I", 1, 0, len(data), len(frame)) + data
        path = tmp_path / "cut.pcap"
        path.write_bytes(struct.pack("<IHHiIII", 0xA1B2C3D4, 2, 4, 0, 0, 65535, 1) + records)
        assert sniff(None, file=str(path)) == 0
        assert said in " ".join(capsys.readouterr().out.split())
        assert "0.0.0.0" not in dissected(data)


@pytest.mark.parametrize("compress", [gzip.compress, bz2.compress, lzma.compress])
def test_compressed_captures(
    compress: Callable[[bytes], bytes], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    whole = compress(Path(CAPTURE).read_bytes())
    for data in (whole, whole[:-9]):  # the second one is incomplete
        path = tmp_path / "capture"
        path.write_bytes(data)
        assert sniff(None, file=str(path)) == 0
        assert " v2     89 " in capsys.readouterr().out


@pytest.mark.parametrize(("start", "program"), [(b"\x28\xb5\x2f\xfd", "zstd"), (b"PK\3\4", "zip")])
def test_another_compression_is_named(
    start: bytes, program: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "x").write_bytes(start + b"0000")
    assert sniff(None, file=str(tmp_path / "x")) == 2
    assert f"it is compressed ({program}): decompress it first" in capsys.readouterr().err


def test_carp_is_no_master(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = tmp_path / "carp.pcap"
    path.write_bytes(pcap(data=carp(2)))
    assert sniff(None, file=str(path)) == 0
    out = capsys.readouterr().out
    assert "CARP, VHID 2, from 192.0.2.9: another protocol, not a second master." in out
    assert "No VRRP packets were found." in out
