"""A short name counts only where it means a host, and if nothing else resolves it."""

from unittest.mock import Mock

import pytest

from weave_cli.cli.doctor.checks.short_names import find_unresolved, list_needed, list_remote_names
from weave_cli.cli.doctor.dns_probes import resolves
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
        ("DJANGO_ALLOWED_HOSTS=store", False),
        ("VIRTUAL_HOST=store", False),
        ("WEB_SERVER=store", False),
        ("IMAGE=store:16", False),
        ("DB_HOST=store.example.com", False),
        ("URL=postgres://store:1234@other/store", False),
    ],
)
def test_name_counts_only_as_a_host(word, is_used):
    needed = list_needed({"Env": [word]}, {"store": False}, tuple)
    assert find_unresolved(needed, _RESOLV_CONF, lambda *_: False) == ("store" if is_used else None)


def test_default_of_the_image_counts_only_within_the_project():
    defaults = ["DB_HOST=db", "REDIS_HOST=redis"]
    config = {"Env": [*defaults, "SMTP_HOST=mail"]}
    remote = {"db": True, "redis": False, "mail": False}
    assert list_needed(config, remote, lambda: defaults) == {"db", "mail"}


@pytest.mark.parametrize(("losses", "expected"), [(1, True), (9, False)])
def test_query_is_repeated_after_a_lost_packet(monkeypatch, losses, expected):
    responses = Mock(side_effect=[*losses * [TimeoutError], ["192.0.2.7"]])
    monkeypatch.setattr("weave_cli.cli.doctor.dns_probes.resolve_addresses", responses)
    assert resolves("192.0.2.53", "store") == expected


@pytest.mark.parametrize("resolved", ["store", "store.lan"])
def test_name_that_resolves_anyway(resolved):
    assert find_unresolved({"store"}, _RESOLV_CONF, lambda _, name: name == resolved) is None


@pytest.mark.parametrize("invalid", ["192.168..1", "dns.invalid"])
def test_invalid_name_server_is_skipped(invalid):
    query = Mock(return_value=True)
    assert find_unresolved({"store"}, f"nameserver {invalid}\n{_RESOLV_CONF}", query) is None
    query.assert_called_once_with("127.0.0.11", "store")


def test_remote_names_are_on_a_shared_network_and_have_no_local_replica_or_stopped_service():
    known = [
        ContainerRecord(key, key, endpoints=(EndpointRecord(net, net, (1,), (name,)),), project=project)
        for key, net, name, project in (
            ("client", "shop", "api", "ours"),
            ("replica", "shop", "api", "ours"),
            ("far", "shop", "store", "ours"),
            ("foreign", "shop", "redis", "theirs"),
            ("unreachable", "blog", "db", "theirs"),
        )
    ]
    services = [{"Project": "ours", "Service": name, "Networks": []} for name in ("store", "redis")]
    names = list_remote_names("client", known, {"client"}, services)
    assert names == {"store": True, "store.shop": True, "redis.shop": False}
