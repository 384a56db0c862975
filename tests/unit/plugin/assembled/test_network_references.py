"""Containers that refer to a network by its ID."""

import pytest

from weave_cli.base.constants import PROJECT_LABEL
from weave_cli.deploy.observation import read_default_networks
from weave_cli.engine.attachments import list_attachments, list_driver_networks
from weave_cli.plugin.compose_services import list_services
from weave_cli.plugin.ipam.requesters import list_new
from weave_cli.router_api.discovery import ONEOFF_LABEL, SERVICE_LABEL


@pytest.mark.parametrize("second", [{}, {"IPAMConfig": {"IPv4Address": "10.32.5.6"}}])
def test_a_container_that_lists_a_network_twice_affects_no_other(host, second):
    host.launch()
    (network,) = host.docker.list_networks("weave")
    endpoints = {"weave": {"IPAMConfig": {"IPv4Address": "10.32.5.5"}}, network["Id"]: second}
    host.docker.create("twice", NetworkingConfig={"EndpointsConfig": endpoints})
    host.wait(130)
    host.docker.run("web")
    host.wait(1)
    assert host.resolve("web") == [host.docker.address("web")]


def test_a_fixed_address_on_a_short_id_is_reserved_and_published_once(host):
    host.launch()
    (network,) = host.docker.list_networks("weave")
    host.docker.create("web", network["Id"][:12], ip="10.32.5.5")
    host.wait(70)
    assert "10.32.5.5" in host.list_allocated()
    host.docker.start("web")
    host.wait(1)
    (record,) = host.report()["DNS"]["Containers"]
    assert [endpoint["Network"] for endpoint in record["Endpoints"]] == ["weave"]


def test_another_networks_name_is_not_taken_for_the_start_of_our_id(host):
    host.launch()
    (network,) = host.docker.list_networks("weave")
    name = network["Id"][:2]
    host.docker.create_network(name, "bridge", "10.99.0.0/24", address_driver="default")
    host.docker.create("other", name, ip="10.32.5.5")
    host.docker.create("pinned", network["Id"][:12])
    host.wait(70)
    assert "10.32.5.5" not in host.list_allocated()
    assert read_default_networks(host.engine.client)["weave"].pinned == ("pinned",)


@pytest.mark.parametrize("length", [12, 64])
def test_a_container_that_has_never_run_is_on_the_network_that_its_reference_means(host, length):
    host.launch()
    client = host.engine.client
    (network,) = host.docker.list_networks("weave")
    local_id = host.docker.create_network("local", "bridge", "10.99.0.0/24", address_driver="default")
    labels = {PROJECT_LABEL: "shop", SERVICE_LABEL: "web", ONEOFF_LABEL: "False"}
    endpoints = {"local": {}, network["Id"][:length]: {}}
    web = host.docker.create("web", "local", Labels=labels, NetworkingConfig={"EndpointsConfig": endpoints})
    reference = local_id[:length]
    host.docker.create("other", reference, NetworkingConfig={"EndpointsConfig": {reference: {}}})

    assert [service.networks for service in list_services(client)] == [("name:weave",)]
    assert list(list_new(client, network["IPAM"]["Config"][0]["Subnet"], ["weavemesh"])) == [web]
    attachments = list_attachments(client, list_driver_networks(client), ["weave"])
    assert [entry.container_id for entry in attachments if entry.network == "weave"] == [web]
