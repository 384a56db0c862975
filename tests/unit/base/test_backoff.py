from weave_cli.base.backoff import Backoff


def test_delays_grow_to_the_limit_and_start_again():
    backoff = Backoff(1, 5)
    assert [backoff.take() for _ in range(5)] == [1, 2, 4, 5, 5]
    backoff.shorten(1.5)
    assert [backoff.take() for _ in range(2)] == [1.5, 3]
    backoff.reset()
    backoff.shorten(1.5)
    assert backoff.take() == 1
