"""Sets up a configuration of the combination matrix on lab hosts."""

from __future__ import annotations

import json
import re
import subprocess
from dataclasses import dataclass
from functools import partial
from typing import Final, NamedTuple

from tests.lab.combinations.rows import Configuration
from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.harness.systemd import boot_with_systemd
from tests.lab.helpers.checks import until
from tests.lab.helpers.isolation_probes import Namespace
from tests.lab.helpers.operations import at_once, networks, report, wait_for_connections, write_password
from tests.lab.helpers.other_builds import install_release_environment
from weave_cli.net.ipv6 import MIN_IPV6_MTU

LOW_MTU: Final = 1280
#: As in some clouds.
LOW_UNDERLAY_MTU: Final = 1400
NETWORK: Final = "shop"
#: The alias of all containers on NETWORK.
ALIAS: Final = "store"
#: Docker 20.10 turns IPv6 off in containers, and any container can be started without that.
_LINK_LOCAL: Final = "--sysctl net.ipv6.conf.all.disable_ipv6=0"
#: In the route to a network on which the host is exposed.
_EXPOSURE_MTU: Final = re.compile(r" mtu (\d+) hoplimit ")


class Address(NamedTuple):
    device: str
    ip: str
    mtu: int

    @property
    def family(self) -> int:
        return 6 if ":" in self.ip else 4

    @property
    def is_link_local(self) -> bool:
        return self.ip.startswith("fe80:")


def list_addresses(namespace: Namespace) -> list[Address]:
    """The addresses in a network namespace, without those of the loopback device."""
    output = subprocess.check_output(["nsenter", f"--net={namespace.path}", "ip", "-j", "address"])
    return [
        Address(link["ifname"], entry["local"], link["mtu"])
        for link in json.loads(output.decode(errors="replace"))  # device names need not be UTF-8
        for entry in link["addr_info"]
        if link["ifname"] != "lo"
    ]


@dataclass(frozen=True, slots=True)
class Container:
    host: LabHost
    name: str
    namespace: Namespace

    def weave_address(self, family: int) -> Address:
        (address,) = (
            address
            for address in list_addresses(self.namespace)
            if address.device.startswith("ethwe") and address.family == family and not address.is_link_local
        )
        return address


class Deployment:
    """A mesh with one container for each host and network, and a host that is not a member."""

    def __init__(self, lab: Lab, config: Configuration) -> None:
        self.lab = lab
        self.config = config
        self.members = lab.hosts(3 if config.encryption == "trusted" else 2)
        self.outsider = lab.host(len(self.members) + 1)
        self.container_families = (4, 6) if config.ipv6 else (4,)
        self._dns_args = "" if config.dns_default else "$(weave dns-args)"
        self.shared: list[Container] = []
        """The containers on the automatic network, in the order of `members`."""
        self.isolated: list[Container] = []
        for host in (*self.members, self.outsider):
            lab.set_families(host, *config.families)
            if config.mtu == "underlay":
                lab.set_mtu(host, LOW_UNDERLAY_MTU)
        if config.services:
            at_once(*(partial(boot_with_systemd, host) for host in self.members))

    def address(self, host: LabHost, family: int | None = None) -> str:
        """The host's underlay address, by default in the family of the mesh."""
        is_ipv6 = (family or self.config.mesh_family) == 6
        return self.lab.switch.address6(host.number) if is_ipv6 else host.ip

    def start(self) -> None:
        first, *others = self.members
        weave = "weave"
        if self.config.release != "current":
            weave, *_ = [install_release_environment(host, self.config.release) for host in self.members]
        if self.config.dns_default:
            at_once(*(partial(self._make_dns_default, host) for host in self.members))
        self._launch(weave, first, "--encrypt" if self.config.has_invitations else "")
        at_once(*(partial(self._join, weave, host) for host in others))
        for host in self.members:
            wait_for_connections(host, len(others), timeout=60)
        self.shared = at_once(*(partial(self._run_shared, host) for host in self.members))
        if self.config.expose:
            first.run("weave expose -h gateway.weave.local")
        if self.config.network != "automatic":
            options = "--internal " * (self.config.network == "internal") + "--ipv6 " * self.config.ipv6
            first.run(f"weave network create {options}{NETWORK}")
            self.isolated = at_once(*(partial(self._run_isolated, host) for host in self.members))

    def enable_recent_features(self) -> None:
        """Turn on what some of the releases in the matrix lack."""
        if self.config.expose_network:
            source = f"{self.outsider.ip}/32"
            if self.config.ipv6 and 6 in self.config.families:
                self.members[0].run("sysctl -w net.ipv6.conf.all.forwarding=1")
                source += f",{self.address(self.outsider, 6)}/128"
            options = f"--network {NETWORK} --allow-from {source}" if self.isolated else "--dns"
            self.members[0].run(f"weave expose {options}")
        if self.config.discovery:
            for arguments in ("weave", f"--real-names {NETWORK}") if self.isolated else ("weave",):
                self.members[0].run(f"weave discovery enable {arguments}")

    def has_settled_mtu(self) -> bool:
        """The MTU changes if the hosts connect by the other IP version after a restart."""
        reports = [report(host)["Router"]["Mtu"] for host in self.members]
        allowed = max(min(mtu["Narrowest"] for mtu in reports), MIN_IPV6_MTU)
        actual = {mtu["Value"] for mtu in reports}
        actual.update(container.weave_address(4).mtu for container in (*self.shared, *self.isolated))
        actual.update(map(int, _EXPOSURE_MTU.findall(self.members[0].run("ip route"))))
        return actual == {LOW_MTU if self.config.mtu == "option" else allowed}

    def run_bystander(self) -> Container:
        """Start another container on the first host's automatic network, with link-local addresses."""
        return self.run_container(self.members[0], "bystander", f"--net=weave {_LINK_LOCAL}")

    def close(self) -> None:
        """Undo what the lab's cleanup does not. Docker keeps its default name server until it restarts."""
        if self.config.services:
            for host in self.members:
                host.replace()  # removes systemd
        elif self.config.dns_default:
            for host in self.members:
                host.run("weave reset --force", timeout=180)
                host.restart_engine()

    def _make_dns_default(self, host: LabHost) -> None:
        host.run("weave dns-default enable --no-fallback")
        host.restart_engine()

    def _join(self, weave: str, host: LabHost) -> None:
        first = self.members[0]
        arguments = f"--wait {self.address(first)}"
        if self.config.has_invitations:
            option = f"--dial {self.address(host)}" if self.config.encryption == "dialled" else ""
            arguments = f"--join {first.run(f'weave invite -q {option}')}"
        self._launch(weave, host, arguments)

    def _launch(self, weave: str, host: LabHost, arguments: str) -> None:
        config = self.config
        is_first = host is self.members[0]
        # A host that joins gets this option from the inviter.
        options = ["--ipv6"] if config.ipv6 and (is_first or not config.has_invitations) else []
        if config.ephemeral and not is_first:
            options.append("--ephemeral=10m")
        if config.no_shortcut:
            options.append("--no-shortcut")
        if config.encryption in ("password", "trusted"):
            options.append(write_password(host, "corr3ct-h0rse"))
        if config.encryption == "trusted" and host in self.members[:2]:
            bits = 128 if config.mesh_family == 6 else 32
            subnets = ",".join(f"{self.address(trusted)}/{bits}" for trusted in self.members[:2])
            options.append(f"--trusted-subnets {subnets}")
        if config.bind == "address":
            options.append(f"--host {self.address(host)}")
        elif config.bind == "family":
            options.append("--host ::" if config.mesh_family == 6 else "--host 0.0.0.0")
        variables = f"WEAVE_MTU={LOW_MTU}" if config.mtu == "option" else ""
        host.run(f"{variables} {weave} launch {' '.join(options)} {arguments}", timeout=180)
        if config.services:
            host.run(f"{weave} install-service", timeout=180)

    def _run_shared(self, host: LabHost) -> Container:
        name = f"web{host.number}"
        if self.config.attach == "proxy":
            return self.run_container(host, name, "")
        if self.config.attach == "plugin":
            return self.run_container(host, name, f"--net=weave {self._dns_args}")
        container = self.run_container(host, name, f"-h {name}.weave.local {self._dns_args}")
        host.run(f"weave attach {name}")
        return container

    def _run_isolated(self, host: LabHost) -> Container:
        until(lambda: NETWORK in networks(host), 30, f"{host.name} has network {NETWORK}")
        aliases = f"--network-alias {ALIAS} --network-alias {ALIAS}{host.number}"
        dns_args = self._prepare_internal_dns(host) if self.config.network == "internal" else self._dns_args
        return self.run_container(
            host, f"db{host.number}", f"--net={NETWORK} {aliases} {_LINK_LOCAL} {dns_args}"
        )

    def _prepare_internal_dns(self, host: LabHost) -> str:
        """Return the options that docs/reference/networks.md gives for DNS on an internal network."""
        pools = json.loads(host.run(f"docker network inspect {NETWORK}"))[0]["IPAM"]["Config"]
        (subnet,) = (pool["Subnet"] for pool in pools if ":" not in pool["Subnet"])
        server = subnet.partition("/")[0]
        if self.config.engine != "20.10":
            return f"--dns={server}"
        # Debian's build forwards no queries from an internal network.
        host.run(f"echo nameserver {server} >/tmp/resolv.conf")
        return f"--dns={server} -v /tmp/resolv.conf:/etc/resolv.conf:ro"

    def run_container(self, host: LabHost, name: str, options: str) -> Container:
        docker = "docker $(weave config)" if self.config.attach == "proxy" else "docker"
        # The first use of the proxy may start it.
        host.run(f"{docker} run -d --init --name {name} {options} busybox sleep 1d", timeout=180)
        return Container(host, name, Namespace.of(host, name))
