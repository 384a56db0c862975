from __future__ import annotations

from weave_cli.cli.doctor.checks.hidden_services import find_hidden_services
from weave_cli.router_api.container_records import ContainerRecord, EndpointRecord


def make(project: str, service: str, address: int, *networks: str) -> ContainerRecord:
    name = f"{project}-{service}-1"
    endpoints = tuple(EndpointRecord(net, net, (address,), names=(name, service)) for net in networks)
    return ContainerRecord(name, name, service=service, project=project, endpoints=endpoints)


APP = make("shop", "app", 1, "shop", "proxy")
FOREIGN = make("blog", "redis", 3, "proxy")


def advise(own: ContainerRecord, answer: str) -> list[str]:
    findings = find_hidden_services(APP, [APP, FOREIGN], [APP, FOREIGN, own], lambda _: [answer])
    return [str(finding.fix) for finding in findings]


def test_the_advised_name_is_one_that_the_other_project_lacks() -> None:
    assert advise(make("shop", "redis", 2, "shop"), "0.0.0.3") == [
        "# In shop-app-1, use the name redis.shop."
    ]
    assert advise(make("shop", "redis", 2, "proxy"), "0.0.0.3") == [
        "# In shop-app-1, use the name shop-redis-1."
    ]


def test_nothing_is_noted_if_the_client_gets_its_service_or_shares_no_network_with_it() -> None:
    assert not advise(make("shop", "redis", 2, "shop"), "0.0.0.2")
    assert not advise(make("shop", "redis", 2, "backend"), "0.0.0.3")
