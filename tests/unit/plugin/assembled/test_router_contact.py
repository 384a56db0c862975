"""The daemons learn from their open request that the router has changed, and do not poll it."""

import asyncio

import pytest

from weave_cli.registrar.router_monitor import RouterMonitor
from weave_cli.router_api.aio import AsyncRouterClient
from weave_cli.router_api.sync import RouterUnreachableError


@pytest.fixture
def paths(monkeypatch):
    """The paths of all calls to the router."""
    send, paths = AsyncRouterClient.send, []

    def recording(client, call, **options):
        paths.append(call.path)
        return send(client, call, **options)

    monkeypatch.setattr(AsyncRouterClient, "send", recording)
    return paths


@pytest.fixture
def watched(host):
    """The client of a monitor like the managed plugin's, and the list that gets each of its notifications."""
    host.start_router()
    client, returns = AsyncRouterClient(host.http_address), []
    monitor = RouterMonitor(client)
    monitor.add_listener(lambda: returns.append(monitor.contact.instance))
    task = host.loop.create_task(monitor.run())
    host.wait(1)
    yield client, returns
    task.cancel()
    host.wait(1)


def test_idle_daemons_do_not_poll_the_router(host, paths, watched):
    host.start_plugin()
    host.start_proxy()
    host.wait(5)
    paths.clear()
    host.wait(50)
    assert not [path for path in paths if path.startswith(("/domain", "/daemon"))]


def test_a_restart_is_noticed_within_a_second(host, watched):
    _, returns = watched
    host.stop_router()
    host.start_router()
    host.wait(1)
    assert len(returns) == len(set(returns)) == 2
    assert {"Plugin", "Proxy"}.isdisjoint(host.report())


def test_a_rejoin_is_noticed_at_once_and_the_daemons_stay_listed(host, watched):
    _, returns = watched
    host.start_plugin()
    host.wait(10)
    host.router_host.router._allocator.lease.listener.on_rejoined()
    for _ in range(7):
        assert "Plugin" in host.report()
        assert len(returns) == len(set(returns)) == 2
        host.wait(1)
    host.plugin.stop()
    assert "Plugin" not in host.report()


def test_a_router_that_hung_counts_as_one_that_has_returned(host, watched, monkeypatch):
    client, returns = watched
    with monkeypatch.context() as patch:
        patch.setattr(client, "_request", lambda _: asyncio.Event().wait())
        with pytest.raises(RouterUnreachableError):
            host.complete(client.get_allocator_status())  # its limit is short
        host.wait(20)
    host.wait(6)
    assert len(returns) == 1
    with monkeypatch.context() as patch:
        patch.setattr(client, "_request", lambda _: asyncio.Event().wait())
        with pytest.raises(RouterUnreachableError):
            host.complete(client.list_owned())
        host.wait(20)
    host.wait(6)
    assert len(returns) == 2
