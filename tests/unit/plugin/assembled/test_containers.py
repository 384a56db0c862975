"""What a container gets from the plugin: its interface, its address and its names."""

from unittest.mock import Mock

import pytest

from tests.fakes.docker_commands import RefusedError
from weave_cli.base.constants import host_link
from weave_cli.base.errors import DockerError
from weave_cli.net.network_config import MULTICAST_FALLBACK_OPTION
from weave_cli.plugin import lan_members


def test_a_container_has_its_address_until_it_is_removed(host):
    host.launch()
    host.docker.run("web")
    host.wait(0.1)
    address = host.docker.address("web")
    (link,) = map(host.kernel.links.get, host.kernel.list_ports())
    assert (link.bridge, str(link.cidrs[0]), link.routes) == ("weave", f"{address}/12", ("224.0.0.0/4",))
    assert host.resolve("web") == [address]

    host.docker.stop("web")
    assert host.resolve("web") == host.kernel.list_ports() == []
    host.docker.run("other")
    host.docker.start("web")
    assert host.docker.address("web") == address != host.docker.address("other")

    host.docker.remove("web")
    assert host.list_allocated() == [host.docker.address("other")]


@pytest.mark.acts("correct `/etc/hosts`")
@pytest.mark.refrains("correct `/etc/hosts`")
def test_only_the_own_address_in_the_hosts_file_is_corrected(host):
    host.launch()
    host.docker.run("web", "none", Hostname="web")
    file = host.root / host.docker.inspect("web")["HostsPath"][1:]
    file.write_text("::ffff:10.32.0.70\tdb\n")
    host.docker.connect("weave", "web")
    assert file.read_text().split() == ["::ffff:10.32.0.70", "db", host.docker.address("web"), "web"]
    host.docker.disconnect("weave", "web")
    assert file.read_text() == "::ffff:10.32.0.70\tdb\n"


def test_the_address_of_a_running_container_is_refused_whichever_driver_it_uses(host):
    host.launch()
    host.docker.create_network("lan", "macvlan", "10.32.0.0/12", address_driver="weavemesh")
    host.docker.run("web", ip="10.32.0.7")
    host.docker.run("player", "lan", ip="10.32.0.8")
    host.wait(4)  # until then, the request alone reserves the address
    for name, address in (("web", "10.32.0.7"), ("player", "10.32.0.8")):
        with pytest.raises(RefusedError, match=f"{address} .*in use.* {name}"):
            host.docker.run(f"copy-of-{name}", ip=address)


@pytest.mark.acts("release the addresses of stopped containers")
@pytest.mark.refrains("release the addresses of stopped containers")
def test_a_full_subnet_takes_addresses_from_stopped_containers_unless_they_are_fixed(
    host, caplog, monkeypatch
):
    monkeypatch.setattr("weave_cli.addresses.table._SPARE_DIVISOR", 1)  # so small a subnet keeps none
    host.launch()
    host.docker.create_network("small", "weavemesh", "10.40.0.0/30")
    host.docker.run("fixed", "small", ip="10.40.0.1")
    host.docker.run("old", "small")
    host.docker.stop("fixed", "old")
    assert host.list_allocated() == ["10.40.0.1", "10.40.0.2"]

    host.docker.run("new", "small")
    assert host.docker.address("new", "small") == "10.40.0.2"
    assert "that were kept for stopped containers" in caplog.text
    assert host.list_allocated() == ["10.40.0.1", "10.40.0.2"]


def test_a_container_on_a_lan_keeps_its_multicast_there(host, monkeypatch):
    host.launch()
    host.create_network("shop", options={MULTICAST_FALLBACK_OPTION: "true"})
    host.docker.create_network("lan", "macvlan", "192.0.2.0/24", address_driver="default")
    host.docker.run("web", "shop")
    host.docker.run("player", "lan")
    host.docker.connect("shop", "player")
    assert [host.kernel.links[port].routes for port in host.kernel.list_ports()] == [("224.0.0.0/3",), ()]

    def starts_without_route_while_docker_is_silent():
        host.wait(3)
        host.docker.stop("web")
        with monkeypatch.context() as patches:
            patches.setattr(lan_members, "_observe", Mock(side_effect=DockerError("Docker is starting")))
            host.docker.start("web")
        return not host.kernel.links[host_link(host.docker.endpoint("web", "shop")["EndpointID"])].routes

    host.docker.run("other")
    host.docker.remove("other")
    assert starts_without_route_while_docker_is_silent()
    host.docker.remove("player")
    assert not starts_without_route_while_docker_is_silent()


def test_a_check_during_a_connect_does_not_forget_the_container_on_a_lan(host, monkeypatch):
    host.launch()
    host.create_network("shop", options={MULTICAST_FALLBACK_OPTION: "true"})
    host.docker.create_network("lan", "macvlan", "192.0.2.0/24", address_driver="default")
    host.docker.run("player", "lan")
    host.docker.run("other", "shop")
    host.docker.remove("other")  # causes a check two seconds later
    host.wait(1)
    with monkeypatch.context() as patches:  # the connect takes longer than any delay of a check
        patches.setattr(host.engine, "report", report := Mock())
        host.docker.connect("shop", "player")
        patches.setattr(lan_members, "map_multicast_lan_members", early_list := Mock(return_value={}))
        host.wait(10)
    assert early_list.called

    host.engine.report(*report.call_args.args, **report.call_args.kwargs)
    host.wait(5)
    monkeypatch.setattr(lan_members, "_observe", Mock(side_effect=DockerError("Docker is starting")))
    host.docker.run("web", "shop")
    assert not host.kernel.links[host_link(host.docker.endpoint("web", "shop")["EndpointID"])].routes


def test_addresses_and_names_are_corrected_when_the_router_or_docker_returns(host):
    host.launch()
    host.docker.run("web")
    host.replace_router()
    assert host.list_allocated() == host.resolve("web") == [host.docker.address("web")]

    with host.docker_restarting():
        host.complete(host.engine.stop(host.engine.containers["web"]))
        assert host.resolve("web")
    assert host.resolve("web") == []


def test_an_old_container_gets_its_address_back_after_a_rollback(host, monkeypatch):
    monkeypatch.setattr("weave_cli.plugin.ipam.last_address._MAX_REPLACEMENTS", 1)
    host.launch()
    host.docker.run("app")
    first = host.docker.address("app")
    host.wait(1)
    host.docker.stop("app")
    host.docker.call("POST", "/containers/app/rename?name=app-old")
    host.docker.run("app")
    assert host.docker.address("app") == first
    host.wait(1)
    host.docker.remove("app")
    host.docker.call("POST", "/containers/app-old/rename?name=app")
    host.docker.run("newer")
    host.docker.start("app")
    assert host.docker.address("app") == first


@pytest.mark.parametrize("renames", [False, True])
def test_a_backup_that_starts_while_its_replacement_is_stopped_gets_the_address(host, renames):
    host.launch()
    host.docker.run("web")
    first = host.docker.address("web")
    host.wait(1)
    host.docker.stop("web")
    host.docker.call("POST", "/containers/web/rename?name=web-old")
    new = host.docker.run("web")
    host.wait(1)
    host.plugin.stop()
    host.start_plugin()
    host.wait(1)
    if renames:
        host.docker.call("POST", "/containers/web/rename?name=web-bad")
        host.wait(1)
        host.docker.call("POST", "/containers/web-old/rename?name=web")
    old = "web" if renames else "web-old"
    host.docker.stop(new)
    host.docker.start(old)
    assert host.docker.address(old) == first
    host.docker.start(new)
    assert host.docker.address(new) not in ("", first)


@pytest.mark.parametrize(("backup", "is_second"), [("web-old", False), ("web", False), ("web-old", True)])
def test_a_backup_keeps_its_address_if_its_replacement_is_renamed_at_once(host, backup, is_second):
    host.launch()
    host.docker.run("web")
    first = host.docker.address("web")
    host.wait(1)
    host.docker.stop("web")
    host.docker.call("POST", "/containers/web/rename?name=web-old")
    if is_second:
        host.docker.run("web")
        host.wait(1)
        host.docker.remove("web")

    def rename(replacement):
        host.engine.on_start = None
        host.engine.rename(replacement, "web-bad")
        if backup != "web-old":
            host.engine.rename(host.engine.get_container("web-old"), backup)

    host.engine.on_start = rename
    host.docker.run("web")
    assert host.docker.address("web-bad") == first
    host.wait(1)
    host.docker.stop("web-bad")
    host.docker.start(backup)
    assert host.docker.address(backup) == first


@pytest.mark.parametrize("pause_s", [0, 70])
@pytest.mark.parametrize("removes_first", [False, True])
def test_a_corrected_version_gets_the_address_after_a_rollback(host, removes_first, pause_s):
    host.launch()
    host.docker.run("web")
    first = host.docker.address("web")
    host.wait(1)
    host.docker.stop("web")
    host.docker.call("POST", "/containers/web/rename?name=web-old")
    host.docker.run("web")
    host.wait(1)
    host.docker.stop("web")
    host.docker.start("web-old")
    host.wait(1)
    host.plugin.stop()
    host.start_plugin()
    host.wait(1)

    steps = [(host.docker.stop, "web-old"), (host.docker.remove, "web")]
    for step, name in reversed(steps) if removes_first else steps:
        step(name)
        host.wait(pause_s)
    host.docker.run("unrelated")
    host.docker.run("web")
    assert host.docker.address("web") == first != host.docker.address("unrelated")

    host.wait(1)
    host.docker.stop("web")
    host.docker.start("web-old")
    assert host.docker.address("web-old") == first
    host.docker.remove("web")
    host.docker.run("web")
    assert host.docker.address("web") not in ("", first)


@pytest.mark.parametrize("pause_s", [0, 70])
def test_the_name_of_a_removed_backup_does_not_take_the_address_of_the_service(host, pause_s):
    host.launch()
    host.docker.run("db")
    first = host.docker.address("db")
    host.wait(1)
    host.docker.stop("db")
    host.docker.call("POST", "/containers/db/rename?name=db-old")
    host.docker.run("db")
    host.wait(1)
    host.docker.remove("db-old")
    host.wait(pause_s)

    host.docker.stop("db")
    host.docker.run("db-old")
    host.docker.start("db")
    assert host.docker.address("db") == first != host.docker.address("db-old")


def test_a_new_container_probes_no_exited_ones_after_addresses_have_wrapped_around(host, monkeypatch):
    monkeypatch.setattr("weave_cli.plugin.ipam.last_address._MAX_REPLACEMENTS", 2)
    host.launch()
    host.docker.create_network("jobs", "weavemesh", "10.32.0.0/29")
    requests = host.server.api.requests
    for number in range(16):
        requests.clear()
        job = host.docker.run(f"job{number}", "jobs")
        host.wait(1)
        host.docker.stop(job)
        host.wait(2)
    assert {request for request in requests if request.startswith("probe ")} <= {f"probe {job}"}
