"""How to start weave on this host. All hints and fixes take that from here.

Without a stored router, a plain `weave launch` starts an unencrypted mesh. So such a host is not advised to
run it: its operator must choose between a new mesh and an existing one.
"""

from __future__ import annotations

from typing import Final

from weave_cli.base.errors import StoreError
from weave_cli.base.fixes import Safe
from weave_cli.deploy.config.host_config import HostConfig, read_config

#: A plain `weave launch` may drop stored options and peers.
RESUME: Final = Safe.RESUME.value
FIRST_LAUNCH: Final = (
    "To start a new mesh, run 'weave launch --encrypt'.\n"
    "To join one, run 'weave launch --join TOKEN' with a token from 'weave invite' on a member."
)


def can_resume(config: HostConfig) -> bool:
    """Return whether `RESUME` would start the router as it ran before."""
    return "router" in config.daemons


def advise_on_start(config: HostConfig) -> str:
    """Return the hint for a host that has this configuration, and no router."""
    if can_resume(config):
        return f"Start it with '{RESUME}', which keeps the options of the last launch."
    return FIRST_LAUNCH


def read_start_advice() -> str:
    """Return that hint for this host's stored configuration."""
    try:
        return advise_on_start(read_config() or HostConfig())
    except StoreError:  # only root can read it
        return f"If 'weave status config' shows a router, start it with '{RESUME}'.\n{FIRST_LAUNCH}"
