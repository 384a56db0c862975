"""Checks that the stored configuration is in effect. `weave status` also runs them. No I/O."""

from __future__ import annotations

from collections.abc import Iterator

from weave_cli.base.errors import WeaveError
from weave_cli.base.fixes import Safe, advise, decide, paste
from weave_cli.deploy.host_state import Pending
from weave_cli.diagnosis.daemons import explain_missing_daemon
from weave_cli.diagnosis.findings import Finding, failure, ok, warning
from weave_cli.engine.managed_spec import ManagedPlugin


def explain_config_error(error: WeaveError) -> Finding:
    why = "the daemons cannot be launched again with their options"
    return failure(
        "daemons.config", error.message, why=why, fix=advise(error.hint or "restore it from a backup")
    )


def explain_pending(item: Pending) -> Finding:
    if item.missing:
        return explain_missing_daemon(item.missing)
    why = "the stored configuration is not in effect"
    return warning("daemons.pending", item.message, why=why, fix=item.fix)


def check_managed(plugin: ManagedPlugin, *, is_ready: bool) -> Iterator[Finding]:
    code = "daemons.swarm-plugin"
    name = plugin.name.removesuffix(":latest")
    if plugin.version is None:
        replace = f"docker plugin rm -f {name} && weave launch-plugin --managed"
        yield warning(
            code,
            f"Docker has a plugin {name} that weave did not install",
            why="swarm networks with this driver are not managed by weave",
            fix=decide("Removing it breaks the networks that use it", replace, when="If it is unused"),
        )
    elif not plugin.is_enabled:
        yield failure(
            code,
            f"Docker's plugin {name} is disabled",
            why="containers on its swarm networks do not start on this host",
            fix=paste(Safe.ENABLE_PLUGIN, name),
        )
    elif not is_ready:
        yield failure(
            code,
            f"Docker's plugin {name} is enabled but does not respond",
            why="each Docker call to it takes 15 s or more",
            fix=paste(Safe.RESTART_PLUGIN, name),
        )
    else:
        yield ok(code, f"the swarm plugin ({name}) is running")
