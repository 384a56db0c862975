"""Commands that let weave's traffic through a firewall. They only add rules. No I/O.

`sources` are the addresses or subnets that a rule admits. If there are none, it admits every machine.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from weave_cli.base.escaping import quote_word
from weave_cli.base.names import BRIDGE
from weave_cli.host.firewall.listed_rules import Blocker
from weave_cli.host.firewall.probe_results import DroppingChain, Port
from weave_cli.net.networks import BRIDGE_PREFIX

_NFT: Final = "iptables-nft"
_PERSIST_HINT: Final = "  # also add it to /etc/nftables.conf to make it permanent"
#: Saving the live rules instead would also save those of Docker and weave.
_IPTABLES_PERSIST_HINT: Final = (
    "  # lasts until a reboot: also add it to the rules that are loaded at boot, ahead of the one that blocks"
    " (see /etc/iptables or /etc/sysconfig)"
)


def accept_before(blocker: Blocker, program: str, sources: Sequence[str]) -> str:
    """Return the command that makes an exception to a rule. The rules ahead of it still apply."""
    rule = blocker.rule
    protocol, number = blocker.port
    host = f" {rule.peer_option} {','.join(sources)}" if sources else ""
    end = "--sport" if blocker.drops_replies else "--dport"
    return (
        f"{program} -I {rule.chain} {rule.number}{host} -p {protocol} {end} {number} -j ACCEPT"
        f"{_IPTABLES_PERSIST_HINT}"
    )


def accept_forwarding(program: str, bridges: Sequence[str]) -> str:
    """Return the command that leaves the filtering of Docker's bridges to Docker's own table."""
    rules = (f"-A FORWARD {end} {quote_word(bridge)} -j ACCEPT" for bridge in bridges for end in ("-i", "-o"))
    return "; ".join(f"{program} {rule}" for rule in rules)


def allow_in_ufw(ports: Sequence[Port], sources: Sequence[str], *, denied_on: str) -> str:
    """`denied_on` is the device on which a rule of the operator denies the ports; empty if none does."""
    if not denied_on and not sources:
        return "; ".join(f"ufw allow {number}/{protocol}" for protocol, number in ports)
    # A plain `ufw allow` would come after that rule, or replace it.
    allow = f"ufw prepend allow in on {quote_word(denied_on)}" if denied_on else "ufw allow"
    return "; ".join(
        f"{allow} from {source} to any port {number} proto {protocol}"
        for source in sources or ["any"]
        for protocol, number in ports
    )


def accept_bridges(dropping_chain: DroppingChain) -> str:
    """Return the command that lets containers on one host reach each other."""
    if dropping_chain.is_firewalld:
        return _trust_devices((BRIDGE, f"{BRIDGE_PREFIX}+"))
    if dropping_chain.is_iptables:
        end = f" -o {BRIDGE}" if dropping_chain.is_leaving else ""
        return f"{_insert_with_iptables(dropping_chain)} -i {BRIDGE}{end} -j ACCEPT{_IPTABLES_PERSIST_HINT}"
    if dropping_chain.family == "bridge":
        return f"{dropping_chain.insert} meta ibrname {BRIDGE} accept{_PERSIST_HINT}"
    both_ways = dropping_chain.is_leaving
    rules = [
        f"{dropping_chain.insert} 'iifname {name}{f' oifname {name}' if both_ways else ''} accept'"
        for name in (BRIDGE, f'"{BRIDGE_PREFIX}*"')
    ]
    return "; ".join(rules) + _PERSIST_HINT


def open_ports(
    dropping_chain: DroppingChain | None,
    ports: Sequence[Port],
    sources: Sequence[str],
    *,
    zone: str,
    is_ipv6: bool,
) -> str:
    """Return the command that opens ports to other hosts.

    `dropping_chain` is None outside nftables. `zone` is the firewalld zone of the device to other hosts.
    """
    if dropping_chain is None or dropping_chain.is_iptables:
        match = f" -s {','.join(sources)}" if sources else ""
        return _accept_ports(_insert_with_iptables(dropping_chain) + match, ports) + _IPTABLES_PERSIST_HINT
    if dropping_chain.is_firewalld:
        rule = f"rule family={'ipv6' if is_ipv6 else 'ipv4'}"
        options = [
            f"--add-rich-rule='{rule} source address={source} port port={number} protocol={name} accept'"
            for source in sources
            for name, number in ports
        ] or [f"--add-port={number}/{name}" for name, number in ports]
        return _configure_firewalld(" ".join(options), zone=zone)
    match = f" {'ip6' if is_ipv6 else 'ip'} saddr '{{ {', '.join(sources)} }}'" if sources else ""
    return (
        "; ".join(f"{dropping_chain.insert}{match} {name} dport {number} accept" for name, number in ports)
        + _PERSIST_HINT
    )


def accept_from(
    devices: Sequence[str], port: Port, dropping_chain: DroppingChain | None, *, address: str, zone: str
) -> str:
    """Return the command that opens a port to local containers, whose packets arrive on these devices.

    `address` is the one that they send to, and `zone` the firewalld zone that rejects them.
    """
    protocol, number = port
    if dropping_chain is not None and dropping_chain.is_firewalld:
        rule = f"rule family=ipv4 destination address={address} port port={number} protocol={protocol} accept"
        return _configure_firewalld(f"--add-rich-rule='{rule}'", zone=zone)
    if dropping_chain is None or dropping_chain.is_iptables:
        insert = _insert_with_iptables(dropping_chain)
        return (
            "; ".join(_accept_ports(f"{insert} -i {device}", [port]) for device in devices)
            + _IPTABLES_PERSIST_HINT
        )
    rule = f"'iifname {{ {', '.join(devices)} }} {protocol} dport {number} accept'"
    return f"{dropping_chain.insert} {rule}{_PERSIST_HINT}"


def _trust_devices(devices: Sequence[str]) -> str:
    return _configure_firewalld(" ".join(f"--zone=trusted --change-interface={device}" for device in devices))


def _insert_with_iptables(dropping_chain: DroppingChain | None) -> str:
    if dropping_chain is None:
        return "iptables-legacy -I INPUT"
    return f"{_NFT} -t {dropping_chain.table} -I {dropping_chain.base_chain}"


def _configure_firewalld(change: str, *, zone: str = "") -> str:
    if zone:
        change = f"--zone={zone} {change}"
    return f"firewall-cmd --permanent {change}; firewall-cmd {change}"


def _accept_ports(command: str, ports: Sequence[Port]) -> str:
    return "; ".join(f"{command} -p {name} --dport {number} -j ACCEPT" for name, number in ports)
