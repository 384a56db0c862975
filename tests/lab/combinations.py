"""The combination matrix: configurations in which every pair of settings occurs at least once.

To add an option, add a field to `Configuration`, apply it in deployment.py, and extend the table until
tests/unit/lab/test_combinations.py finds no missing pair.
"""

from __future__ import annotations

from typing import Final, Literal, NamedTuple


class Configuration(NamedTuple):
    """How a mesh is launched and used."""

    engine: Literal["20.10", "28.5"]
    ipv6: bool
    """Containers have IPv6 addresses."""
    underlay: Literal["ipv4", "ipv6", "dual"]
    encryption: Literal["none", "password", "trusted"]
    """trusted: a password, two hosts that trust each other, and a third that is not trusted."""
    network: Literal["automatic", "isolated", "internal"]
    """The kind of network that is used besides the automatic one."""
    expose: bool
    bind: Literal["all", "address", "family"]
    """`--host`: not given, the host's address, or the wildcard address of one family."""
    mtu: Literal["default", "option", "underlay"]
    """What lowers the MTU: WEAVE_MTU, or the link between the hosts."""
    attach: Literal["plugin", "proxy", "attach"]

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
    def label(self) -> str:
        """The engine and what differs from the default."""
        changed = [
            name if value is True else f"{name}_{value}"
            for name, value, default in zip(self._fields[1:], self[1:], DEFAULT[1:], strict=True)
            if value != default
        ]
        return "-".join([self.engine, *(changed or ["default"])])


DEFAULT: Final = Configuration("20.10", False, "ipv4", "none", "automatic", False, "all", "default", "plugin")

#: `make test` runs these.
QUICK: Final = (
    DEFAULT,
    Configuration("20.10", True, "ipv6", "password", "isolated", True, "all", "default", "plugin"),
    Configuration("28.5", True, "dual", "none", "internal", True, "family", "default", "proxy"),
    Configuration("28.5", True, "dual", "trusted", "internal", False, "all", "default", "attach"),
)

#: `make night` runs these.
ALL: Final = (
    *QUICK,
    Configuration("20.10", False, "ipv4", "password", "internal", True, "all", "underlay", "attach"),
    Configuration("20.10", False, "dual", "password", "isolated", False, "all", "option", "proxy"),
    Configuration("20.10", True, "ipv6", "password", "internal", False, "address", "option", "plugin"),
    Configuration("20.10", True, "ipv6", "trusted", "automatic", False, "family", "underlay", "proxy"),
    Configuration("28.5", False, "ipv4", "trusted", "automatic", True, "address", "default", "proxy"),
    Configuration("28.5", False, "ipv6", "none", "automatic", False, "family", "option", "attach"),
    Configuration("28.5", True, "ipv4", "trusted", "isolated", True, "family", "option", "plugin"),
    Configuration("28.5", True, "dual", "none", "isolated", False, "address", "underlay", "attach"),
    Configuration("28.5", True, "dual", "password", "automatic", True, "family", "underlay", "plugin"),
    DEFAULT._replace(engine="28.5"),
)
