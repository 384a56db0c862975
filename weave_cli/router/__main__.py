"""`python -m weave_cli.router`: runs the router in the foreground."""

import gc
import logging
import sys

from weave_cli.host.system.privileges import Capability, isolate_from_other_processes, limit_privileges
from weave_cli.router.dns.server.sockets import hold_sockets

#: For networking, and to start and kill the forwarder process. As a service, the router may have to read an
#: installation that only root can read. With userns-remap, its volume belongs to another user.
_CAPABILITIES = (
    Capability.NET_ADMIN,
    Capability.NET_RAW,
    Capability.NET_BIND_SERVICE,
    Capability.SETUID,
    Capability.SETGID,
    Capability.KILL,
    Capability.DAC_READ_SEARCH,
    Capability.DAC_OVERRIDE,
)
#: Imports create little garbage. At the default threshold, looking for it takes an eighth of their time.
_IMPORT_GC_THRESHOLD = 10_000


def _run() -> int:
    """Import the router, which takes most of the startup time, run it, and return the exit status."""
    hold_sockets(sys.argv[1:])
    thresholds = gc.get_threshold()
    gc.set_threshold(_IMPORT_GC_THRESHOLD)
    # Imported late, so that DNS queries are queued in the meantime.
    from weave_cli.router.program import main

    gc.set_threshold(*thresholds)
    return main()


if __name__ == "__main__":
    try:
        limit_privileges(_CAPABILITIES)
        isolate_from_other_processes()
    except OSError as error:
        logging.getLogger(__name__).warning("cannot drop the router's privileges: %s", error.strerror)
    sys.exit(_run())
