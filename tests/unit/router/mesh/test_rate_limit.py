from __future__ import annotations

from weave_cli.router.mesh.rate_limit import RateLimiter


def test_rate_limiter_allows_the_first_request_at_once() -> None:
    limiter = RateLimiter(10.0)
    assert not limiter.take(100.0)
    limiter.request(100.0)
    assert limiter.due == 100.0
    assert limiter.take(100.0)
    assert not limiter.take(100.0)
    limiter.request(103.0)
    limiter.request(104.0)
    assert limiter.due == 110.0
    assert not limiter.take(109.0)
    assert limiter.take(112.0)
    limiter.request(130.0)
    assert limiter.due == 130.0
