"""Isolates the containers on docker_gwbridge without filtering the host's other bridges.

For `enable_icc=false`, Docker would send the frames of all bridges through iptables. These rules match the
bridge by name, so they apply to a port from its first frame:

    table inet weave-gateway      hook forward: iifname docker_gwbridge oifname docker_gwbridge drop
    table bridge weave-gateway    hook forward: meta ibrname docker_gwbridge drop

The first stops what the host would route back into the bridge. If br_netfilter is loaded, two options of the
bridge make it see bridged packets as well, and the second is not needed. The plugin calls this, so the
messages are encoded without pyroute2.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Final

from weave_cli.base.constants import DOCKER_GATEWAY_BRIDGE
from weave_cli.base.docker_service import STOP_EFFECT
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError, describe_error
from weave_cli.host.firewall.iptables import filters_bridges, has_br_netfilter
from weave_cli.host.firewall.nftables import (
    DELETE_TABLE,
    FAMILIES,
    FORWARD,
    GATEWAY_TABLE,
    GET_RULES,
    NETLINK_NETFILTER,
    NEW_CHAIN,
    NEW_RULE,
    NEW_TABLE,
    RULE_CHAIN,
    RULE_EXPRESSIONS,
    SUBSYSTEM,
)
from weave_cli.host.netlink.endpoint_requests import filter_bridge
from weave_cli.host.netlink.links import find_link, kernel_errors
from weave_cli.host.netlink.netlink_socket import (
    APPEND,
    CREATE,
    NESTED,
    encode_attributes,
    list_objects,
    request_batch,
)

# From linux/netfilter.h and linux/netfilter/nf_tables.h.
_INET: Final = 1
_BRIDGE: Final = 7
_TABLE_NAME: Final = 1
_CHAIN_NAME: Final = 3
_CHAIN_HOOK: Final = 4
_CHAIN_TYPE: Final = 7
_HOOK_NUMBER: Final = 1
_HOOK_PRIORITY: Final = 2
_LIST_ELEMENT: Final = 1
_EXPRESSION_NAME: Final = 1
_EXPRESSION_DATA: Final = 2
_DATA_VALUE: Final = 1
_DATA_VERDICT: Final = 2
_VERDICT_CODE: Final = 1
_VERDICT_REGISTER: Final = 0
_REGISTER: Final = 1
_EQUAL: Final = 0
_DROP: Final = 0
_IIFNAME: Final = 6
_OIFNAME: Final = 7
_IBRNAME: Final = 17
_NAME_SIZE: Final = 16

_CHAIN: Final = "forward"
#: For each family, the keys of `meta` that must be the bridge's name.
_MATCHES: Final = {_INET: (_IIFNAME, _OIFNAME), _BRIDGE: (_IBRNAME,)}

_Message = tuple[int, bytes, int]


def filters_all_bridges() -> bool:
    """Whether bridged IPv4 and IPv6 packets of the whole host pass iptables already."""
    return filters_bridges(ipv6=False) and filters_bridges(ipv6=True)


def can_isolate() -> bool:
    """Whether the kernel accepts the rules. Changes none."""
    try:
        _send([message for family in _choose_families() for message in _create(family)], commit=False)
    except OSError:
        return False
    return True


def ensure_isolation() -> bool:
    """Isolate the bridge's ports, and return whether rules were missing. Raises HostError."""
    try:
        missing = [family for family in _choose_families() if not _has_rule(family)]
        if missing:
            _send([message for family in missing for message in _create(family)])
        if has_br_netfilter() and (bridge := find_link(DOCKER_GATEWAY_BRIDGE)):
            filter_bridge(bridge.index)
    except OSError as error:
        raise HostError(
            f"cannot isolate the containers on {DOCKER_GATEWAY_BRIDGE}: {describe_error(error)}",
            hint=f"Stop its containers and their sidecars, {STOP_EFFECT},"
            f" and run 'docker network rm {DOCKER_GATEWAY_BRIDGE}'. Docker then isolates them.",
            code=Code.FIREWALL,
        ) from error
    return bool(missing)


def is_isolation_complete() -> bool:
    """Whether each table that this host needs has its rule."""
    return all(map(_has_rule, _choose_families()))


def list_isolation_tables() -> list[str]:
    """Return the tables that `remove_isolation` removes, as `family/name`."""
    return [f"{FAMILIES[family]}/{GATEWAY_TABLE}" for family in _MATCHES if _has_rule(family)]


def remove_isolation() -> None:
    """Raises HostError."""
    with kernel_errors(f"remove the nftables table {GATEWAY_TABLE}"):
        for family in filter(_has_rule, _MATCHES):
            with suppress(FileNotFoundError):
                _send([_encode(DELETE_TABLE, family)])


def _choose_families() -> tuple[int, ...]:
    return (_INET,) if has_br_netfilter() else (_INET, _BRIDGE)


def _has_rule(family: int) -> bool:
    kind, body, _ = _encode(GET_RULES, family)
    try:
        return bool(list_objects(kind, body, NETLINK_NETFILTER))
    except OSError:  # as without nftables
        return False


def _create(family: int) -> Iterator[_Message]:
    """Yield the messages that replace the table. Adding it first lets the deletion succeed."""
    yield _encode(NEW_TABLE, family, flags=CREATE)
    yield _encode(DELETE_TABLE, family)
    yield _encode(NEW_TABLE, family, flags=CREATE)
    hook = encode_attributes({_HOOK_NUMBER: _number(FORWARD), _HOOK_PRIORITY: _number(0)})
    chain = encode_attributes({_CHAIN_NAME: _CHAIN, _CHAIN_HOOK | NESTED: hook, _CHAIN_TYPE: "filter"})
    yield _encode(NEW_CHAIN, family, chain, CREATE)
    expressions = b"".join(map(_match_bridge, _MATCHES[family])) + _drop()
    rule = encode_attributes({RULE_CHAIN: _CHAIN, RULE_EXPRESSIONS | NESTED: expressions})
    yield _encode(NEW_RULE, family, rule, CREATE | APPEND)


def _match_bridge(key: int) -> bytes:
    name = encode_attributes({_DATA_VALUE: DOCKER_GATEWAY_BRIDGE.encode().ljust(_NAME_SIZE, b"\0")})
    load = _expression("meta", {1: _number(_REGISTER), 2: _number(key)})
    return load + _expression("cmp", {1: _number(_REGISTER), 2: _number(_EQUAL), 3 | NESTED: name})


def _drop() -> bytes:
    verdict = encode_attributes({_DATA_VERDICT | NESTED: encode_attributes({_VERDICT_CODE: _number(_DROP)})})
    return _expression("immediate", {1: _number(_VERDICT_REGISTER), 2 | NESTED: verdict})


def _expression(name: str, arguments: Mapping[int, bytes]) -> bytes:
    """`arguments` are numbered as in `enum nft_NAME_attributes`."""
    data = encode_attributes(arguments)
    element = encode_attributes({_EXPRESSION_NAME: name, _EXPRESSION_DATA | NESTED: data})
    return encode_attributes({_LIST_ELEMENT | NESTED: element})


def _number(value: int) -> bytes:
    return value.to_bytes(4, "big")


def _encode(kind: int, family: int, attributes: bytes = b"", flags: int = 0) -> _Message:
    """Each body starts with struct nfgenmsg, and names the table."""
    return (
        kind,
        bytes((family, 0, 0, 0)) + encode_attributes({_TABLE_NAME: GATEWAY_TABLE}) + attributes,
        flags,
    )


def _send(messages: list[_Message], *, commit: bool = True) -> None:
    request_batch(NETLINK_NETFILTER, SUBSYSTEM, messages, commit=commit)
