from __future__ import annotations

from random import Random

from pyvrrp.core.deadlines import Deadlines
from pyvrrp.time_units import Micros


class Timed:
    def __init__(self, due: Micros | None) -> None:
        self.due = due

    def deadline(self) -> Micros | None:
        return self.due


def test_the_next_deadline_is_the_earliest_one() -> None:
    """Later deadlines need no `update`, earlier ones do."""
    random = Random(1)
    known = [Timed(random.randrange(1000)) for _ in range(20)]
    deadlines: Deadlines[Timed] = Deadlines()
    for entry in known:
        deadlines.update(entry)
    for _ in range(2000):
        one = random.choice(known)
        match random.randrange(5):
            case 0:
                one.due = random.randrange(1000)
                deadlines.update(one)
            case 1 if one.due is not None:
                one.due += random.randrange(100)
            case 2:
                one.due = None
            case 3:
                deadlines.discard(one)
                known.remove(one)
                known.append(Timed(random.randrange(1000)))
                deadlines.update(known[-1])
            case 4 if deadlines.next() is not None:
                deadlines.first.due = random.choice((None, random.randrange(2000)))
                deadlines.replace_first(deadlines.first.due)
        expected = min((other.due for other in known if other.due is not None), default=None)
        assert deadlines.not_before is None or expected is None or deadlines.not_before <= expected
        assert deadlines.next() == expected
        assert expected is None or deadlines.first.due == expected
