from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import nullcontext
from pathlib import Path
from urllib.parse import parse_qs

import pytest

from tests.fakes import guests as fake_guests
from tests.fakes.docker_engine import FakeContainer, FakeEngine
from tests.fakes.guests import FakeGuests
from tests.fakes.reporter import FakeReporter
from tests.fakes.router_http import CannedRouterApi, serving
from weave_cli.attach import address_claims, address_use, records, route_overlap, router_restore
from weave_cli.attach import container as container_module
from weave_cli.attach.container import AttachOptions, OnFailure
from weave_cli.base.constants import EXPOSE_OWNER, HOST_LINK_PREFIX
from weave_cli.base.errors import DockerError, HostError, RouterError, UsageError
from weave_cli.base.settings import read_settings
from weave_cli.engine.container_values import NotRunningError
from weave_cli.net.addresses import Cidr, format_address, parse_cidr, split_address_specs
from weave_cli.router_api.container_records import parse_record
from weave_cli.router_api.sync import RouterClient

_PID = 7


@pytest.fixture(autouse=True)
def guests(monkeypatch: pytest.MonkeyPatch) -> FakeGuests:
    for module in (container_module, address_claims):
        monkeypatch.setattr(module, "host_lock", lambda _: nullcontext())
    monkeypatch.setattr(container_module, "owner_lock", lambda *_: nullcontext())
    monkeypatch.setattr(route_overlap, "find_overlap", lambda *_: None)
    monkeypatch.setattr(address_claims, "explain_unreachable", lambda error, _: error)
    monkeypatch.setattr(address_claims, "is_router_down", lambda _: True)
    guests = fake_guests.install(monkeypatch, container_module)
    fake_guests.install(monkeypatch, records, guests)

    def read_peer_addresses(link: str) -> tuple[Cidr, ...]:
        return guests.attached.get(int(link.removeprefix(HOST_LINK_PREFIX)), ())

    monkeypatch.setattr(records, "read_peer_addresses", read_peer_addresses)
    monkeypatch.setattr(records, "is_link_present", read_peer_addresses)
    monkeypatch.setattr(router_restore, "adopt_port", lambda _: None)
    monkeypatch.setattr(router_restore, "ensure_readable_addresses", lambda _: None)
    return guests


@pytest.fixture
def engine() -> FakeEngine:
    engine = FakeEngine()
    engine.add_container("box", status="running", pid=_PID, hostname="box.weave.local")
    return engine


@pytest.fixture
def box(engine: FakeEngine) -> FakeContainer:
    return engine.containers["box"]


@pytest.fixture
def api(box: FakeContainer) -> Iterator[CannedRouterApi]:
    answers = {
        f"POST /ip/{box.id}": (200, "10.32.0.1/12"),
        f"GET /ip/{box.id}": (200, "10.32.0.1/12"),
        f"POST /ip/{box.id}/10.32.8.0/24": (200, "10.32.8.1/24"),
        f"GET /ip/{box.id}/10.32.8.0/24": (200, "10.32.8.1/24"),
        f"PUT /ip/{box.id}/10.2.1.1/24": (204, ""),
        f"PUT /container/{box.id}": (200, ""),
        **{
            f"DELETE /name/{box.id}/{address}": (204, "")
            for address in ("10.32.0.1", "10.32.8.1", "10.2.1.1")
        },
        **{f"DELETE /ip/{box.id}/{address}": (204, "") for address in ("10.32.0.1", "10.32.8.1", "10.2.1.1")},
    }
    with serving(answers) as served:
        yield served


def attach(
    engine: FakeEngine,
    address: str,
    arguments: str = "box",
    options: AttachOptions | None = None,
    reporter: FakeReporter | None = None,
) -> tuple[Cidr, ...]:
    specs, (name,) = split_address_specs(arguments.split())
    settings = read_settings({"WEAVE_HTTP_ADDR": address})
    return container_module.attach(
        engine.client, settings, name, specs, options or AttachOptions(), reporter or FakeReporter()
    )


def detach(
    engine: FakeEngine, address: str, arguments: str, reporter: FakeReporter | None = None
) -> tuple[Cidr, ...]:
    specs, (name,) = split_address_specs(arguments.split())
    settings = read_settings({"WEAVE_HTTP_ADDR": address})
    return container_module.detach(engine.client, settings, name, specs, reporter or FakeReporter())


def requests_to(api: CannedRouterApi, box: FakeContainer) -> list[str]:
    """The router's requests with their form data, and with the container's ID replaced by `ID`.

    A record is reduced to its names.
    """
    lines = []
    for request, body in api.asked:
        if request.startswith("PUT /container/"):
            entries = parse_record(json.loads(parse_qs(body)["record"][0])).domain_names or ()
            names = (f"{entry.hostname}={format_address(entry.address)}" for entry in entries)
            lines.append(" ".join((request, *names)))
        else:
            lines.append(f"{request} {body}".strip())
    return [line.replace(box.id, "ID") for line in lines]


def test_addresses_are_returned_in_order_and_named(
    engine: FakeEngine, box: FakeContainer, api: CannedRouterApi, guests: FakeGuests
) -> None:
    cidrs = attach(engine, api.address, "net:10.32.8.0/24 10.2.1.1/24 net:default box")
    assert list(map(str, cidrs)) == ["10.32.8.1/24", "10.2.1.1/24", "10.32.0.1/12"]
    assert guests.attached[_PID] == cidrs
    assert requests_to(api, box) == [
        "GET /ip",
        "POST /ip/ID/10.32.8.0/24 check-alive=true",
        "PUT /ip/ID/10.2.1.1/24 check-alive=true",
        "POST /ip/ID check-alive=true",
        *(f"GET /ipinfo/ipv6subnet/{cidr}" for cidr in cidrs),
        "PUT /container/ID box.weave.local.=10.32.8.1 box.weave.local.=10.2.1.1 box.weave.local.=10.32.0.1",
    ]


def test_addresses_from_before_a_restart_are_released(
    engine: FakeEngine, box: FakeContainer, api: CannedRouterApi
) -> None:
    others = {"containerid": "f" * 64, "addrs": ["10.9.9.9/24"]}
    owned = {"containerid": box.id, "addrs": ["10.32.8.1/24", "10.32.0.1/12"]}
    api.answers["GET /ip"] = (200, json.dumps({"owned": [others, owned]}))
    box.finished_at = "2026-12-19T18:56:23Z"
    attach(engine, api.address)
    attach(engine, api.address, "10.2.1.1/24 box")  # not a restart, so it keeps its addresses
    released = [request for request in requests_to(api, box) if request.startswith("DELETE")]
    assert released == ["DELETE /ip/ID/10.32.8.1"]


@pytest.mark.parametrize(("hostname", "domainname"), [("box", ""), ("", ""), ("box.", "")])
def test_name_without_domain_is_not_registered(
    engine: FakeEngine, box: FakeContainer, api: CannedRouterApi, hostname: str, domainname: str
) -> None:
    box.hostname, box.domainname = hostname, domainname
    attach(engine, api.address)
    assert requests_to(api, box)[-1] == "PUT /container/ID"


def test_without_dns_registers_no_names_and_dns_errors_are_ignored(
    engine: FakeEngine, box: FakeContainer, api: CannedRouterApi
) -> None:
    attach(engine, api.address, options=AttachOptions(wants_dns=False))
    assert requests_to(api, box)[-1] == "PUT /container/ID"
    api.answers[f"PUT /container/{box.id}"] = (500, "failed")
    assert attach(engine, api.address)


@pytest.mark.parametrize(
    ("status", "wants_dns", "is_added"),
    [(204, True, True), (204, False, False), (200, True, False), (404, True, False)],
)
def test_names_are_added_one_by_one_if_the_router_does_not_confirm_them(
    engine: FakeEngine, box: FakeContainer, api: CannedRouterApi, status: int, wants_dns: bool, is_added: bool
) -> None:
    api.answers[f"PUT /container/{box.id}"] = (status, "")
    api.answers["GET /domain"] = (200, "weave.local.")
    attach(engine, api.address, options=AttachOptions(wants_dns=wants_dns))
    added = [request for request in requests_to(api, box) if request.startswith("PUT /name/")]
    assert added == ["PUT /name/ID/10.32.0.1 fqdn=box.weave.local."] * is_added


def test_record_is_put_again_if_the_container_has_changed_meanwhile(
    engine: FakeEngine, box: FakeContainer, api: CannedRouterApi, guests: FakeGuests
) -> None:
    guests.on_attach = lambda: setattr(box, "hostname", "new.weave.local")
    attach(engine, api.address)
    assert requests_to(api, box)[-1] == "PUT /container/ID new.weave.local.=10.32.0.1"


def add_sidecar(engine: FakeEngine, api: CannedRouterApi, owner: FakeContainer, pid: int) -> FakeContainer:
    sidecar = engine.add(f"sidecar{pid}", pid=pid, host_config={"NetworkMode": f"container:{owner.id}"})
    sidecar.hostname = owner.hostname
    api.answers[f"POST /ip/{sidecar.id}"] = api.answers[f"GET /ip/{sidecar.id}"] = (200, "10.32.0.2/12")
    api.answers[f"PUT /container/{sidecar.id}"] = (200, "")
    api.answers[f"DELETE /ip/{sidecar.id}/10.32.0.2"] = (204, "")
    return sidecar


def test_address_of_a_sidecar_is_in_the_record_of_its_owner_across_restarts(
    engine: FakeEngine, box: FakeContainer, api: CannedRouterApi, guests: FakeGuests
) -> None:
    sidecar = add_sidecar(engine, api, box, 8)
    guests.owners = {8: _PID, 9: _PID}
    for pid in (8, 9):
        sidecar.pid = pid
        attach(engine, api.address, "sidecar8")
        assert requests_to(api, box)[-1] == "PUT /container/ID box.weave.local.=10.32.0.2"
    attach(engine, api.address)
    assert requests_to(api, box)[-1].endswith("ID box.weave.local.=10.32.0.2 box.weave.local.=10.32.0.1")
    detach(engine, api.address, "sidecar8")
    assert "DELETE /name/ID/10.32.0.2" in requests_to(api, box)
    assert requests_to(api, box)[-2] == "PUT /container/ID box.weave.local.=10.32.0.1"


def test_sidecar_of_a_sidecar_uses_the_same_owner(
    engine: FakeEngine, box: FakeContainer, api: CannedRouterApi, guests: FakeGuests
) -> None:
    add_sidecar(engine, api, add_sidecar(engine, api, box, 8), 9)
    guests.owners = {8: _PID, 9: _PID}
    attach(engine, api.address, "sidecar9")
    assert requests_to(api, box)[-1] == "PUT /container/ID box.weave.local.=10.32.0.2"


@pytest.mark.parametrize("status", ["running", "exited"])
def test_sidecar_whose_owner_has_left_the_namespace_has_the_interface_itself(
    engine: FakeEngine, box: FakeContainer, api: CannedRouterApi, guests: FakeGuests, status: str
) -> None:
    sidecar = add_sidecar(engine, api, box, 8)
    box.status = status
    attach(engine, api.address, "sidecar8")
    assert list(guests.attached) == [8]
    assert requests_to(api, sidecar)[-1] == "PUT /container/ID box.weave.local.=10.32.0.2"


def test_hosts_file_is_rewritten_on_request(
    engine: FakeEngine, box: FakeContainer, api: CannedRouterApi, tmp_path: Path
) -> None:
    hosts = tmp_path / "hosts"
    hosts.write_text("old")
    box.hosts_path = str(hosts)
    attach(engine, api.address)
    assert hosts.read_text() == "old"
    attach(engine, api.address, options=AttachOptions(rewrites_hosts=True))
    assert "10.32.0.1    box.weave.local box" in hosts.read_text()


def test_linked_containers_keep_their_names(
    engine: FakeEngine, box: FakeContainer, api: CannedRouterApi, tmp_path: Path
) -> None:
    hosts = tmp_path / "hosts"
    hosts.write_text("172.17.0.2\tdb 0123abcd web\n")
    box.hosts_path = str(hosts)
    box.host_config["Links"] = ["/web:/box/db"]
    attach(engine, api.address, options=AttachOptions(rewrites_hosts=True))
    assert "\n172.17.0.2\tdb 0123abcd web\n" in hosts.read_text()


def test_fixed_addresses_need_no_router(engine: FakeEngine, guests: FakeGuests) -> None:
    assert attach(engine, "127.0.0.1:9", "10.2.1.1/24 box")
    assert guests.attached[_PID] == (parse_cidr("10.2.1.1/24"),)


def test_unreachable_running_router_is_an_error(
    engine: FakeEngine, guests: FakeGuests, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(address_claims, "is_router_down", lambda _: False)
    with pytest.raises(RouterError, match="cannot connect to the router"):
        attach(engine, "127.0.0.1:9", "10.2.1.1/24 box")
    assert guests.attached == {}


def test_subnet_needs_address_allocation(engine: FakeEngine, api: CannedRouterApi) -> None:
    api.answers.clear()
    with pytest.raises(UsageError, match=r"^IP address allocation must be enabled to use 'net:'$"):
        attach(engine, api.address)
    assert attach(engine, api.address, "10.2.1.1/24 box"), "fixed addresses need no allocator"


def test_cancelled_allocation_is_an_error(
    engine: FakeEngine, box: FakeContainer, api: CannedRouterApi
) -> None:
    api.answers[f"POST /ip/{box.id}"] = (200, "cancelled")
    with pytest.raises(RouterError, match="cancelled the address request"):
        attach(engine, api.address)


@pytest.mark.parametrize("failure", [HostError("no"), KeyboardInterrupt(), ProcessLookupError()])
def test_failed_attach_is_undone(
    engine: FakeEngine, box: FakeContainer, api: CannedRouterApi, guests: FakeGuests, failure: BaseException
) -> None:
    def set_owned(*cidrs: str) -> None:
        api.answers["GET /ip"] = (200, json.dumps({"owned": [{"containerid": box.id, "addrs": cidrs}]}))

    def fail() -> None:
        set_owned("10.32.8.1/24", "10.32.0.1/12", "10.2.1.1/24")
        raise failure

    set_owned("10.32.8.1/24")  # from before a restart
    guests.on_attach = fail
    with pytest.raises((HostError, KeyboardInterrupt)):
        attach(engine, api.address, "net:10.32.8.0/24 net:default 10.2.1.1/24 box")
    assert guests.attached == {}
    assert "DELETE /ip/ID/10.32.8.1" not in requests_to(api, box)
    assert {"DELETE /ip/ID/10.32.0.1", "DELETE /ip/ID/10.2.1.1"} <= set(requests_to(api, box))


def test_failed_attach_keeps_earlier_addresses(
    engine: FakeEngine, box: FakeContainer, api: CannedRouterApi, guests: FakeGuests
) -> None:
    guests.attached[_PID] = before = (parse_cidr("10.32.0.1/12"),)
    api.answers[f"PUT /ip/{box.id}/10.2.1.1/24"] = (400, "Unable to claim: taken\n")
    with pytest.raises(RouterError, match="Unable to claim: taken"):
        attach(engine, api.address, "net:default 10.2.1.1/24 box")
    assert guests.attached[_PID] == before
    assert "DELETE /ip/ID/10.32.0.1" not in requests_to(api, box)


def test_container_already_in_the_subnet_keeps_its_docker_address(
    engine: FakeEngine, box: FakeContainer, api: CannedRouterApi, guests: FakeGuests
) -> None:
    guests.of_docker[_PID] = (parse_cidr("10.32.0.9/12"),)
    api.answers["GET /ipinfo/defaultsubnet"] = (200, "10.32.0.0/12")
    for arguments in ("box", "10.32.0.9/12 box", "net:10.32.0.0/12 box"):
        assert list(map(str, attach(engine, api.address, arguments))) == ["10.32.0.9/12"]
    assert guests.attached == {} and not any("/ip/" in request for request in requests_to(api, box))
    with pytest.raises(UsageError, match=r"network, with 10\.32\.0\.9/12, and cannot have 10\.32\.7\.7/12"):
        attach(engine, api.address, "10.32.7.7/12 box")
    cidrs = attach(engine, api.address, "10.2.1.1/24 net:default net:10.32.8.0/24 box")
    assert list(map(str, cidrs)) == ["10.2.1.1/24", "10.32.0.9/12", "10.32.8.1/24"]
    assert list(map(str, guests.attached[_PID])) == ["10.2.1.1/24", "10.32.8.1/24"]


def test_container_with_both_interfaces_keeps_its_weave_address(
    engine: FakeEngine, api: CannedRouterApi, guests: FakeGuests
) -> None:
    guests.of_docker[_PID], guests.attached[_PID] = (
        (parse_cidr("10.32.0.9/12"),),
        (parse_cidr("10.32.0.1/12"),),
    )
    api.answers["GET /ipinfo/defaultsubnet"] = (200, "10.32.0.0/12")
    assert list(map(str, attach(engine, api.address))) == ["10.32.0.1/12"]


def test_kernel_errors_name_the_container(
    engine: FakeEngine, api: CannedRouterApi, guests: FakeGuests, box: FakeContainer
) -> None:
    box.pid = 1  # PID 1 always exists

    def fail() -> None:
        raise HostError("cannot do it")

    guests.on_attach = fail
    with pytest.raises(HostError) as caught:
        attach(engine, api.address)
    assert caught.value.message == "Failure during network configuration for container box:\ncannot do it"


@pytest.mark.parametrize(
    ("on_failure", "calls"), [(OnFailure.LEAVE, []), (OnFailure.KILL, ["kill box"])], ids=str
)
def test_or_die_kills_a_container_that_cannot_be_attached(
    engine: FakeEngine, on_failure: OnFailure, calls: list[str]
) -> None:
    with pytest.raises(RouterError):
        attach(engine, "127.0.0.1:9", options=AttachOptions(on_failure=on_failure))
    assert engine.calls == calls


def test_dead_missing_and_host_network_containers_are_refused(
    engine: FakeEngine, api: CannedRouterApi, guests: FakeGuests
) -> None:
    guests.dead = {_PID}
    with pytest.raises(HostError, match=r"^Container box died$"):
        attach(engine, api.address)
    engine.add_container("hosted", status="running", pid=8)
    guests.in_our_namespace = {8}
    with pytest.raises(HostError, match="host network namespace"):
        attach(engine, api.address, "hosted")
    engine.add_container("idle")
    with pytest.raises(NotRunningError, match="idle container is not running"):
        attach(engine, api.address, "idle")
    with pytest.raises(DockerError, match=r"^Error: No such container: nobody$"):
        attach(engine, api.address, "nobody")
    assert api.asked == []


def test_detach_releases_allocated_addresses(
    engine: FakeEngine, box: FakeContainer, api: CannedRouterApi, guests: FakeGuests
) -> None:
    guests.attached[_PID] = (parse_cidr("10.2.1.1/24"), parse_cidr("10.32.0.1/12"))
    cidrs = detach(engine, api.address, "10.2.1.1/24 net:default 10.7.7.7/24 box")
    assert list(map(str, cidrs)) == ["10.2.1.1/24", "10.32.0.1/12", "10.7.7.7/24"]
    assert guests.attached == {}
    assert requests_to(api, box) == [
        "GET /ip/ID",
        "DELETE /name/ID/10.2.1.1",  # any name, as others may get the address
        "DELETE /name/ID/10.32.0.1",
        "DELETE /name/ID/10.7.7.7",
        "DELETE /container/ID",
        "DELETE /ip/ID/10.2.1.1",
        "DELETE /ip/ID/10.32.0.1",
        "DELETE /ip/ID/10.7.7.7",
    ]


def test_address_in_two_subnets_is_detached_once(
    engine: FakeEngine, box: FakeContainer, api: CannedRouterApi
) -> None:
    api.answers[f"GET /ip/{box.id}"] = (200, "10.32.0.1/12 10.32.8.1/24")
    cidrs = detach(engine, api.address, "net:default net:10.32.8.0/24 box")
    assert list(map(str, cidrs)) == ["10.32.0.1/12", "10.32.8.1/24"]
    assert requests_to(api, box).count("DELETE /ip/ID/10.32.8.1") == 1


def test_detach_without_addresses_succeeds(
    engine: FakeEngine, box: FakeContainer, api: CannedRouterApi
) -> None:
    api.answers[f"GET /ip/{box.id}"] = (200, "")
    assert detach(engine, api.address, "box") == ()
    api.answers.clear()
    assert detach(engine, api.address, "box") == (), "also without an allocator"


def test_detach_warns_about_missing_addresses(
    engine: FakeEngine, box: FakeContainer, api: CannedRouterApi, guests: FakeGuests
) -> None:
    guests.attached[_PID] = (parse_cidr("10.2.1.1/24"), parse_cidr("10.2.1.2/24"))
    reporter = FakeReporter()
    detach(engine, api.address, "10.2.1.1/24 net:default box", reporter)
    assert reporter.notices == [], "10.32.0.1 was allocated, and is released"
    detach(engine, api.address, "10.2.1.3/24 box", reporter)
    api.answers[f"GET /ip/{box.id}"] = (200, "")
    detach(engine, api.address, "box", reporter)
    advice = "'weave ps box' lists the addresses it has."
    assert reporter.notices == [
        f"box did not have 10.2.1.3/24; {advice}",
        f"box did not have an allocated address there; {advice}",
    ]


def test_restore_registers_attached_containers(
    engine: FakeEngine,
    box: FakeContainer,
    api: CannedRouterApi,
    guests: FakeGuests,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    fake_guests.install(monkeypatch, address_use, guests)
    guests.attached[_PID] = (parse_cidr("10.2.1.1/24"), parse_cidr("10.3.1.1/24"))
    guests.dead.add(8)
    engine.add_container("ends", status="running", pid=8)
    engine.add_container("bare", status="running", pid=9)
    reporter = FakeReporter()
    router_restore.restore_router_state(engine.client, RouterClient(api.address), reporter)
    claim = "noErrorOnUnknown=true&check-alive=true"
    assert requests_to(api, box) == [
        "GET /ip",
        f"PUT /ip/ID/10.2.1.1/24 {claim}",
        f"PUT /ip/ID/10.3.1.1/24 {claim}",
        "PUT /container/ID box.weave.local.=10.2.1.1 box.weave.local.=10.3.1.1",
    ]
    assert reporter.notices == []


def test_restore_names_a_container_whose_port_a_sidecar_has_created(
    engine: FakeEngine, box: FakeContainer, api: CannedRouterApi, guests: FakeGuests, monkeypatch
) -> None:
    fake_guests.install(monkeypatch, address_use, guests)
    guests.attached[8], guests.owners[_PID] = (parse_cidr("10.2.1.1/24"),), 8
    ports = guests.attached
    monkeypatch.setattr(router_restore, "adopt_port", lambda pid: ports.update({pid: ports.pop(8)}))
    router_restore.restore_router_state(engine.client, RouterClient(api.address), FakeReporter())
    assert requests_to(api, box)[-1] == "PUT /container/ID box.weave.local.=10.2.1.1"


def test_restore_names_attached_containers_after_a_rollback(
    engine: FakeEngine, box: FakeContainer, api: CannedRouterApi, guests: FakeGuests, monkeypatch
) -> None:
    fake_guests.install(monkeypatch, address_use, guests)
    guests.attached[_PID] = (parse_cidr("10.2.1.1/24"),)
    api.answers[f"PUT /container/{box.id}"] = (204, "")
    api.answers["GET /domain"] = (200, "weave.local.")
    reporter = FakeReporter()
    router_restore.restore_router_state(engine.client, RouterClient(api.address), reporter)
    assert requests_to(api, box)[-1] == "PUT /name/ID/10.2.1.1 fqdn=box.weave.local."
    assert reporter.notices == []


def test_restore_claims_addresses_on_docker_networks_that_the_router_lost(
    engine: FakeEngine, api: CannedRouterApi, monkeypatch: pytest.MonkeyPatch
) -> None:
    fake_guests.install(monkeypatch, address_use)
    ours, other = engine.add_network("weave", "weavemesh"), engine.add_network("bridge", "bridge")
    engine.add_container("known", status="running", member_of=ours.id, address="10.32.0.1")
    engine.add_container("lost", status="running", member_of=ours.id, address="10.32.0.2")
    engine.add_container("ended", status="exited", member_of=ours.id, address="10.32.0.3")
    engine.add_container("apart", status="running", member_of=other.id, address="172.17.0.2")
    api.answers["GET /ip"] = (
        200,
        json.dumps({"owned": [{"containerid": "10.32.0.1", "addrs": ["10.32.0.1/12"]}]}),
    )
    router_restore.restore_router_state(engine.client, RouterClient(api.address), FakeReporter())
    claims = [request for request, _ in api.asked if request.startswith("PUT /ip")]
    assert claims == ["PUT /ip/10.32.0.2/10.32.0.2/12"]


def test_restore_releases_addresses_of_removed_containers(
    engine: FakeEngine, box: FakeContainer, api: CannedRouterApi, monkeypatch: pytest.MonkeyPatch
) -> None:
    fake_guests.install(monkeypatch, address_use)
    idle, removed = engine.add_container("idle", status="exited").id, "f" * 64
    owners = (box.id, idle, removed, EXPOSE_OWNER)
    owned = [{"containerid": owner, "addrs": ["10.32.0.1/12"]} for owner in owners]
    api.answers |= {"GET /ip": (200, json.dumps({"owned": owned})), f"DELETE /ip/{removed}": (204, "")}
    router_restore.restore_router_state(engine.client, RouterClient(api.address), FakeReporter())
    assert [request for request, _ in api.asked if request.startswith("DELETE")] == [f"DELETE /ip/{removed}"]
