"""Discovery: what a proxy reads from its socket while containers, routers and hosts come and go."""

import asyncio
import json
import shutil

import pytest

from tests.unit.router.assembled.hosts import ApiError, eventually, request, settle
from weave_cli.base.errors import StoreError
from weave_cli.cli.doctor.checks.discovery import list_problems
from weave_cli.router.discovery import storage, subsystem
from weave_cli.router.http import access
from weave_cli.router_api.discovery_settings import read_settings_file

_WEB = {"traefik.http.services.web.loadbalancer.server.port": "80"}


async def serve_site(mesh, count=2, **options):
    """Launch hosts of which the first serves discovery, and the second runs the container `site`."""
    server, home, *others = await mesh.launch(count, **options)
    await home.run_container("site")
    await server.enable_discovery()
    assert await server.discover() == {"site.host2"}
    return server, home, *others


async def test_changes_on_any_host_are_served_at_once(mesh):
    server, home = await serve_site(mesh)
    await asyncio.sleep(3)
    for host in (server, home):
        await host.run_container("web", _WEB)
        await settle()
        assert f"web.{host.nickname}" in await server.discover()
        await host.remove_container("web")
        await settle()
        assert await server.discover() == {"site.host2"}
    assert await home.call("GET", "/discovery-subscriptions") == {
        "name:weave": ["caddy", "prometheus", "traefik."]
    }


async def test_status_names_omitted_and_conflicting_containers(mesh):
    server, home = await mesh.launch(2)
    await server.run_container("one", {"traefik.http.routers.web.rule": "Host(`a`)"})
    await home.run_container("two", {"traefik.http.routers.web.rule": "Host(`a`)"})
    await home.run_container("unknown", False)
    await server.enable_discovery(prefix="traefik.")
    await settle()
    assert await server.read_discovery() == {
        "network": "weave",
        "networkId": "name:weave",
        "directory": "/var/lib/weave-discovery/weave",
        "labelPrefixes": ["traefik."],
        "listening": True,
        "ready": True,
        "containers": 2,
        "missingHosts": [],
        "omittedContainers": ["unknown.host2"],
        "realNames": False,
        "stoppedHosts": [],
        "withheldLabels": [],
        "usedLabels": [],
        "olderHosts": [],
        "refusedPrefixes": [],
        "conflicts": [
            {
                "kind": "definition",
                "containers": ["one.host1", "two.host2"],
                "definitions": [{"kind": "router", "name": "web"}],
            }
        ],
    }


@pytest.mark.parametrize(
    ("user", "subject"), [(0, "middleware login"), (1000, "router, middleware or service")]
)
async def test_doctor_names_a_clashing_middleware_only_to_root(mesh, monkeypatch, user, subject):
    (host,) = await mesh.launch(1)
    for name in ("one", "two"):
        await host.run_container(
            name, {"traefik.http.middlewares.login.basicauth.users": name, "login": name}
        )
    await host.enable_discovery()
    await settle()
    monkeypatch.setattr(access, "find_tcp_owner", lambda *_: user)
    status = await host.read_discovery()
    (finding,) = list_problems(status)
    assert finding.message == f"one.host1 and two.host1 define the same Traefik {subject} differently"
    assert finding.verdict.label == "warning"
    assert ("login" in json.dumps(status)) == (user == 0)
    assert status["withheldLabels"] == ["login"] * (user == 0)


async def test_sidecar_is_listed_for_the_plugin(mesh):
    (host,) = await mesh.launch(1)
    details = {"Image": "app", "Created": 0, "Ports": [], "Labels": {}, "NetworkOf": "c1"}
    await host.call(
        "PUT", "/container/c2", record=json.dumps({"ContainerID": "c2"}), details=json.dumps(details)
    )
    assert [record["ContainerID"] for record in await host.call("GET", "/container")] == ["c2"]


async def test_hook_is_neither_listed_nor_reported_as_omitted(mesh):
    server, home = await serve_site(mesh)
    (record,) = await home.call("GET", "/container")
    details = {"Image": "app", "Created": 0, "Ports": ["80/tcp"], "Labels": _WEB, "Hook": True}
    path = f"/container/{record['ContainerID']}"
    await home.call("PUT", path, record=json.dumps(record), details=json.dumps(details))
    await settle()
    assert not await server.discover()
    assert not (await server.read_discovery())["omittedContainers"]


async def test_settings_are_changed_and_stored(mesh):
    async def read_labels():
        containers = await request(server.find_discovery_socket(), "GET", "/containers/json")
        return {name for container in containers for name in container["Labels"]} - {"works.weave.host"}

    server, home = await serve_site(mesh)
    await home.run_container("web", {"traefik.enable": "true", "team": "the shop"})
    await settle()
    assert await read_labels() == {"traefik.enable"}
    await server.enable_discovery(real_names=True)
    assert (await server.read_discovery())["realNames"]
    assert await server.discover() == {"site", "web"}
    await server.enable_discovery(real_names=True, prefix="team")
    await settle()
    assert await read_labels() == {"team"}

    await server.lose_power()
    await server.start()
    await eventually(lambda: server.reaches(home))
    await asyncio.sleep(1)
    assert await server.discover() == {"site", "web"} and await read_labels() == {"team"}


async def test_changed_prefixes_do_not_serve_a_list_without_a_stopped_host(mesh):
    server, home = await serve_site(mesh)
    await home.stop()
    await server.enable_discovery(prefix="team")
    await asyncio.sleep(5)
    assert await server.discover() == {"site.host2"}


async def test_disabled_network_stays_disabled(mesh):
    (host,) = await mesh.launch(1)
    await host.enable_discovery()
    await host.call("PUT", "/discovery/shop", id="name:shop")
    assert read_settings_file(host.directory / "settings").keys() == {"shop", "weave"}
    for _ in range(2):
        await host.call("DELETE", "/discovery/weave")
    assert not host.find_discovery_socket().exists()
    assert read_settings_file(host.directory / "settings").keys() == {"shop"}
    await host.lose_power()
    shutil.rmtree(host.directory / "settings")  # the database has a copy
    await host.start()
    assert (await host.read_discovery())["network"] == "shop"
    await host.enable_discovery()
    await host.lose_power()
    shutil.rmtree(host.directory / "settings")
    await host.start()
    assert len(await host.call("GET", "/discovery")) == 2
    await host.stop()
    assert not host.find_discovery_socket().exists()


async def test_network_that_cannot_be_served_is_refused(mesh, monkeypatch):
    def refuse(*_):
        raise StoreError("the disk is full")

    (host,) = await mesh.launch(1)
    await host.enable_discovery()
    with pytest.raises(ApiError, match="invalid network name"):
        await host.call("PUT", "/discovery/.hidden", id="name:hidden")
    with pytest.raises(ApiError, match="already enabled for this network under the name weave"):
        await host.call("PUT", "/discovery/alias", id="name:weave")
    monkeypatch.setattr(storage, "write_settings_file", refuse)
    with pytest.raises(ApiError, match="the disk is full"):
        await host.call("PUT", "/discovery/shop", id="name:shop")
    assert not host.find_discovery_socket("shop").exists()
    monkeypatch.setattr(subsystem, "MAX_NETWORKS", 1)
    with pytest.raises(ApiError, match="limited to 1 networks"):
        await host.call("PUT", "/discovery/shop", id="name:shop")
    assert (await host.read_discovery())["network"] == "weave"


async def test_router_starts_although_a_socket_cannot_be_opened(mesh):
    (host,) = await mesh.launch(1)
    await host.enable_discovery()
    await host.stop()
    directory = host.find_discovery_socket().parent
    directory.rmdir()
    directory.touch()
    await host.start()
    assert not (await host.read_discovery())["listening"]


async def test_restart_waits_for_hosts_that_had_containers_but_a_boot_does_not(mesh):
    server, home = await serve_site(mesh)
    await server.stop()
    await home.stop()
    await server.start()
    await asyncio.sleep(5)
    status = await server.read_discovery()
    assert (status["ready"], status["missingHosts"]) == (False, [home.peer])
    await server.lose_power()
    await server.start()
    assert await asyncio.wait_for(server.discover(), 5) == set()


async def test_restarted_router_sends_no_listing_until_it_knows_its_containers(mesh):
    server, home = await serve_site(mesh)
    await home.restart()
    await asyncio.sleep(5)
    assert await server.discover() == {"site.host2"}
    home.kernel.remove_link("vethwlsite")
    await asyncio.sleep(1)
    assert await server.discover() == set()


async def test_stopping_router_withdraws_and_outlasts_the_containers_that_stop_with_it(mesh):
    server, home = await serve_site(mesh)
    address = await home.run_container("web")
    stop = asyncio.create_task(home.stop())
    await asyncio.sleep(0.5)
    await home.run_container("web", address=address, Stopping=True)
    await asyncio.sleep(2)
    assert await server.discover() == {"site.host2"}
    assert not stop.done()
    home.kernel.remove_link("vethwlweb")
    await asyncio.wait_for(stop, 1)


async def test_router_that_is_replaced_withdraws_stopping_containers_without_waiting(mesh):
    server, home = await serve_site(mesh)
    await home.run_container("web", Stopping=True)
    await settle()
    assert await server.discover() == {"site.host2", "web.host2"}
    home.kernel.is_relaunching = True
    await asyncio.wait_for(home.stop(), 0.9)
    await settle()
    assert await server.discover() == {"site.host2"}


async def test_containers_of_a_stopped_router_stay_for_a_while(mesh):
    server, home = await serve_site(mesh)
    await home.stop()
    await asyncio.sleep(2)
    assert await server.discover() == {"site.host2"}
    assert (await server.read_discovery())["stoppedHosts"] == [home.nickname]
    await asyncio.sleep(30)
    assert await server.discover() == set()
    assert (await server.read_discovery())["stoppedHosts"] == [home.nickname]
    await server.call("DELETE", f"/peer/{home.nickname}")
    await asyncio.sleep(1)
    assert (await server.read_discovery())["stoppedHosts"] == []


async def test_containers_leave_when_their_host_goes_down_after_its_router(mesh, monkeypatch):
    async def goes_down(*_, **__):
        return await asyncio.sleep(2, True)

    server, home = await serve_site(mesh)
    monkeypatch.setattr("weave_cli.router.peers.reachability_monitor.goes_down", goes_down)
    await home.stop()
    await asyncio.sleep(3)
    assert await server.discover() == set()


async def test_containers_leave_when_their_host_is_removed(mesh):
    server, home = await serve_site(mesh)
    await home.stop()
    await asyncio.sleep(2)
    await server.call("DELETE", f"/peer/{home.nickname}")
    await asyncio.sleep(1)
    assert await server.discover() == set()


async def test_containers_leave_when_their_host_is_revoked(mesh):
    server, home, absent = await serve_site(mesh, 3, is_encrypted=True)
    await absent.stop()  # so the revoked host keeps its addresses
    await server.call("POST", "/revoke", host=home.nickname)
    await asyncio.sleep(2)
    assert await server.discover() == set()


async def test_silent_host_keeps_only_the_containers_without_a_substitute(mesh):
    server, home = await serve_site(mesh)
    for host in (server, home):
        await host.run_container("web", _WEB)
    await settle()
    assert await server.discover() == {"web.host1", "web.host2", "site.host2"}
    server.hear_nothing_from(home)
    await eventually(lambda: server.report()["Router"]["SilentPeers"])
    await settle()
    assert await server.discover() == {"web.host1", "site.host2"}
    assert (await server.read_discovery())["missingHosts"] == []


async def test_subscription_ends_when_it_is_not_renewed(mesh):
    server, home = await serve_site(mesh)
    await server.call("DELETE", "/discovery/weave")
    await asyncio.sleep(16)
    assert await home.call("GET", "/discovery-subscriptions") == {}
