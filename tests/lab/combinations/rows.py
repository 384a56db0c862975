"""The combination matrix: configurations in which every pair of settings occurs at least once.

To add an option, add a field to `Configuration`, apply it in deployment.py, and extend the table until
tests/unit/lab/test_combinations.py finds no missing pair.
"""

from __future__ import annotations

import re
from typing import Any, Final, Literal, NamedTuple


class Configuration(NamedTuple):
    """How a mesh is launched and used."""

    engine: Literal["20.10", "28.5"]
    underlay: Literal["ipv4", "ipv6", "dual"]
    encryption: Literal["none", "password", "trusted", "invited", "dialled"]
    """trusted: a password, two hosts that trust each other, and a third that is not trusted.

    invited: `--encrypt` on the first host, and `--join` on the others. dialled: the same with
    `weave invite --dial`.
    """
    network: Literal["automatic", "isolated", "internal"]
    """The kind of network that is used besides the automatic one."""
    bind: Literal["all", "address", "family"]
    """`--host`: not given, the host's address, or the wildcard address of one family."""
    mtu: Literal["default", "option", "underlay"]
    """What lowers the MTU: WEAVE_MTU, or the link between the hosts."""
    attach: Literal["plugin", "proxy", "attach"]
    release: Literal["current", "fd6526b6", "6cb0f3da"]
    """The code that launches the hosts. An earlier release is then upgraded."""
    ipv6: bool = False
    """Containers have IPv6 addresses."""
    expose: bool = False
    dns_default: bool = False
    """Containers get weaveDNS from `weave dns-default` instead of `weave dns-args`."""
    forward: bool = False
    """`weave forward` is checked."""
    ephemeral: bool = False
    """All hosts but the first are ephemeral."""
    no_shortcut: bool = False
    discovery: bool = False
    """The first host serves each network with `weave discovery`, the isolated one with `--real-names`."""
    expose_network: bool = False
    """The first host runs `weave expose --network` with `--allow-from`; on the automatic one, `--dns`."""
    services: bool = False
    """Router and plugin are systemd services (`weave install-service`) instead of containers."""
    isolate_containers: bool = False
    """A further network has `--isolate-containers`. It is internal and exposed like the other one."""
    ip_range: bool = False
    """A further network has `--ip-range`. It is internal, has IPv6 and is exposed like the other one."""
    only_networks: bool = False
    """At the end, the last host is relaunched with `--only-networks` for a further network."""

    @property
    def families(self) -> tuple[int, ...]:
        """The IP versions of the hosts' addresses."""
        return {"ipv4": (4,), "ipv6": (6,), "dual": (4, 6)}[self.underlay]

    @property
    def mesh_family(self) -> int:
        """The IP version by which the hosts connect."""
        return max(self.families) if self.bind == "all" else min(self.families)

    @property
    def has_password(self) -> bool:
        return self.encryption != "none"

    @property
    def has_invitations(self) -> bool:
        return self.encryption in ("invited", "dialled")

    @property
    def label(self) -> str:
        """The engine and what differs from the default."""
        changed = [
            name if value is True else f"{name}_{value}"
            for name, value, default in zip(self._fields[1:], self[1:], DEFAULT[1:], strict=True)
            if value != default
        ]
        return "-".join([self.engine, *(changed or ["default"])])


DEFAULT: Final = Configuration("28.5", "ipv4", "none", "automatic", "all", "default", "plugin", "current")


def _parse(table: str) -> tuple[Configuration, ...]:
    """Each row has the settings without a default in their order, and below them those that are on."""
    count = len(Configuration._fields) - len(Configuration._field_defaults)
    rows: list[list[Any]] = [row.split() for row in re.split(r"\n(?! )", table.strip())]
    on: Any = True
    return tuple(Configuration(*row[:count])._replace(**dict.fromkeys(row[count:], on)) for row in rows)


#: CI runs the first one, and `make night` the others.
ALL: Final = _parse("""
28.5  dual invited  isolated  all     default  plugin current
      ipv6 expose forward discovery expose_network
20.10 ipv6 dialled  automatic family  default  proxy  current
      ipv6 discovery
20.10 ipv4 dialled  isolated  address option   plugin fd6526b6
      expose forward ephemeral expose_network services isolate_containers only_networks
20.10 ipv4 invited  isolated  family  underlay attach current
      ipv6 discovery expose_network isolate_containers ip_range
20.10 dual none     automatic address option   attach 6cb0f3da
      ipv6 expose discovery ip_range only_networks
20.10 ipv4 password automatic address default  proxy  6cb0f3da
      dns_default no_shortcut expose_network ip_range
20.10 ipv4 trusted  internal  all     default  attach fd6526b6
      expose forward
28.5  dual dialled  internal  all     underlay attach 6cb0f3da
      dns_default no_shortcut services ip_range
28.5  ipv6 invited  internal  address option   plugin 6cb0f3da
      dns_default no_shortcut expose_network services
28.5  ipv6 invited  automatic all     default  proxy  fd6526b6
      ipv6 forward ephemeral no_shortcut ip_range only_networks
28.5  ipv6 none     isolated  all     default  plugin fd6526b6
      dns_default expose_network services isolate_containers
28.5  ipv4 none     internal  family  underlay proxy  current
      expose dns_default forward ephemeral no_shortcut
28.5  ipv6 password isolated  all     option   attach current
      expose ephemeral
28.5  dual password internal  family  underlay plugin fd6526b6
      ipv6 forward discovery services isolate_containers only_networks
28.5  ipv6 trusted  automatic address underlay plugin current
      ipv6 dns_default discovery expose_network services isolate_containers ip_range only_networks
28.5  dual trusted  isolated  family  option   proxy  6cb0f3da
      forward ephemeral no_shortcut discovery services isolate_containers
""")
