"""Finds what `weave status` and `weave doctor` report about changes that are not in effect."""

from __future__ import annotations

from collections.abc import Mapping

from weave_cli.base.daemon_changes import is_change_in_progress
from weave_cli.base.errors import UsageError
from weave_cli.base.escaping import quote_word
from weave_cli.base.fixes import Fix, Safe, advise, decide, paste
from weave_cli.base.settings import Settings, host_root
from weave_cli.deploy.config.host_config import HostConfig, list_ignored
from weave_cli.deploy.config.lost_options import find_config, use_stored_name
from weave_cli.deploy.helper import recovery_job
from weave_cli.deploy.host_state import DefaultNetwork, NetworkSpec, Pending, describe_network, list_pending
from weave_cli.deploy.observation import observe_daemons, read_default_networks
from weave_cli.deploy.systemd import services
from weave_cli.engine.connection.client import Docker
from weave_cli.lifecycle import record


def read_pending(client: Docker, settings: Settings) -> list[Pending]:
    """Return the open change, or else the parts of the stored configuration that are not in effect."""
    # Without root, this runs in a helper container, which cannot ask systemd about the services.
    if host_root() is not None and services.are_installed():
        return []
    try:
        config = find_config(client, settings)
        state = observe_daemons(client, use_stored_name(settings, config), config)
        if is_change_in_progress():  # the router reports it while a daemon is missing
            return []
        if record.exists() or state.staged:
            return [Pending(_describe_change(has_job=recovery_job.exists(client)))]
        network = None
        if state.find_running("router") and state.find_running("plugin"):
            outdated = read_default_networks(client, except_spec=describe_network(config))
            network = find_pending_network(client, config, outdated)
        ignored = [
            Pending(message, paste(Safe.RELAUNCH) + advise("after you have corrected the file"))
            for message in list_ignored()
        ]
        return [*ignored, *list_pending(state), *filter(None, [network])]
    except UsageError as error:
        return [Pending(f"the stored configuration has an invalid value: {error.message}")]


def find_pending_network(
    client: Docker, config: HostConfig, networks: Mapping[str, DefaultNetwork]
) -> Pending | None:
    name = config.network_name
    wanted = describe_network(config)
    if wanted is None or (network := networks.get(name)) is None or network.spec == wanted:
        return None
    message = f"network {name} {network.describe_difference(wanted)}"
    if not network.is_blocked(wanted):
        return Pending(message)
    fix = _advise_on_network(client, name, network, wanted)
    return Pending(f"{message}, and Docker cannot change it while containers use it", fix)


def _advise_on_network(client: Docker, name: str, network: DefaultNetwork, wanted: NetworkSpec) -> Fix:
    if network.pinned:
        return advise(
            f"These containers refer to the network by its ID: {', '.join(network.pinned)}. Recreate them"
            f" with --network={quote_word(name)}, which deletes their files. Then run 'weave relaunch'."
        )
    if network.spec.subnet == wanted.subnet:
        from weave_cli.engine.restarts.restart_advice import (
            advise_on_change,  # `weave status` rarely needs it
        )

        cost = f"This recreates network {name}"
        return advise_on_change(client, network.running, "weave relaunch", cost=cost, networks=[name])
    members = sorted({*network.running, *network.stopped})
    disconnects = (f"docker network disconnect {quote_word(name)} {member}" for member in members)
    cost = f"This disconnects {', '.join(members)}; you must connect them again, with their aliases"
    return decide(cost, f"{'; '.join(disconnects)}; weave relaunch")


def _describe_change(*, has_job: bool) -> str:
    cause = " ".join(record.read_failure().split())
    if not cause:
        return "a change of the daemons is in progress, or was interrupted"
    outlook = "will try again" if has_job else "has stopped"
    return f"a change of the daemons is incomplete, and recovery {outlook}: {cause}"
