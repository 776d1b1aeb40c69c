"""A program that answers as systemd does about the states of units: python systemd_units.py FILE

FILE has a line `UNIT STATE` for each unit. It is read again after SIGHUP. StartUnit and StopUnit change it, and are
written to FILE.calls. A unit that is called broken never starts. Each question loads a stopped unit, which changes
others.
"""

import asyncio
import signal
import sys
from pathlib import Path

from dbus_fast import BusType, Message, MessageType, Variant
from dbus_fast.aio import MessageBus

SYSTEMD = "org.freedesktop.systemd1"
ROOT = "/org/freedesktop/systemd1"


def states(file):
    return dict(line.split() for line in Path(file).read_text().splitlines())


def path_of(unit):
    return f"{ROOT}/unit/{unit.replace('.', '_2e')}"


def state_after_start(unit):
    return "failed" if unit.startswith("broken") else "active"


def job_of(unit, state, next_state):
    """A start that is going to fail has a start job, too."""
    if state == next_state:
        return ""
    return "start" if next_state == state_after_start(unit) else "stop"


async def main(file):
    bus = await MessageBus(bus_type=BusType.SYSTEM).connect()
    known = states(file)

    def handle(message):
        if message.message_type is not MessageType.METHOD_CALL:
            return None
        if message.member == "Subscribe":
            return Message.new_method_return(message)
        if message.member == "LoadUnit":
            return Message.new_method_return(message, "o", [path_of(message.body[0])])
        if message.member == "Get" and message.body[1] == "Triggers":
            return Message.new_method_return(message, "v", [Variant("as", [])])
        if message.member == "Get" and message.body[1] == "Type":
            return Message.new_method_return(message, "v", [Variant("s", "simple")])
        if message.member == "Get":
            state = next((state for unit, state in known.items() if path_of(unit) == message.path), "inactive")
            return Message.new_method_return(message, "v", [Variant("s", state)])
        if message.member == "ListUnitsByNames":
            (unit,) = message.body[0]
            state, wanted = (some.get(unit, "inactive") for some in (known, states(file)))
            job = job_of(unit, state, wanted)
            with Path(f"{file}.questions").open("a") as questions:
                questions.write(f"{unit}\n")
            asyncio.get_running_loop().call_soon(report, "other.slice", "active")
            found = [unit, "", "loaded", state, "", "", path_of(unit), int(job != ""), job, f"{ROOT}/job/1"]
            return Message.new_method_return(message, "a(ssssssouso)", [[found]])
        if message.member in ("StartUnit", "StopUnit", "ResetFailedUnit"):
            unit = message.body[0]
            with Path(f"{file}.calls").open("a") as calls:
                calls.write(f"{message.member} {unit}\n")
            before = states(file).get(unit, "inactive")
            after = {
                "StartUnit": state_after_start(unit),
                "StopUnit": "inactive",
                "ResetFailedUnit": "inactive" if before == "failed" else before,
            }
            states_now = states(file) | {unit: after[message.member]}
            new = Path(f"{file}.new")  # a test may read the file at this moment
            new.write_text("".join(f"{name} {state}\n" for name, state in states_now.items()))
            new.replace(file)
            asyncio.get_running_loop().call_later(0.05, changed)
            return Message.new_method_return(message, "o", [f"{ROOT}/job/1"])
        return None

    def changed():
        for unit, state in states(file).items():
            if known.get(unit) != state:
                known[unit] = state
                report(unit, state)

    def report(unit, state):
        body = [f"{SYSTEMD}.Unit", {"ActiveState": Variant("s", state)}, []]
        properties = "org.freedesktop.DBus.Properties"
        bus.send(Message.new_signal(path_of(unit), properties, "PropertiesChanged", "sa{sv}as", body))

    bus.add_message_handler(handle)
    asyncio.get_running_loop().add_signal_handler(signal.SIGHUP, changed)
    await bus.request_name(SYSTEMD)  # last: tests send the signal as soon as they see the name
    await bus.wait_for_disconnect()


if __name__ == "__main__":
    asyncio.run(main(sys.argv[1]))
