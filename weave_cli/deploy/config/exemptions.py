"""Decides when a stored option that weakens a protection is no longer kept. No I/O.

Such an exemption holds for the situation in which it was given: a mesh, or the proxy's ports.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from weave_cli.deploy.config import flags
from weave_cli.deploy.config.host_config import HostConfig
from weave_cli.deploy.config.launch_options import LaunchOptions
from weave_cli.deploy.config.values import Values
from weave_cli.net.proxy_listeners import parse_listen_address

_FROM_ENCRYPTION: Final = (flags.TRUSTED_SUBNETS, flags.MIN_PROTOCOL_VERSION)


def drop_for_new_encryption(
    old: HostConfig, new: HostConfig, options: LaunchOptions, *, is_joining: bool
) -> HostConfig:
    """Return `new` without its kept exemptions if it turns encryption on, or joins a mesh."""
    if not (is_joining or (old.password is None and new.password is not None)):
        return new
    dropped = [flag for flag in _FROM_ENCRYPTION if not options.has(flag)]
    values = {name: value for name, value in new.values("router").items() if name not in dropped}
    return replace(new, daemons={**new.daemons, "router": values})


def opens_port(stored: Values, given: Values) -> bool:
    """Whether the given -H makes the proxy reachable at a further TCP address, which ends --no-detect-tls."""
    old, new = ([*map(parse_listen_address, flags.LISTEN.read(values, ()))] for values in (stored, given))
    return any(listener.path is None and not any(other.covers(listener) for other in old) for listener in new)
