"""Containers that are created through the proxy are attached at each start, or do not run."""

import pytest

from tests.fakes.docker_commands import RefusedError
from weave_cli.net.addresses import format_address


@pytest.fixture
def docker(host):
    """Commands through the proxy of a launched host."""
    host.start_router()
    host.start_proxy()
    return host.proxied


def list_addresses(host, name):
    """The addresses with which the container's program runs."""
    pid = host.engine.containers[name].pid
    guests = host.kernel.guests
    return [format_address(cidr.address) for cidr in guests.attached.get(pid, ()) if pid in guests.released]


def test_a_container_has_its_address_and_names_until_it_is_removed(host, docker):
    docker.run("web", "none")
    assert docker.inspect("web")["Config"]["Entrypoint"] == ["/w/w"]
    assert list_addresses(host, "web") == host.resolve("web") == ["10.32.0.1"]

    host.docker.stop("web")
    assert host.resolve("web") == []
    host.docker.start("web")  # as a restart policy does
    assert list_addresses(host, "web") == host.resolve("web") == ["10.32.0.1"]

    host.docker.remove("web")
    assert host.list_allocated() == []


def test_options_apply_to_new_containers(host):
    host.start_router()
    host.start_proxy("--hostname-from-label=role", "--hostname-match=^x-(.*)", "--hostname-replacement=$1-1")
    host.proxied.run("web", "none", Labels={"role": "x-shop"})
    assert host.resolve("shop-1") == ["10.32.0.1"]


def test_the_wrapper_can_be_hidden_from_clients(host):
    host.start_proxy("--rewrite-inspect")
    host.proxied.create("web", "none")
    assert not host.proxied.inspect("web")["Config"]["Entrypoint"]
    assert host.proxied.call("GET", "/containers/json?all=1")[0]["Command"] == "sleep 1d"


def test_a_command_waits_for_the_network_of_its_container(host):
    host.start_proxy()
    host.proxied.create("web", "none")
    host.docker.start("web")
    with pytest.raises(RefusedError, match=r"web is still waiting for the network: .*router is not running"):
        host.proxied.call("POST", "/containers/web/exec", {"Cmd": ["true"]})


def test_missed_starts_and_exits_are_handled_when_docker_returns(host, docker):
    docker.run("old", "none")
    docker.run("removed", "none")
    docker.create("new", "none")
    containers = host.engine.containers
    with host.docker_restarting():
        host.complete(host.engine.stop(containers["old"]))
        host.complete(host.engine.remove_container(containers["removed"]))
        host.complete(host.engine.start(containers["new"]))
    assert list_addresses(host, "new") == host.resolve("new") != []
    assert host.resolve("old") == []
    assert len(host.list_allocated()) == 2


def test_a_router_that_has_lost_its_data_gets_addresses_and_names_again(host, docker):
    docker.run("web", "none")
    host.replace_router()
    assert host.list_allocated() == host.resolve("web") == ["10.32.0.1"]


def test_a_container_without_dns_gets_no_name_from_either_daemon(host):
    host.launch()
    host.start_proxy("--without-dns")
    host.proxied.run("web", "none")
    host.wait(1)
    host.replace_router()
    assert [record["Name"] for record in host.report()["DNS"]["Containers"]] == ["web"]
    assert host.resolve("web") == []


@pytest.mark.acts("kill or stop a container")
@pytest.mark.refrains("kill or stop a container")
def test_without_a_router_only_a_container_that_needs_an_address_is_killed(host, caplog):
    host.start_proxy()
    host.proxied.run("plain", "none", Env=["WEAVE_CIDR=none"])
    with pytest.raises(RefusedError, match="router is not running"):
        host.proxied.run("web", "none")
    assert "killing it" in caplog.text
    assert (host.docker.is_running("plain"), host.docker.is_running("web")) == (True, False)


@pytest.mark.acts("kill or stop a container")
def test_a_container_whose_program_is_missing_is_stopped(host, docker):
    host.engine.exits_at_once["web"] = 127
    with pytest.raises(RefusedError, match='"sleep": executable file not found'):
        docker.run("web", "none", restart="always")
    assert any("/stop" in request for request in host.server.api.requests)


@pytest.mark.refrains("kill or stop a container")
def test_a_container_that_docker_has_started_waits_for_the_router_and_no_longer(host):
    host.start_proxy()
    host.proxied.create("web", "none")
    host.docker.start("web")
    host.wait(14)  # the next attempt is 7 s later
    assert host.docker.is_running("web") and list_addresses(host, "web") == []
    host.start_router()
    host.wait(1)
    assert list_addresses(host, "web") == ["10.32.0.1"]


def test_a_failed_scan_for_containers_is_repeated(host, docker, caplog):
    docker.create("web", "none")
    api = host.server.api
    with host.docker_restarting():
        host.complete(host.engine.start(host.engine.containers["web"]))
        api.responses["/containers/json"], api.statuses["/containers/json"] = {"message": "busy"}, 500
    with host.docker_restarting():
        pass
    assert "container scan failed" in caplog.text
    api.responses.clear()
    host.wait(5)
    assert list_addresses(host, "web") == ["10.32.0.1"]
