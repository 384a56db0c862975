"""Which WireGuard peers are recreated, and when. tests/machines/test_clocks.py has the real kernel."""

import asyncio

import pytest

from weave_cli.router.datapath.vxlan import silent_peers


class NoMorePollsError(Exception):
    pass


def test_a_peer_is_reset_at_every_second_poll_while_it_stays_silent(monkeypatch):
    monkeypatch.setattr(silent_peers, "time_to_tick", lambda interval_s: 0)
    polls = [{"stuck", "brief"}, {"stuck"}, {"stuck", "brief"}, {"stuck"}, set(), set()]
    resets = []

    def list_silent():
        if not polls:
            raise NoMorePollsError
        return polls.pop(0)

    async def reset(addresses):
        resets.append((len(polls), addresses))

    with pytest.raises(NoMorePollsError):
        asyncio.run(silent_peers.reset_silent_peers(list_silent, reset))
    assert resets == [(4, {"stuck"}), (2, {"stuck"})]
