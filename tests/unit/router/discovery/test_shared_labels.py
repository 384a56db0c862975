"""Short labels are shared without being chosen, unless they may be secrets."""

import pytest

from tests.fakes.records import make_record
from tests.unit.router.discovery.pairs import THEM, TOPIC, Pair
from weave_cli.router.discovery.catalog import merge_listings
from weave_cli.router.discovery.messages import ListedContainer, decode_message, make_listing
from weave_cli.router.discovery.shared_labels import select_shared
from weave_cli.router_api.discovery import ContainerDetails


@pytest.mark.parametrize(
    ("name", "value", "is_shared"),
    [
        ("visibility", "lan", True),
        ("proxy.group", "traefik-internal", True),
        ("internal", "", True),
        ("auth.enabled", "False", True),
        ("monitoring.ping", "off", True),
        ("auth", "none", True),
        ("authelia.enabled", "no", True),
        ("transcoder", "internal", True),
        ("homepage.group", "Media", True),
        ("homepage.widgets[0].slug", "family-x7", False),
        ("wifi.psk", "Summer2024", False),
        ("door.pinCode", "4711", False),
        ("SIM_PIN_1", "4711", False),
        ("snmp.community", "hunter2", False),
        ("homepage.widget.key", "hunter2", False),
        ("homepage.widget.username", "alice", False),
        ("DB_PASSWORD", "hunter2", False),
        ("alarm.pin", "1234", False),
        ("sonarr", "0123456789abcdef0123456789abcdef", False),
        ("url", "a:b@nas", False),
        ("visibility", "lan\n", False),
    ],
)
def test_short_label_is_sent_and_any_other_is_only_named(name, value, is_shared):
    pair = Pair()
    pair.put("api", {name: value})
    pair.run()
    (container,) = pair.subscription.listings[THEM].containers
    assert container.details.labels == ({name: value} if is_shared else {})
    assert container.details.withheld == (() if is_shared else (name,))


def test_proxy_whose_prefix_is_not_chosen_gets_none_of_its_labels():
    labels = {"Traefik.enable": "true", "caddy": "example.com", "team": "the shop"}
    assert select_shared(ContainerDetails(labels=labels), ["team"]).labels == {"team": "the shop"}


def make_host(name, **labels):
    container = ListedContainer(make_record(name), ContainerDetails(labels=labels))
    return name, make_listing(TOPIC, (container,), ())


def test_listing_of_an_older_router_does_not_claim_to_withhold_nothing():
    _, listing = make_host("old")
    assert b"Withheld" not in listing.encode()
    assert decode_message(listing.encode()).containers[0].details.withheld is None


def test_replica_on_a_silent_host_leaves_although_its_short_labels_differ():
    responsive = make_host("one", caddy="example.com", version="1")
    silent = make_host("two", caddy="example.com", version="2")
    containers = merge_listings([responsive], [silent], has_real_names=True)
    assert [container.name for container in containers.values()] == ["one"]
