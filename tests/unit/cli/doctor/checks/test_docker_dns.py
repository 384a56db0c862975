"""Doctor's findings about `ndots`, and about engines that corrupt their name servers."""

from __future__ import annotations

import pytest

from weave_cli.cli.doctor.checks.docker_dns import check_container_ndots, check_default_ndots, check_reload


@pytest.mark.parametrize(
    ("version", "text", "verdict"),
    [
        ("28.5.2", "", ""),
        ("29.0.0", "", "note"),
        ("29.2.1", "nameserver 172.17.0.1\n", "note"),
        ("29.2.1", "nameserver invalid IP\n", "failure"),
        ("29.2.1", "nameserver 127.0.0.11\n# ExtServers: [invalid IP invalid IP]\n", "failure"),
        ("29.3.0", "", ""),
        ("dev", "", ""),
    ],
)
def test_reload_bug_is_a_failure_once_a_container_is_affected(version: str, text: str, verdict: str) -> None:
    assert [finding.verdict.label for finding in check_reload(version, {"app": text})] == verdict.split()


@pytest.mark.parametrize(
    ("option", "search", "count"),
    [("ndots:1", "lan", 1), ("ndots:0", "lan", 0), ("ndots:5", "Weave.local", 0)],
)
def test_ndots_matters_only_without_the_search_domain(option: str, search: str, count: int) -> None:
    assert len(list(check_default_ndots([option], [search], "weave.local."))) == count
    for server, expected in (("127.0.0.11", count), ("172.17.0.1", 0)):
        text = f"nameserver {server}\nsearch {search}\noptions edns0 {option}\n"
        assert len(list(check_container_ndots({"app": text}, "weave.local."))) == expected
