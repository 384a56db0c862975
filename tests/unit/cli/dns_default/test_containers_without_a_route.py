"""From Docker 29, a macvlan network without `--gateway` gives its containers no default route."""

from weave_cli.cli.dns_default import side_effects


def test_a_container_without_a_route_to_weavedns_counts_as_cut_off(monkeypatch):
    monkeypatch.setattr(side_effects, "find_source", lambda _: None)
    monkeypatch.setattr(side_effects, "call_in_namespace", lambda _, function: function())
    details = {
        "HostConfig": {"NetworkMode": "lan"},
        "NetworkSettings": {"Networks": {"lan": {}}},
        "State": {"Pid": 4711},
    }
    assert side_effects._is_cut_off(details, "172.17.0.1", {"lan"}, ())
