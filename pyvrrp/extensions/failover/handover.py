"""`pyvrrp failover` with the probes of the new master. If that one serves no client, the VIPs return."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from pyvrrp.extensions.failover import command as failover
from pyvrrp.extensions.failover.gateway_probe import GatewayProbe
from pyvrrp.extensions.failover.port_probe import PortProbe
from pyvrrp.observe.codec import to_json
from pyvrrp.runtime.helper_process import shielded
from pyvrrp.supervision.command_names import members_of

if TYPE_CHECKING:
    from pyvrrp.extensions.running_daemon import Daemon
    from pyvrrp.observe.codec import JSON


async def run(daemon: Daemon, arguments: Mapping[str, JSON]) -> JSON:
    """The result has the key ``failure`` if the new master has failed a probe."""
    running, name, is_forced = daemon.running, str(arguments.get("name")), arguments.get("force") is True
    names = members_of(running.config, name)
    instances = [instance for instance in running.config.vrrp_instances if instance.name in names]
    ports = await PortProbe.prepare(daemon, name, instances)
    gateway = None if is_forced else await GatewayProbe.prepare(daemon, name, instances, ports.survey)

    async def hand_over() -> JSON:
        result = await failover.run(running, arguments)
        if result["outcome"] != failover.Outcome.TAKEN_OVER.value:
            return result
        await ports.ask()
        failure = None if gateway is None else await gateway.run()
        if failure is None and not is_forced:
            failure = await ports.run()
        if failure is not None:
            outcome = failover.Outcome.RETURNED if failure.is_back else failover.Outcome.TAKEN_OVER
            return {"outcome": outcome.value, "master": result["master"], "failure": failure.text}
        if ports.survey is not None:
            result["answers"] = [to_json(row) for row in ports.survey.rows()]
        return result

    if is_forced:
        return await hand_over()
    answer: JSON = await shielded(daemon.services.run_later(hand_over()))  # Ctrl-C must not leave the clients cut off
    return answer
