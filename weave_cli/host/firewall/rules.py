"""Our firewall ruleset. rule_values.py defines its names, chains.py expands it, own_rules.py applies it.

RULES is written as `iptables-save` prints it, so that comparing lines detects changes, with these extensions:

    {name}          a value, or with {name.field} one of its fields. For a list, the line appears once per
                    item; consecutive lines with the same names repeat together
    ...  if name    the line appears only if that is true or not empty; rules and jumps need their chain
    -I              the jump must be the first rule, ahead of Docker's; with -A it may be anywhere
    -L              the jump must follow the operator's rules, and precede only the default policy

The same lines serve ip6tables, with IPv6 addresses. All rules are in our own chains, which makes them easy to
remove. recorded_facts.py reads settings back from some of them, also from those of earlier releases.
"""

from __future__ import annotations

from typing import Final

FILTER = "filter"
MANGLE = "mangle"
NAT = "nat"
RAW = "raw"
#: Our jumps in these tables may be anywhere, or need only precede those of Docker, which appends its own.
UNORDERED_TABLES: Final = (NAT, RAW)

RULES: Final = """
*filter
:WEAVE-FORWARD
-I FORWARD -j WEAVE-FORWARD
# First, because with br_netfilter all frames between bridge ports pass here, and Docker's policy is DROP.
-A WEAVE-FORWARD -i weave -o weave -j ACCEPT
# No route leads to the bridge of an isolated network, so traffic between such bridges stays in one network.
-A WEAVE-FORWARD -i weavebr-+ -o weavebr-+ -j ACCEPT
-A WEAVE-FORWARD -i weavebr-+ -j DROP
-A WEAVE-FORWARD -o weavebr-+ -j DROP
-A WEAVE-FORWARD -i weave-wg -j DROP  if tunnel
-A WEAVE-FORWARD -i weaveex-+ -j WEAVE-EXPOSED  if own_interface
-A WEAVE-FORWARD -o weaveex-+ -j WEAVE-EXPOSED  if own_interface
# The responses of published ports to the connections that the chain WEAVE masquerades.
-A WEAVE-FORWARD -d {unmasqueraded} -i {outer_bridge} -o weave -m conntrack --ctstate DNAT --ctdir REPLY \
-j RETURN  if no_bridge_filter
# An exposed host routes into the network, but not for containers of isolated networks via the gateway bridge.
-A WEAVE-FORWARD -i {outer_bridge} -o weave -j DROP
# Docker does not isolate containers on the gateway bridge in IPv6 unless it manages ip6tables.
-A WEAVE-FORWARD -i docker_gwbridge -o docker_gwbridge -j DROP  if ipv6
# Repeats the rule of gateway_isolation.py, which `iptables-save` does not save.
-A WEAVE-FORWARD -i docker_gwbridge -o docker_gwbridge -m conntrack ! --ctstate DNAT -j DROP  if gateway_guard
# Masqueraded as this host, a container could otherwise inject frames into any network on other hosts.
-A WEAVE-FORWARD -i {bridge} ! -o {bridge} -j WEAVE-MESH-PORTS
-A WEAVE-FORWARD -d {exposed} -o weave -j WEAVE-ADMITTED
-A WEAVE-FORWARD {to_overlay}{not_bridged}-j WEAVE-STRAY

# Drops what --allow-from does not admit. The rest goes on to the operator's rules.
:WEAVE-EXPOSED  if own_interface
-A WEAVE-EXPOSED -i weaveex-+ -m conntrack --ctstate RELATED,ESTABLISHED --ctdir REPLY -j RETURN
# Local containers are never admitted, whatever their source address.
-A WEAVE-EXPOSED -i {container_side} -j DROP
-A WEAVE-EXPOSED -j MARK --set-xmark {mark}/0xffffffff  if admitted and no_mangle
-A WEAVE-EXPOSED {admitted.match}-o {admitted.device} -j RETURN
# Any router on the way to an admitted machine may report that a packet is too big.
-A WEAVE-EXPOSED -o weaveex-+ {icmp_error} -j RETURN  if admitted
-A WEAVE-EXPOSED -j DROP

# Explicit drops apply to routed traffic, as they do for Docker's bridges, but a default policy does not.
:WEAVE-ROUTED  if routes
-L FORWARD -j WEAVE-ROUTED
-A WEAVE-ROUTED -o weaveex-+ -j ACCEPT  if admitted
-A WEAVE-ROUTED -i weaveex-+ -m conntrack --ctstate RELATED,ESTABLISHED --ctdir REPLY -j ACCEPT  if admitted
-A WEAVE-ROUTED -d {exposed} -o weave -j ACCEPT
# Containers that use this host as their gateway, and the responses to them.
-A WEAVE-ROUTED -i weave ! -o weave -j ACCEPT  if exposed
-A WEAVE-ROUTED -o weave -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT  if exposed

# All frames from other hosts pass through this chain, so it is short, and the most common match is first.
:WEAVE-INPUT
-I INPUT -j WEAVE-INPUT
-A WEAVE-INPUT -i weave-wg -p udp -m udp --dport {vxlan_port} -j ACCEPT  if tunnel
# With route_localnet on, another machine on the link can send packets to 127.0.0.1.
-A WEAVE-INPUT -d {api_loopback}/32 -p tcp -m tcp --dport {api_port} -m addrtype ! --src-type LOCAL \
-m conntrack ! --ctstate RELATED,ESTABLISHED -m comment --comment "weave: no outside control" -j DROP
-A WEAVE-INPUT -d {own_interface.host} ! -i {own_interface.device} -j WEAVE-TO-EXPOSED
-A WEAVE-INPUT -i {bridge_pattern} -j WEAVE-FROM-CONTAINERS
-A WEAVE-INPUT -d {exposed_host} ! -i weave -j WEAVE-ADMITTED
# Frames for link-local MAC addresses enter through the port of Docker's bridge, unless it is guarded.
-A WEAVE-INPUT -i veth+ -m pkttype --pkt-type multicast -j WEAVE-MESH-PORTS
# The kernel's sockets cannot be bound to the `--host` address. WireGuard chooses its source address by route,
# and receives responses there.
-A WEAVE-INPUT {not_mesh_address}-p udp -m udp --dport {closed_port} -m conntrack ! --ctstate ESTABLISHED \
-m comment --comment "weave: only at {mesh_address}" -j DROP
# The VXLAN device accepts frames from any sender, so with a password only trusted hosts may reach it outside
# the tunnel. This host's own address is usually trusted, and any local user can send from it.
-A WEAVE-INPUT -p udp -m udp --dport {vxlan_port} -m addrtype --src-type LOCAL -j DROP  if trusted
# RETURN rather than ACCEPT, so that the host's own rules still apply.
-A WEAVE-INPUT -s {trusted} -p udp -m udp --dport {vxlan_port} -j RETURN  if some_untrusted
-A WEAVE-INPUT -p udp -m udp --dport {vxlan_port} -j DROP  if some_untrusted
-A WEAVE-INPUT -p udp -m udp --dport {frame_port} -j WEAVE-PEERS  if peer_source

# Without a password, the source address is all that tells a peer's frames from a stranger's.
:WEAVE-PEERS  if peer_source
-A WEAVE-PEERS {peer_source}-j RETURN
-A WEAVE-PEERS -s {sender.host} -p udp -m udp --sport {sender.port} --dport {mesh_port} -j RETURN
-A WEAVE-PEERS -j DROP

# Linux accepts packets for the host's address on an isolated network on any interface.
:WEAVE-TO-EXPOSED  if own_interface
-A WEAVE-TO-EXPOSED -i lo -j RETURN
-A WEAVE-TO-EXPOSED -i {container_side} -j DROP
-A WEAVE-TO-EXPOSED {admitted.match}-d {admitted.host} -j RETURN
-A WEAVE-TO-EXPOSED -m conntrack --ctstate RELATED -j RETURN  if admitted
-A WEAVE-TO-EXPOSED -j DROP

# Like WEAVE-EXPOSED and WEAVE-TO-EXPOSED, but for the automatic network.
:WEAVE-ADMITTED  if exposed
-A WEAVE-ADMITTED -m conntrack --ctstate RELATED,ESTABLISHED --ctdir REPLY -j RETURN
# DNAT comes from the operator's rules and from published ports.
-A WEAVE-ADMITTED -m conntrack --ctstate RELATED,DNAT -j RETURN
-A WEAVE-ADMITTED -i lo -j RETURN
-A WEAVE-ADMITTED -i {bridge} -m addrtype --dst-type LOCAL -j RETURN
-A WEAVE-ADMITTED {automatic_admission} -j RETURN
-A WEAVE-ADMITTED -j DROP

:WEAVE-EXPOSED-DNS  if admitted
-L INPUT -j WEAVE-EXPOSED-DNS
-A WEAVE-EXPOSED-DNS {admitted.match}-d {admitted.host} ! -i weave+ -p {protocol} -m {protocol} \
--dport {dns_port} -j ACCEPT

:WEAVE-FROM-CONTAINERS
-A WEAVE-FROM-CONTAINERS -i weaveex-+ -j WEAVE-MESH-PORTS  if own_interface
-A WEAVE-FROM-CONTAINERS -i {bridge} -j WEAVE-MESH-PORTS
# Hosts in the tunnel reach only the VXLAN device. Isolated networks reach nothing on the host.
-A WEAVE-FROM-CONTAINERS -i weave-wg -j DROP
-A WEAVE-FROM-CONTAINERS -i weavebr-+ -j DROP
# Containers on plugin networks send outbound traffic, including DNS queries, through the gateway bridge.
-A WEAVE-FROM-CONTAINERS -i {default_bridge} -p {protocol} -m {protocol} --dport {dns_port} -j ACCEPT  if ipv4
# The proxy also attaches containers of Docker's other networks, and weaveDNS is their only resolver.
-A WEAVE-FROM-CONTAINERS -d {dns}/32 -i {user_bridge} -p {protocol} -m {protocol} --dport {dns_port} \
-j ACCEPT

# Control, sleeve and VXLAN ports. Declared after the chains that jump to it, so that it can be removed.
:WEAVE-MESH-PORTS
-A WEAVE-MESH-PORTS -p tcp -m tcp --dport {mesh_port} -j DROP
-A WEAVE-MESH-PORTS -p udp -m udp --dport {udp_port} -j DROP

:WEAVE-OUTPUT  if filters_output
-I OUTPUT -j WEAVE-OUTPUT
# Trust is based on the source address. In IPv6, unlike IPv4, any user can send from any address
# (IP_FREEBIND).
-A WEAVE-OUTPUT -p udp -m udp --dport {udp_port} -m owner --socket-exists ! --uid-owner 0 \
-m addrtype ! --src-type LOCAL -j DROP  if ipv6 and password
# After a DNAT, this chain still sees the device of the route to the original destination.
-A WEAVE-OUTPUT {to_overlay}-m conntrack ! --ctstate DNAT -j WEAVE-STRAY

# Without a route to a network, its packets would leave unencrypted by the default route. Only chains that
# the last release also has jump here, so a rollback disables this chain.
:WEAVE-STRAY  if to_overlay
-A WEAVE-STRAY -o {inner_device} -j RETURN
# Real machines may have the same addresses, even hosts of the mesh.
-A WEAVE-STRAY -p udp -m udp --dport {udp_port} -j RETURN
-A WEAVE-STRAY -p tcp -m tcp --dport {mesh_port} -j RETURN
-A WEAVE-STRAY -m conntrack --ctstate RELATED,ESTABLISHED --ctdir REPLY -j RETURN
-A WEAVE-STRAY -d {routed} -j RETURN
-A WEAVE-STRAY -d {network_subnet} -m comment --comment "weave: network" -j {no_route}
-A WEAVE-STRAY -d {exposed} -j {no_route}

# Neighbouring hosts can also send packets to the address of Docker's bridge.
:WEAVE-DNS-GUARD  if dns
-A INPUT -j WEAVE-DNS-GUARD
-A WEAVE-DNS-GUARD ! -d {dns}/32 -j RETURN
-A WEAVE-DNS-GUARD -i lo -j RETURN
-A WEAVE-DNS-GUARD -i {bridge} -j RETURN
-A WEAVE-DNS-GUARD -i {foreign_bridge} -p {protocol} -m {protocol} --dport {dns_port} -j DROP
# A new Docker network works before the router has seen it.
-A WEAVE-DNS-GUARD -i br-+ -j RETURN
-A WEAVE-DNS-GUARD -p {protocol} -m {protocol} --dport {dns_port} -j DROP

*mangle
# deploy/systemd/boot_guard.py creates this chain at boot, and WEAVE-STRAY replaces it.
:WEAVE-BOOT  if never
-I POSTROUTING -j WEAVE-BOOT

# The tc filters of the host's interface on an isolated network drop routed packets without the mark. It is
# set after the filter table, where VPNs and the operator use marks of their own.
:WEAVE-MARK  if own_interface and mangle
-L POSTROUTING -j WEAVE-MARK
-A WEAVE-MARK ! -o weaveex-+ -j RETURN
-A WEAVE-MARK {admitted.match}-o {admitted.device} -j MARK --set-xmark {mark}/0xffffffff
-A WEAVE-MARK {icmp_error} -j MARK --set-xmark {mark}/0xffffffff  if admitted
# To those filters, the host's own packets look routed if a program has chosen their TTL.
-A WEAVE-MARK -m addrtype --src-type LOCAL -j MARK --set-xmark {mark}/0xffffffff

# POSTROUTING does not see where a packet came from, and the filter table may be flushed on its own.
:WEAVE-MARK-GUARD  if own_interface and mangle
-I FORWARD -j WEAVE-MARK-GUARD
-A WEAVE-MARK-GUARD ! -o weaveex-+ -j RETURN
-A WEAVE-MARK-GUARD -i {container_side} -j DROP
-A WEAVE-MARK-GUARD -m addrtype --src-type LOCAL -j DROP

*nat
# Docker inserts a rule at the top for each network that it creates, but those match other packets.
:WEAVE  if translates
-A POSTROUTING -j WEAVE
# A container responds to its neighbour over the bridge, where only br_netfilter could undo a DNAT. So the
# neighbour's connection must appear to come from this host, also if it goes to a published port.
-A WEAVE -s {exposed} -d {exposed} -o weave -m conntrack --ctstate DNAT -j MASQUERADE  if no_bridge_filter
-A WEAVE -s {unmasqueraded} -o {outer_bridge} -m conntrack --ctstate DNAT -m addrtype ! --src-type LOCAL \
-j MASQUERADE  if no_bridge_filter
-A WEAVE -o weave -j ACCEPT  if has_attached_bridge
# Containers have no route back to admitted machines, or to the host's other addresses.
-A WEAVE -o weaveex-+ -m mark --mark {mark} -j MASQUERADE  if own_interface
# Bridged traffic is not translated. On a bridge without an address, MASQUERADE would even drop it.
-A WEAVE -m physdev --physdev-is-bridged -j RETURN  if masqueraded and br_netfilter
-A WEAVE -s {masqueraded} -d {multicast} -j RETURN
-A WEAVE ! -s {masqueraded} -d {masqueraded} -j MASQUERADE
-A WEAVE -s {masqueraded} ! -d {masqueraded} -j MASQUERADE

:WEAVE-DNS  if moved_dns
-A PREROUTING -j WEAVE-DNS
# Docker's rule for a published port 53 matches all of the host's addresses.
-I PREROUTING -j WEAVE-DNS  if spare_dns
-A WEAVE-DNS -d {spare_dns}/32 -p {protocol} -m {protocol} --dport 53 -m addrtype --dst-type LOCAL \
-j DNAT --to-destination {spare_dns}:{spare_dns_port}
# Only for traffic from containers: for the host and others, a former address may belong to another machine.
-A WEAVE-DNS -i {foreign_bridge} -j RETURN
-A WEAVE-DNS -d {former_dns}/32 -i {dns_client_bridge} -p {protocol} -m {protocol} --dport 53 \
-j DNAT --to-destination {moved_dns}

:WEAVE-DNS-OUT  if spare_dns
-I OUTPUT -j WEAVE-DNS-OUT
-A WEAVE-DNS-OUT -d {spare_dns}/32 -p {protocol} -m {protocol} --dport 53 -m addrtype --dst-type LOCAL \
-j DNAT --to-destination {spare_dns}:{spare_dns_port}

# Hosts with trusted subnets use a different VXLAN port than those without, and each sends to its own port.
:WEAVE-TUNNEL  if tunnel
-A PREROUTING -j WEAVE-TUNNEL
-A WEAVE-TUNNEL -i weave-wg -p udp -m udp --dport {other_vxlan_port} -j REDIRECT --to-ports {vxlan_port}

*raw
# Connection tracking costs a tenth of the throughput between containers, and leaves stale entries on hosts
# that a container has left. Only a host that translates addresses needs it.
:WEAVE-NOTRACK  if needs_notrack
-A PREROUTING -j WEAVE-NOTRACK
-A WEAVE-NOTRACK -i weavebr-+ -j CT --notrack  if br_netfilter
# The operator may have given the bridge an address, and responses to this host must be tracked.
-A WEAVE-NOTRACK -i weave -m addrtype ! --dst-type LOCAL -j CT --notrack  if br_netfilter and needs_no_nat
# Packets to the other port are redirected in WEAVE-TUNNEL, which requires tracking.
-A WEAVE-NOTRACK -i weave-wg -p udp -m udp --dport {vxlan_port} -j CT --notrack  if tunnel

:WEAVE-NOTRACK-OUT  if tunnel
-A OUTPUT -j WEAVE-NOTRACK-OUT
# Any user can bind a socket to the tunnel's address. For the ports, see devices/vxlan.py.
-A WEAVE-NOTRACK-OUT -o weave-wg -p udp -m udp --sport 1024:65535 \
-m owner --socket-exists ! --uid-owner 0 -j DROP
-A WEAVE-NOTRACK-OUT -o weave-wg -j CT --notrack
# Frames for the tunnel leave through it or not at all, even if another program's routing rule comes first.
-A WEAVE-NOTRACK-OUT -d {tunnel_subnet} ! -o weave-wg -p udp -m udp --dport {vxlan_port} -j DROP
"""
