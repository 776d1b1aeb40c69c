"""The status says since when the router of `track_gateway` is silent. The alarms need that."""

from tests.unit.core.vrrp.helpers.nat_site import NatSite


def test_the_time_stays_until_the_router_answers_again() -> None:
    site = NatSite().start("a")
    assert site.a.view.track_gateway.router_silent_since is None
    site.cut("r0")
    site.run(3)
    since = site.a.view.track_gateway.router_silent_since
    assert since is not None
    site.a.start(site.a.router.snapshot(), handed_over=True)
    site.run(3)
    assert site.a.view.track_gateway.router_silent_since == since
    site.join("r0")
    site.run(2)
    assert site.a.view.track_gateway.router_silent_since is None


def test_a_router_that_has_never_answered_has_no_time() -> None:
    site = NatSite()
    site.cut("r0")
    site.start("a").run(3)
    assert site.a.view.track_gateway.router_answers is False
    assert site.a.view.track_gateway.router_silent_since is None
