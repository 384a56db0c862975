"""Runs a router with the heartbeat interval of the largest meshes, where silence is noticed late."""

import runpy

from weave_cli.router.datapath.overlay import heartbeat_pace

if __name__ == "__main__":
    vars(heartbeat_pace)["_INTERVALS_S"] = ((0, heartbeat_pace.MAX_INTERVAL_S),)
    runpy.run_module("weave_cli.router", run_name="__main__", alter_sys=True)
