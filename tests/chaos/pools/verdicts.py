"""Compares doctor with the clients of a setup.

1. If clients are served by both directors, doctor reports no problem on any machine.
2. If not, doctor on the faulty machine reports a problem, or says what it could not test. A notice about the missing
   step counts as the latter.
3. After the printed commands, clients are served, and the problem is no longer reported.
4. A stranger whom the rules exclude stays locked out, even after the commands of notices.

The backup is examined before it has ever served a client. The master examines real servers with NAT.
"""

from __future__ import annotations

import re
import traceback
from collections.abc import Iterable

from tests.chaos.pools.results import Verdict
from tests.chaos.pools.setups import DIRECTORS, MASTER, ROUTER, SERVER, Setup
from tests.chaos.pools.site import Finding, PoolNetwork, StalledError, running

_ATTEMPTS = 3
_SUBJECTS = {
    "source-nat": "source NAT|return path",
    "gateway": "gateway|return path",
    "default-route": "default route",
    "conntrack": "conntrack",
    "mark": r"\bmark\b",
    "open-port": "firewall (drops|accepts)",
    "open-forward": "firewall (drops|accepts)",
}
"""For the steps that doctor cannot always test, what it must mention instead. Any other remark is no excuse."""
_NO_REPAIRS = ("${EDITOR", "pyvrrp doctor", "pyvrrp show", "ss ", "ping ")
"""Commands that only inspect, or that need a person."""


def judge(setup: Setup) -> tuple[Verdict, list[str]]:
    """Return the verdict, and what happened."""
    for _ in range(_ATTEMPTS):
        transcript: list[str] = []
        try:
            with running(setup) as site:
                verdict = _Trial(site, transcript).run()
                assert "Traceback" not in site.logs(), site.logs()
                if setup.excludes_stranger:
                    return Verdict.OPENED if site.has_admitted_stranger else verdict, transcript
                assert site.has_admitted_stranger or verdict is not Verdict.SERVED, "the stranger has sent nothing"
                return verdict, transcript
        except StalledError:
            continue
        except Exception:
            return Verdict.ERROR, [*transcript, *traceback.format_exc().splitlines()]
    return Verdict.ERROR, [f"the VIPs moved by themselves in {_ATTEMPTS} attempts"]


def _problems(findings: Iterable[Finding]) -> list[Finding]:
    return [finding for finding in findings if finding["severity"] == "problem"]


def _mentions(finding: Finding, step: str) -> bool:
    if finding.get("check") == "track-gateway":  # each NAT setup gets this notice, whatever its servers' gateway is
        return False
    return step in _SUBJECTS and bool(re.search(_SUBJECTS[step], "{message} {effect} {command}".format(**finding)))


class _Trial:
    def __init__(self, site: PoolNetwork, transcript: list[str]) -> None:
        self._site = site
        self._setup = site.setup
        self._transcript = transcript

    def run(self) -> Verdict:
        faulty, _, step = self._setup.without.rpartition(":")
        machines = DIRECTORS if self._setup.is_nat else (*DIRECTORS, SERVER)
        examiner = faulty if faulty in machines else MASTER
        failed = self._clients()
        findings = self._doctor(examiner)
        if faulty:
            self._site.fail_over()
            failed += self._clients()
        if not failed:
            if faulty:
                self._site.fail_over()
            reports = {name: findings if name == examiner else self._doctor(name) for name in machines}
            if any(map(_problems, reports.values())):
                return Verdict.FALSE_ALARM
            if self._run_commands(MASTER, self._firewall_notices(reports[MASTER])):
                assert not self._clients(), "the command of a notice has harmed the clients"
            if not faulty:  # this order saves a failover
                self._site.fail_over()
                assert not self._clients(), "the backup does not serve clients, although no step was left out"
            return Verdict.SERVED
        assert faulty, "clients are not served, although no step was left out"
        if problems := _problems(findings):
            self._run_commands(examiner, [*self._firewall_notices(findings), *problems])
            return self._after_repair(examiner, Verdict.REPAIRED)
        untested = [finding for finding in findings if _mentions(finding, step)]
        if not untested:
            return Verdict.MISSED
        if self._run_commands(examiner, untested):
            return self._after_repair(examiner, Verdict.UNTESTED)
        return Verdict.UNTESTED

    def _firewall_notices(self, findings: Iterable[Finding]) -> list[Finding]:
        """Return the notices whose commands could admit an excluded stranger."""
        checks = ("firewall", "ipvs-conntrack") if self._setup.excludes_stranger else ()
        return [finding for finding in findings if finding["severity"] == "notice" and finding["check"] in checks]

    def _after_repair(self, examiner: str, success: Verdict) -> Verdict:
        failed = self._clients()
        self._site.fail_over()
        failed += self._clients()
        problems = _problems(self._doctor(examiner))
        if failed:
            return Verdict.NOT_REPAIRED
        return Verdict.FALSE_ALARM if problems else success

    def _clients(self) -> int:
        failed = self._site.failed_clients()
        self._transcript.append(f"through the {self._site.active}, {failed} of {len(self._setup.clients)} clients fail")
        return failed

    def _doctor(self, name: str) -> list[Finding]:
        findings = self._site.doctor(name)
        self._transcript.append(f"doctor on the {name}:")
        self._transcript += ("  {severity} [{check}] {message}: {effect}".format(**finding) for finding in findings)
        return findings

    def _run_commands(self, examiner: str, findings: Iterable[Finding]) -> bool:
        """Run each command on the machines that its finding names. Returns whether there was any."""
        setup = self._setup
        values = {"VIP": setup.vips[0], "PORT": str(setup.port), "PROTOCOL": setup.protocol}
        values["GATEWAY"] = setup.address(setup.networks(examiner)["eth0"], ROUTER)
        commands = []
        for finding in findings:
            if finding["command"] and not finding["command"].startswith(_NO_REPAIRS):
                command = re.sub(r"\b[A-Z]+\b", lambda word: values.get(word[0], word[0]), finding["command"])
                servers = [name for name, address in setup.servers.items() if address in (finding["machine"] or "")]
                commands += ((name, command) for name in (servers if finding["machine"] else [examiner]))
        for name, command in dict.fromkeys(commands):
            self._transcript.append(f"{name}# {command}")
            done = self._site.shell(name, command)
            assert done.returncode == 0, done.stderr
        return bool(commands)
