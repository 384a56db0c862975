"""Which tables the isolation of docker_gwbridge needs."""

from weave_cli.host.firewall import gateway_isolation


def test_the_table_for_routed_packets_suffices_only_with_br_netfilter(monkeypatch):
    monkeypatch.setattr(gateway_isolation, "_has_rule", lambda family: family == gateway_isolation._INET)
    for is_loaded in (False, True):
        monkeypatch.setattr(gateway_isolation, "has_br_netfilter", lambda is_loaded=is_loaded: is_loaded)
        assert gateway_isolation.is_isolation_complete() == is_loaded
