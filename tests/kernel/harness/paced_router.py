"""Runs tunnel_router.py with the interval of regular repairs that REPAIR_INTERVAL_S gives."""

from __future__ import annotations

import os
import runpy

from tests.kernel.harness import tunnel_router

if __name__ == "__main__":
    tunnel_router.replace_wireguard()

    from weave_cli.router.datapath import filter_upkeep, host_upkeep, isolated_networks
    from weave_cli.router.datapath.vxlan import fdb
    from weave_cli.router.expose import subsystem

    interval_s = float(os.environ["REPAIR_INTERVAL_S"])
    vars(host_upkeep).update(UPKEEP_INTERVAL_S=interval_s, _MIN_INTERVAL_S=interval_s)
    vars(isolated_networks).update(_INTERVAL_S=interval_s)
    vars(subsystem).update(_CHECK_INTERVAL_S=interval_s, _REPAIR_INTERVAL_S=interval_s)
    vars(filter_upkeep).update(_DEBOUNCE_S=0.05, _RETRY_S=0.2)
    vars(fdb).update(_DEBOUNCE_S=0.05)
    runpy.run_module("weave_cli.router", run_name="__main__", alter_sys=True)
