"""`python -m weave_cli.router`: the router in the foreground."""

import gc
import logging
import sys

from weave_cli.host.system.privileges import Capability, isolate_from_other_processes, limit_privileges
from weave_cli.router.dns.server.early_sockets import hold_sockets

#: For the network, and to start and end the sleeve process. As a service, the router may have to read an
#: installation that only root can read; where Docker maps user ids, its volume belongs to another user.
_KEPT = (
    Capability.NET_ADMIN,
    Capability.NET_RAW,
    Capability.NET_BIND_SERVICE,
    Capability.SETUID,
    Capability.SETGID,
    Capability.KILL,
    Capability.DAC_READ_SEARCH,
    Capability.DAC_OVERRIDE,
)


def _run() -> int:
    """Import the router, which is most of its start, and run it; returns the exit status."""
    hold_sockets(sys.argv[1:])
    # Modules stay: to look for garbage among them, now or later, only takes time.
    gc.disable()
    from weave_cli.router.program import main

    gc.freeze()
    gc.enable()
    return main()


if __name__ == "__main__":
    try:
        limit_privileges(_KEPT)
        isolate_from_other_processes()
    except OSError as error:
        logging.getLogger(__name__).warning("the router keeps all its rights: %s", error.strerror)
    sys.exit(_run())
