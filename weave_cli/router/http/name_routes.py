"""HTTP routes of weaveDNS."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from aiohttp import web

from weave_cli.base.constants import EXPOSE_OWNER, EXTERN_OWNER
from weave_cli.base.errors import StoreError, UsageError
from weave_cli.base.json_values import format_compact
from weave_cli.net.addresses import format_address, is_address6, parse_any_address, parse_any_cidr
from weave_cli.net.dns_names import check_dns_name
from weave_cli.net.network_limit import NetworkLimit, list_keys
from weave_cli.router.discovery.subsystem import DiscoverySubsystem
from weave_cli.router.dns.service import NameRecordService
from weave_cli.router.http.parameters import accepts_json, read_flag, read_form, text_response
from weave_cli.router_api.compose_services import parse_services
from weave_cli.router_api.container_records import format_record, parse_record, parse_short_ids
from weave_cli.router_api.discovery import parse_details
from weave_cli.router_api.error_reasons import Reason, RequestRefusedError


class NameRoutes:
    def __init__(self, names: NameRecordService, discovery: DiscoverySubsystem, limit: NetworkLimit) -> None:
        self._limit = limit
        self._discovery = discovery
        self._names = names

    def routes(self) -> list[web.RouteDef]:
        return [
            web.get("/domain", self.domain, allow_head=False),
            web.get("/dns-address", self.address, allow_head=False),
            web.get("/dns-address-port", self.address_port, allow_head=False),
            web.put("/dns-port", self.put_port),
            web.get("/name", self.records, allow_head=False),
            web.put("/name/{container}/{ip}", self.add),
            web.delete("/name", self.remove),
            web.delete("/name/{container}", self.remove),
            web.delete("/name/{container}/{ip}", self.remove),
            web.get("/container", self.containers, allow_head=False),
            web.put("/container/{container}", self.put_container),
            web.delete("/container/{container}", self.remove_container),
            web.put("/compose-services", self.put_services),
            web.put("/connected-containers", self.put_connected),
        ]

    async def domain(self, _request: web.Request) -> web.Response:
        return text_response(self._names.domain)

    async def address(self, _request: web.Request) -> web.Response:
        return text_response(self._names.server.listen_address)

    async def address_port(self, _request: web.Request) -> web.Response:
        return text_response(self._names.server.endpoint)

    async def put_port(self, request: web.Request) -> web.Response:
        await self._names.set_port_published(read_flag(await read_form(request), "published"))
        return web.Response(status=204)

    async def records(self, request: web.Request) -> web.Response:
        if not accepts_json(request):
            return web.Response(status=405)
        with_ipv6 = read_flag(await read_form(request), "ipv6")  # Weave Net's clients expect IPv4
        records = [
            {
                "ContainerID": record.container_id,
                "Origin": record.origin,
                "Addr": format_address(record.address),
                "Hostname": record.hostname,
                "Version": record.version,
                "Tombstone": record.tombstone,
                **({"LocalSubnet": str(record.local_subnet)} if record.local_subnet else {}),
            }
            for record in self._names.records()
            if with_ipv6 or not is_address6(record.address)
        ]
        return text_response(format_compact(records or None) + "\n")

    async def add(self, request: web.Request) -> web.Response:
        """Add a name. Unless it is kept, the flag `hostname` prefers it in reverse lookups.

        `local-subnet` is the CIDR of a network that exists only on this host. Other hosts get no such name.
        """
        address = parse_any_address(request.match_info["ip"])
        form = await read_form(request)
        fqdn = form.get("fqdn", "")
        subnet = form.get("local-subnet", "")
        if not fqdn:
            raise UsageError("no name given: the parameter fqdn is missing")
        check_dns_name(fqdn)
        owner = request.match_info["container"]
        if owner in (EXTERN_OWNER, EXPOSE_OWNER) or read_flag(form, "keep"):
            with _refusing_unstored():
                await self._names.add_persistent(_absolute(fqdn), owner, address)
            return web.Response(status=204)
        self._names.add(
            _absolute(fqdn),
            owner,
            address,
            local_subnet=parse_any_cidr(subnet).subnet if subnet else None,
            is_hostname=read_flag(form, "hostname"),
        )
        return web.Response(status=204)

    async def remove(self, request: web.Request) -> web.Response:
        """Remove names. With the flag `must-store`, fail if the removal cannot be stored."""
        address = parse_any_address(request.match_info["ip"]) if "ip" in request.match_info else None
        form = await read_form(request)
        fqdn = _absolute(form["fqdn"]) if form.get("fqdn") else None
        container = request.match_info.get("container")
        must_store = container == EXTERN_OWNER or read_flag(form, "must-store")
        with _refusing_unstored():
            self._names.remove(hostname=fqdn, container=container, address=address, must_store=must_store)
        return web.Response(status=204)

    async def containers(self, request: web.Request) -> web.Response:
        """List the records of this host's containers. Sidecars (`--net=container:NAME`) have no endpoints.

        The flag `former` adds the records that a restarted router still serves from its previous run.
        """
        with_former = read_flag(await read_form(request), "former")
        records = (*self._names.list_containers(with_former=with_former), *self._discovery.list_sidecars())
        return text_response(json.dumps([*map(format_record, records)]) + "\n")

    async def put_container(self, request: web.Request) -> web.Response:
        """Add or replace a record. The caller must send it again after the router has restarted.

        The status 200 confirms its `DomainNames`. The flag `renew` restores those that were removed by hand.
        """
        form = await read_form(request)
        record = parse_record(_read_json(form, "record"))
        details = parse_details(_read_json(form, "details")) if "details" in form else None
        if record.id != request.match_info["container"]:
            raise UsageError("the record's ContainerID differs from the one in the path")
        if details and details.network_of and not record.endpoints:  # a sidecar has no names
            self._names.remove_container(record.id)
        else:
            self._names.put_container(record, renews=read_flag(form, "renew"))
        self._discovery.put_container(record, details)
        return web.Response(status=204 if record.domain_names is None else 200)

    async def remove_container(self, request: web.Request) -> web.Response:
        self._names.remove_container(request.match_info["container"])
        self._discovery.remove_container(request.match_info["container"])
        return web.Response(status=204)

    async def put_connected(self, request: web.Request) -> web.Response:
        """State the short IDs of this host's containers on weave's networks, including stopped ones."""
        self._names.put_connected(parse_short_ids(_read_json(await read_form(request), "ids")))
        return web.Response(status=204)

    async def put_services(self, request: web.Request) -> web.Response:
        """Replace this host's Compose services."""
        services = parse_services(_read_json(await read_form(request), "services"))
        if self._limit.names:  # stopped containers may still be on other networks
            listed = {f"key:{key}" for key in list_keys(self._limit.names)}
            services = frozenset(
                service._replace(networks=tuple(filter(listed.__contains__, service.networks)))
                for service in services
            )
        self._names.put_services(services)
        return web.Response(status=204)


@contextmanager
def _refusing_unstored() -> Iterator[None]:
    """Only these routes have the reason: clients take any but `other` as a final refusal of an address."""
    try:
        yield
    except StoreError as error:
        raise RequestRefusedError(error.message, Reason.NAME_NOT_STORED, hint=error.hint) from error


def _read_json(form: Mapping[str, Any], name: str) -> object:
    try:
        return json.loads(form.get(name, ""))
    except (TypeError, ValueError, RecursionError):
        raise UsageError(f"the parameter {name} is missing or is not valid JSON") from None


def _absolute(name: str) -> str:
    return name if name.endswith(".") else f"{name}."
