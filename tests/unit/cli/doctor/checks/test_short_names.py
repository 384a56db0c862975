"""A short name counts only where it means a host, and if nothing else resolves it."""

import pytest

from weave_cli.cli.doctor.checks.short_names import find_unresolved, list_remote_names
from weave_cli.router_api.container_records import ContainerRecord, EndpointRecord

_RESOLV_CONF = "nameserver 127.0.0.11\nsearch lan\n"


@pytest.mark.parametrize(
    ("word", "is_used"),
    [
        ("DB_HOST=store", True),
        ("URL=postgres://me:secret@store/x", True),
        ("BROKERS=other:9092,store:9092", True),
        ("psql -h store", True),
        ("DB_USER=store", False),
        ("store=1", False),
        ("IMAGE=store:16", False),
        ("DB_HOST=store.example.com", False),
        ("URL=postgres://store:1234@other/store", False),
    ],
)
def test_name_counts_only_as_a_host(word, is_used):
    details = {"Config": {"Env": [word]}, "HostConfig": {}}
    assert find_unresolved(details, {"store"}, _RESOLV_CONF, lambda *_: False) == (
        "store" if is_used else None
    )


@pytest.mark.parametrize(
    ("hostname", "extra_hosts", "resolved"),
    [("store", [], ""), ("", ["store:192.0.2.1"], ""), ("", [], "store"), ("", [], "store.lan")],
)
def test_name_that_resolves_anyway(hostname, extra_hosts, resolved):
    config = {"Env": ["DB_HOST=store"], "Hostname": hostname}
    details = {"Config": config, "HostConfig": {"ExtraHosts": extra_hosts}}
    assert find_unresolved(details, {"store"}, _RESOLV_CONF, lambda _, name: name == resolved) is None


def test_remote_names_are_on_a_shared_network_and_have_no_local_replica():
    known = [
        ContainerRecord(key, key, endpoints=(EndpointRecord(network, network, (1,), (name,)),))
        for key, network, name in (
            ("client", "shop", "api"),
            ("replica", "shop", "api"),
            ("far", "shop", "store"),
            ("foreign", "blog", "db"),
        )
    ]
    assert list_remote_names("client", known, {"client"}) == {"store", "store.shop"}
