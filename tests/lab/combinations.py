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
    `weave invite --dial`, except in the upgrade test, whose releases lack it.
    """
    network: Literal["automatic", "isolated", "internal"]
    """The kind of network that is used besides the automatic one."""
    bind: Literal["all", "address", "family"]
    """`--host`: not given, the host's address, or the wildcard address of one family."""
    mtu: Literal["default", "option", "underlay"]
    """What lowers the MTU: WEAVE_MTU, or the link between the hosts."""
    attach: Literal["plugin", "proxy", "attach"]
    release: Literal["516f65ce", "6a369167"]
    """The commit from which the upgrade test starts."""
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


DEFAULT: Final = Configuration("20.10", "ipv4", "none", "automatic", "all", "default", "plugin", "6a369167")


def _parse(table: str) -> tuple[Configuration, ...]:
    """Each row has the settings without a default in their order, and below them those that are on."""
    count = len(Configuration._fields) - len(Configuration._field_defaults)
    rows: list[list[Any]] = [row.split() for row in re.split(r"\n(?! )", table.strip())]
    on: Any = True
    return tuple(Configuration(*row[:count])._replace(**dict.fromkeys(row[count:], on)) for row in rows)


#: `make test-all` runs this one.
QUICK: Final = _parse("""
20.10 ipv6 password isolated  all     default  plugin 6a369167
      ipv6 expose dns_default forward discovery expose_network
""")

#: `make night` runs these.
ALL: Final = QUICK + _parse("""
28.5  dual none     internal  family  default  proxy  6a369167
      ipv6 expose ephemeral isolate_containers ip_range
20.10 ipv4 none     automatic all     default  plugin 516f65ce
20.10 ipv4 password internal  all     underlay attach 6a369167
      expose dns_default forward services isolate_containers
20.10 dual password isolated  all     option   proxy  6a369167
      forward expose_network isolate_containers ip_range
20.10 ipv6 password internal  address option   plugin 6a369167
      ipv6 ephemeral no_shortcut discovery
20.10 ipv6 trusted  automatic family  underlay proxy  6a369167
      ipv6 dns_default forward ephemeral ip_range
28.5  dual trusted  internal  all     default  attach 6a369167
      ipv6 ephemeral no_shortcut
28.5  ipv4 trusted  automatic address default  proxy  516f65ce
      expose dns_default no_shortcut discovery services isolate_containers
28.5  ipv6 none     automatic family  option   attach 6a369167
      dns_default forward no_shortcut discovery expose_network ip_range
28.5  ipv4 trusted  isolated  family  option   plugin 516f65ce
      ipv6 expose expose_network services ip_range
28.5  dual none     isolated  address underlay attach 516f65ce
      ipv6 forward expose_network
28.5  dual password automatic family  underlay plugin 516f65ce
      ipv6 expose dns_default ephemeral discovery expose_network ip_range
28.5  ipv4 none     automatic all     default  plugin 6a369167
      services
20.10 ipv4 invited  isolated  address underlay proxy  6a369167
      ipv6 forward ephemeral no_shortcut ip_range
28.5  ipv6 invited  automatic all     option   plugin 516f65ce
      ipv6 dns_default discovery expose_network services isolate_containers ip_range
28.5  dual invited  internal  family  default  attach 516f65ce
      expose ephemeral discovery expose_network services
28.5  ipv6 dialled  isolated  address default  plugin 6a369167
      ipv6 forward no_shortcut services ip_range
20.10 dual dialled  automatic all     underlay attach 516f65ce
      dns_default discovery expose_network isolate_containers
20.10 ipv4 dialled  internal  family  option   proxy  6a369167
      expose ephemeral
""")
