"""The table of healthy sites, which guards all verdicts.

In each row a client is served, `doctor --before-start` succeeds, `failover` hands over, and nobody is paged.

sites       the sites; each is a row alone, and with each neighbor on either director
neighbors   ordinary programs on only one director
rows        their combinations
facts       what a director's kernel and daemon report; `recordings` has that for each site without a neighbor
replay      the verdicts of the product on those facts, for tests/unit/site/test_healthy_sites.py
running     a row with real programs, for tests/topology/failover/test_healthy_sites.py, which compares the facts

To add a site, add it to `SITES`, and record it as root. Do the same if a site's facts change, as after a change of
`pyvrrp init`. For a site with a pool, begin the command with `tests/uml/run -- env`.

    UPDATE_GOLDEN=1 .venv/bin/python -m pytest tests/topology/failover/test_healthy_sites.py -k NAME-alone
"""
