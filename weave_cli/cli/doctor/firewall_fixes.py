"""Commands that let weave's traffic through a firewall. They only add rules. No I/O.

`hosts` are the addresses or subnets that a rule applies to. If there are none, it applies to every machine.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from weave_cli.base.constants import BRIDGE
from weave_cli.base.escaping import quote_word
from weave_cli.base.fixes import Fix, advise, allow_traffic, decide
from weave_cli.host.firewall.listed_rules import Blocker
from weave_cli.host.firewall.probe_results import DroppingChain, Port
from weave_cli.host.firewall.program_names import omit_suffix
from weave_cli.net.networks import BRIDGE_PREFIX

_PERSIST_HINT: Final = "also add it to /etc/nftables.conf to make it permanent"
#: Saving the live rules instead would also save those of Docker and weave.
_IPTABLES_PERSIST_HINT: Final = (
    "lasts until a reboot: also add it to the rules that are loaded at boot, ahead of the one that blocks"
    " (see /etc/iptables or /etc/sysconfig)"
)


class Rules(NamedTuple):
    """Commands that add rules. In both methods, `suffix` is what the names of the host's iptables lack."""

    commands: Sequence[str]
    remark: str = ""

    def to_paste(self, suffix: str) -> Fix:
        """Only for rules that are limited to weave's own ports or devices."""
        commands = (omit_suffix(command, suffix) for command in self.commands)
        return allow_traffic(*commands) + advise(self.remark)

    def to_decide(self, suffix: str, cost: str, *, when: str = "To go ahead") -> Fix:
        return decide(cost, omit_suffix("; ".join(self.commands), suffix), when=when) + advise(self.remark)


def accept_before(blocker: Blocker, program: str, hosts: Sequence[str]) -> Rules:
    """Make an exception to a rule. The rules ahead of it still apply."""
    rule = blocker.rule
    protocol, number = blocker.port
    host = f" {rule.peer_option} {','.join(hosts)}" if hosts else ""
    end = "--sport" if blocker.drops_replies else "--dport"
    command = f"{program} -I {rule.chain} {rule.number}{host} -p {protocol} {end} {number} -j ACCEPT"
    return Rules([command], _IPTABLES_PERSIST_HINT)


def accept_forwarding(program: str, bridges: Sequence[str]) -> Rules:
    """Leave the filtering of Docker's bridges to Docker's own table."""
    matches = (f"{end} {quote_word(bridge)}" for bridge in bridges for end in ("-i", "-o"))
    return Rules(
        [f"{program} -A FORWARD {match} -j ACCEPT" for match in matches],
        "repeat for new Docker networks; a policy that Docker has set ends at the next reboot",
    )


def allow_in_ufw(ports: Sequence[Port], hosts: Sequence[str], *, denied_on: str) -> Rules:
    """`denied_on` is the device on which a rule of the operator denies the ports; empty if none does."""
    if not denied_on and not hosts:
        return Rules([f"ufw allow {number}/{protocol}" for protocol, number in ports])
    # A plain `ufw allow` would come after that rule, or replace it.
    allow = f"ufw prepend allow in on {quote_word(denied_on)}" if denied_on else "ufw allow"
    return Rules(
        [
            f"{allow} from {host} to any port {number} proto {protocol}"
            for host in hosts or ["any"]
            for protocol, number in ports
        ]
    )


def allow_out_in_ufw(ports: Sequence[Port], device: str) -> Rules:
    allow = f"ufw prepend allow out on {quote_word(device)}"
    return Rules([f"{allow} to any port {number} proto {protocol}" for protocol, number in ports])


def accept_bridges(dropping_chain: DroppingChain) -> Rules:
    """Let containers on one host reach each other."""
    if dropping_chain.is_firewalld:
        changes = (f"--change-interface={device}" for device in (BRIDGE, f"{BRIDGE_PREFIX}+"))
        return _configure_firewalld(changes, zone="trusted")
    both_ways = dropping_chain.is_leaving
    if dropping_chain.is_iptables:
        return _insert_with_iptables(dropping_chain, [f"-i {BRIDGE}{f' -o {BRIDGE}' if both_ways else ''}"])
    if dropping_chain.family == "bridge":
        return _insert_with_nft(dropping_chain, [f"meta ibrname {BRIDGE}"])
    names = (BRIDGE, f'"{BRIDGE_PREFIX}*"')
    matches = [f"iifname {name}{f' oifname {name}' if both_ways else ''}" for name in names]
    return _insert_with_nft(dropping_chain, matches)


def open_ports(
    dropping_chain: DroppingChain | None,
    ports: Sequence[Port],
    hosts: Sequence[str],
    *,
    zone: str,
    is_ipv6: bool,
) -> Rules:
    """Open ports to other hosts.

    `dropping_chain` is None outside nftables. `zone` is the firewalld zone of the device to other hosts.
    """
    if dropping_chain is None or dropping_chain.is_iptables:
        source = f"-s {','.join(hosts)} " if hosts else ""
        matches = [f"{source}-p {name} --dport {number}" for name, number in ports]
        return _insert_with_iptables(dropping_chain, matches, is_ipv6=is_ipv6)
    if dropping_chain.is_firewalld:
        rule = f"rule family={'ipv6' if is_ipv6 else 'ipv4'}"
        options = [
            f"--add-rich-rule='{rule} source address={host} port port={number} protocol={name} accept'"
            for host in hosts
            for name, number in ports
        ] or [f"--add-port={number}/{name}" for name, number in ports]
        return _configure_firewalld(options, zone=zone)
    source = f"{'ip6' if is_ipv6 else 'ip'} saddr {{ {', '.join(hosts)} }} " if hosts else ""
    return _insert_with_nft(dropping_chain, [f"{source}{name} dport {number}" for name, number in ports])


def accept_outgoing(dropping_chain: DroppingChain | None, ports: Sequence[Port], *, is_ipv6: bool) -> Rules:
    """Let this host send to these ports. Not for firewalld, whose table only firewalld may change."""
    if dropping_chain is None or dropping_chain.is_iptables:
        matches = [f"-p {name} --dport {number}" for name, number in ports]
        return _insert_with_iptables(dropping_chain, matches, is_ipv6=is_ipv6, legacy_chain="OUTPUT")
    return _insert_with_nft(dropping_chain, [f"{name} dport {number}" for name, number in ports])


def accept_from(
    dropping_chain: DroppingChain | None,
    ports: Sequence[Port],
    devices: Sequence[str],
    *,
    address: str,
    zone: str,
) -> Rules:
    """Open ports at an IPv4 address of this host to these devices, whose names may end with the wildcard `+`.

    `zone` is the firewalld zone that rejects their packets.
    """
    if dropping_chain is None or dropping_chain.is_iptables:
        matches = [
            f"-i {quote_word(device)} -d {address} -p {name} --dport {number}"
            for device in devices
            for name, number in ports
        ]
        return _insert_with_iptables(dropping_chain, matches)
    if dropping_chain.is_firewalld:
        rule = f"rule family=ipv4 destination address={address}"
        options = (
            f"--add-rich-rule='{rule} port port={number} protocol={name} accept'" for name, number in ports
        )
        return _configure_firewalld(options, zone=zone)
    # A set cannot contain wildcards before nftables 1.0.3.
    matches = [
        f'iifname "{device.replace("+", "*")}" ip daddr {address} {name} dport {number}'
        for device in devices
        for name, number in ports
    ]
    return _insert_with_nft(dropping_chain, matches)


def _insert_with_iptables(
    dropping_chain: DroppingChain | None,
    matches: Sequence[str],
    *,
    is_ipv6: bool = False,
    legacy_chain: str = "INPUT",
) -> Rules:
    program = "ip6tables" if is_ipv6 else "iptables"
    insert = f"{program}-legacy -I {legacy_chain}"
    if dropping_chain is not None:
        insert = f"{program}-nft -t {dropping_chain.table} -I {dropping_chain.base_chain}"
    return Rules([f"{insert} {match} -j ACCEPT" for match in matches], _IPTABLES_PERSIST_HINT)


def _insert_with_nft(dropping_chain: DroppingChain, matches: Sequence[str]) -> Rules:
    place = " ".join(
        map(quote_word, (dropping_chain.family, dropping_chain.table, dropping_chain.base_chain))
    )
    rules = (quote_word(f"{match} accept") for match in matches)
    return Rules([f"nft insert rule {place} {rule}" for rule in rules], _PERSIST_HINT)


def _configure_firewalld(options: Iterable[str], *, zone: str) -> Rules:
    change = " ".join([f"--zone={zone}", *options] if zone else options)
    return Rules([f"firewall-cmd --permanent {change}", f"firewall-cmd {change}"])
