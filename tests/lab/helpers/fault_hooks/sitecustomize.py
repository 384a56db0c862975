"""Test hooks for the plugin. `plugin_hooks` in fault_points.py mounts this file into its container.

Python imports it at startup. It patches `weave_cli.plugin.wiring` only when the plugin imports that module,
so the plugin still listens before its slow imports.

LAB_RECONCILE_INTERVAL_S: seconds between two comparisons with Docker.

LAB_FAULT_FILE: a test writes `NetworkDriver.Join after` into this file. At the next such call the plugin
exits as if killed: `before` the call has any effect, or `after` it took effect but before Docker gets the
reply. The file is deleted first, so the restarted plugin survives.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from contextlib import suppress
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from types import ModuleType
from typing import Any

#: The exit status that a shell reports for SIGKILL.
_KILLED = 137


def exit_if_requested(fault_file: str, call: str, moment: str) -> None:
    with suppress(FileNotFoundError), open(fault_file, encoding="ascii") as file:
        if file.read().split() == [call, moment]:
            os.unlink(fault_file)
            # Not os.kill: the first process of a container cannot send itself SIGKILL.
            os._exit(_KILLED)


def with_faults(fault_file: str, name: str, call: Any) -> Any:
    async def wrapper(body: Any) -> Any:
        exit_if_requested(fault_file, name, "before")
        reply = await call(body)
        exit_if_requested(fault_file, name, "after")
        return reply

    return wrapper


def patch_wiring(wiring: Any) -> None:
    if interval_s := os.environ.get("LAB_RECONCILE_INTERVAL_S"):
        assert hasattr(wiring, "RECONCILE_INTERVAL_S")
        wiring.RECONCILE_INTERVAL_S = float(interval_s)
    if fault_file := os.environ.get("LAB_FAULT_FILE"):
        server_class = wiring.DriverServer

        def make_server(path: str, calls: Any, **options: Any) -> Any:
            wrapped = {name: with_faults(fault_file, name, call) for name, call in calls.items()}
            return server_class(path, wrapped, **options)

        wiring.DriverServer = make_server


class _PatchingLoader(SourceFileLoader):
    def exec_module(self, module: ModuleType) -> None:
        super().exec_module(module)
        patch_wiring(module)


class _WiringFinder:
    def find_spec(
        self, name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        spec = PathFinder.find_spec(name, path) if name == "weave_cli.plugin.wiring" else None
        if spec is not None and spec.origin is not None:
            spec.loader = _PatchingLoader(name, spec.origin)
        return spec


if __name__ == "sitecustomize":
    sys.meta_path.insert(0, _WiringFinder())
