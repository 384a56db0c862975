"""Every fix, hint and recipe that opens access, or stops or removes something.

test_risky_advice.py runs the steps in this order. tests/surface/test_risky_advice.py finds the commands in
the source and the docs, and fails unless each one is listed here.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from tests.lab.doctor import advice_steps as steps


class Row(NamedTuple):
    advice: str
    """Entries of the form `FILE KIND [COUNT]`, separated by commas."""
    step: Callable[[steps.Scene], None] | None = None
    reason: str = ""
    """Why the advice is safe, if no step runs it."""


def safe(reason: str, advice: str) -> Row:
    return Row(advice, reason=reason)


ROWS = (
    Row("firewall_fixes.py open", steps.admit_the_peer_over_ssh),
    Row("firewall_fixes.py open", steps.make_an_exception),
    Row("attach/address_fixes.py restart, engine/restart_advice.py remove", steps.end_a_conflict),
    Row(
        "router_api/report/networks.py remove, guides/moving.md stop 3, guides/moving.md remove 3",
        steps.replace_a_local_network,
    ),
    Row("checks/devices.py restart", steps.restart_containers),
    Row("lifecycle/pending.py restart", steps.recreate_the_default_network),
    Row(
        """router_api/report/advice.py remove 4, checks/daemons.py remove, checks/host.py remove,
        checks/subnets.py remove 2, lifecycle/checks/host.py remove, lifecycle/checks/daemons.py remove,
        lifecycle/operations/swarm_plugin.py remove, host/firewall/gateway_isolation.py remove""",
        steps.try_removals,
    ),
    Row(
        "lifecycle/gateway_advice.py restart 2, lifecycle/gateway_advice.py remove 3",
        steps.recreate_the_gateway_bridge,
    ),
    safe(
        "advise_on_restart words it, as for the steps above",
        """attach/address_fixes.py restart 2, checks/containers.py restart 2,
        checks/docker_dns.py restart, checks/duplicates.py restart, checks/leftover_services.py restart,
        checks/mtu.py restart, checks/multicast.py restart 2,
        lifecycle/operations/gateway_bridge.py restart""",
    ),
    safe(
        "ufw, nft and firewalld get the same sources as iptables; test_custom_firewalls.py runs them",
        "firewall_fixes.py open 5, guides/troubleshooting.md open 4",
    ),
    safe(
        "it accepts only packets of local bridges, or leaves them to Docker's own rules; no mesh port opens",
        "firewall_fixes.py open 4, host/firewall/guest_bridges.py open",
    ),
    safe(
        "it is prose that limits the ports to the other hosts",
        """README.md open, router_api/report/advice.py open 4, router_api/report/host_states.py open,
        guides/troubleshooting.md open""",
    ),
    safe(
        "these ports belong to an encrypted mesh, which refuses other machines",
        """lifecycle/membership/join.py open, daemon/router_options.py open, guides/launch.md open,
        guides/https.md open""",
    ),
    safe(
        "admitting clients is its purpose, and it names them",
        """guides/expose.md open 4, guides/ipv6.md open, reference/expose.md open 2,
        router/http/access.py open, router_api/report/advice.py open""",
    ),
    safe("a comment that states the effect, and a pattern that reads rules", "checks/firewall.py open 2"),
    safe(
        "the text says first that containers stop, and that those with --rm are deleted",
        """base/docker_service.py engine 2, cli/dns_default/changes.py engine, checks/docker.py engine,
        checks/docker_dns.py engine 3, checks/gateway.py engine 2, checks/resolvers.py engine 4,
        lifecycle/gateway_advice.py engine, lifecycle/operations/gateway_bridge.py engine,
        cli/commands/network_actions.py stop, checks/subnets.py stop,
        router_api/report/address_conflicts.py stop, guides/dns-setup.md engine, tutorial.md engine 2,
        guides/backup.md stop 2""",
    ),
    safe(
        "it follows 'weave dns-default enable', which prints what a restart of Docker costs",
        "cli/framework/examples.py engine, guides/backup.md engine",
    ),
    safe("it only names the snap's form of a command", "cli/framework/engine_check.py engine"),
    safe(
        "it is prose without a command: the operator chooses how to stop the containers",
        "host/firewall/gateway_isolation.py stop",
    ),
    safe(
        "it affects only weave's own containers, plugin, devices or installation",
        """daemon_commands.py stop, deploy/router_call.py stop, deploy/legacy.py remove,
        checks/daemons.py remove 2, lifecycle/checks/daemons.py remove, checks/leftovers.py remove 3,
        checks/foreign_addresses.py remove 2, guides/install.md remove, guides/upgrades.md remove""",
    ),
    safe(
        "it removes state that Docker no longer uses", "checks/firewall.py remove 2, checks/plugin.py remove"
    ),
    safe(
        "the container keeps its data, and is connected again or has a surplus network",
        """attach/address_fixes.py remove 2, attach/container.py remove, checks/missing_hubs.py remove,
        checks/containers.py remove, lifecycle/pending.py remove, guides/compat.md remove 2""",
    ),
    safe(
        "the text names what is removed or disconnected, and leaves the decision to the operator",
        """checks/devices.py remove, checks/leftover_services.py remove, host/devices/tap.py remove,
        host/devices/wireguard.py remove, lifecycle/handover.py remove, lifecycle/reset.py remove 3,
        lifecycle/operations/swarm_plugin.py remove, guides/plugin.md remove 2""",
    ),
    safe(
        "it affects only the containers of the page's own example, as the text says",
        """README.md remove, tutorial.md remove 2, tutorial.md stop, guides/compose.md remove 2,
        guides/host-down.md remove, guides/https.md remove, guides/https.md stop""",
    ),
)
