"""Configurations with many similar real servers."""

from __future__ import annotations

SERVERS = {
    "plain": "weight 2\nTCP_CHECK {\nconnect_timeout 3\n}\n",
    "own port": "HTTP_GET {\nconnect_port 8080\nurl {\npath /\nstatus_code 200\n}\n}\n",
    "port of the first server": "TCP_CHECK {\nconnect_port 80\n}\n",
    "address of the first server": "TCP_CHECK {\nconnect_ip 10.0.0.1\n}\n",
    "own method": "lvs_method DR\n",
    "own source": "TCP_CHECK {\nbindto 192.0.2.1\n}\n",
    "problem in the parser": "weight x\n",
    "problem after the parser": "lthreshold 3\nuthreshold 2\n",
    "comment": "TCP_CHECK { # } \n}\n",
    "command": "MISC_CHECK {\nmisc_path /bin/true\n}\n",
    "unknown block": "STRANGE {\nweight 1\n}\n",
    "file": "FILE_CHECK {\ntrack_file f\n}\n",
}
ADDRESSES = (
    "10.0.0.1 80",
    "10.0.0.2 80",
    "10.0.0.2 80",
    "10.0.0.3 0",
    "10.0.0.3 81",
    "fe80::1 80",
    "224.0.0.1 80",
    "x 80",
    "10.0.0.4",
)


def text(inside: str) -> str:
    """Two virtual servers, with a real server for each address."""
    blocks = "".join(f"real_server {address} {{\n{inside}}}\n" for address in ADDRESSES)
    heads = ("10.1.0.1 80 {\nprotocol TCP\nlb_kind NAT\n", "10.1.0.2 80 {\nprotocol TCP\nlb_kind DR\ndelay_loop 5\n")
    return "track_file f {\nfile /f\n}\n" + "".join(f"virtual_server {head}lb_algo rr\n{blocks}}}\n" for head in heads)
