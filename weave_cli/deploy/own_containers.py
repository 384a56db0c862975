"""Creates, starts, stops and removes weave's containers and volumes.

All operations are idempotent. Everything gets weave's labels, so that `weave reset` finds it.
"""

from __future__ import annotations

import io
import secrets
import tarfile
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import Any, Final, cast

from docker.errors import APIError, NotFound
from docker.types import LogConfig
from docker.types import Mount as DockerMount
from docker.utils import version_lt

from weave_cli import __version__
from weave_cli.base.constants import COMPONENT_LABEL, LABEL, NO_UPDATE_LABELS, PASSWORD_FILE, image_name
from weave_cli.base.error_codes import Code, ExitStatus
from weave_cli.base.errors import DockerError
from weave_cli.base.secret_files import CONTAINER_KEY
from weave_cli.base.settings import RESTARTED
from weave_cli.deploy.config.extra_options import ExtraOptions, add_to_host_config
from weave_cli.deploy.specs import (
    LOG_LIMITS,
    MAPPED_CAPABILITIES,
    PLUGIN_STOP_GRACE_S,
    STOP_GRACE_S,
    ContainerSpec,
    Mount,
)
from weave_cli.deploy.tar_streams import add_member
from weave_cli.engine.connection.client import Docker, docker_errors, ignoring_error, read_info, read_once
from weave_cli.engine.connection.errors import QueryError
from weave_cli.engine.connection.support import SNAP_REMEDY, is_snap
from weave_cli.engine.lookup import list_container_rows

NO_RESTART: Final = {"Name": "no", "MaximumRetryCount": 0}
_ALWAYS: Final = {"Name": "always", "MaximumRetryCount": 0}
_CONFLICT: Final = 409
#: API version of engine 19.03, the first with non-recursive binds.
_NONRECURSIVE_SINCE: Final = "1.40"
#: No engine takes longer between creating and starting a container.
_MAX_START_DELAY_S: Final = 60
#: Probes run under the host lock, so any that the next command finds is stale.
PROBE_PREFIX: Final = "weavehelper-probe-"


class NameInUseError(DockerError):
    """A foreign container has one of weave's names."""

    exit_status = ExitStatus.NOT_RUNNING
    code = Code.NAME_TAKEN


class AlreadyRunningError(DockerError):
    """The daemon to launch is already running."""

    code = Code.ALREADY_RUNNING


class RestartingError(DockerError):
    """The daemon to launch is in a restart loop."""

    exit_status = ExitStatus.RESTARTING
    code = Code.RESTARTING


def choose_restart_policy(extra: ExtraOptions, *, restarts: bool) -> dict[str, Any]:
    return dict(extra.host_config.get("RestartPolicy", _ALWAYS if restarts else NO_RESTART))


def make_labels(component: str, others: Mapping[str, str] | None = None) -> dict[str, str]:
    """Return the labels for a container of ours. `others` cannot replace those that identify it."""
    return {**NO_UPDATE_LABELS, **(others or {}), LABEL: __version__, COMPONENT_LABEL: component}


def create_container(client: Docker, spec: ContainerSpec, *, is_staged: bool = False) -> str:
    """Create a container with its password file, but do not start it. Returns the full id.

    is_staged: Docker must not restart it until `set_restart_policy` is called.
    """
    for volume in spec.volumes:
        ensure_volume(client, volume)
    mapped = MAPPED_CAPABILITIES if client.facts.maps_user_ids else ()
    policy = choose_restart_policy(spec.extra, restarts=spec.restarts)
    is_restarted = policy["Name"] in ("always", "unless-stopped")
    environment = {**({RESTARTED: "yes"} if is_restarted else {}), **spec.environment}
    if spec.component == "router":
        environment[CONTAINER_KEY] = secrets.token_hex()
    with _explaining_snap(client), docker_errors(f"create container {spec.name}"):
        host_config = client.api.create_host_config(
            network_mode="host",
            pid_mode="host" if spec.sees_host else None,
            userns_mode="host",  # with userns-remap, required for the host's network
            security_opt=list(spec.security_options),
            cap_drop=["ALL"],
            cap_add=sorted({*spec.capabilities, *mapped}),
            devices=[f"{device}:{device}:rwm" for device in spec.devices],
            binds=[str(mount) for mount in spec.mounts if not mount.is_nonrecursive],
            mounts=[_nonrecursive_mount(client, mount) for mount in spec.mounts if mount.is_nonrecursive],
            tmpfs=dict.fromkeys(spec.hidden, "ro"),
            log_config=LogConfig(type=LogConfig.types.JSON, config=LOG_LIMITS),
        )
        add_to_host_config(host_config, spec.extra)
        host_config["RestartPolicy"] = NO_RESTART if is_staged else policy
        response: dict[str, Any] = client.api.create_container(
            image_name(),
            command=list(spec.command),
            name=spec.name,
            labels=make_labels(spec.component, {**spec.extra.labels, **spec.labels}),
            environment={**environment, **spec.extra.environment},
            stop_timeout=PLUGIN_STOP_GRACE_S if spec.component == "plugin" else STOP_GRACE_S,
            host_config=host_config,
        )
        container_id = str(response["Id"])
        if spec.password is not None:
            _write_password(client, container_id, spec.password)
        return container_id


def _write_password(client: Docker, container_id: str, password: bytes) -> None:
    try:
        # The reader strips one newline, so the password itself may end with one.
        write_file(client, container_id, PASSWORD_FILE, password + b"\n")
    except APIError:
        # Docker would also refuse to read the file, so neither a rollback nor a later launch could go on.
        remove_container(client, container_id)
        raise


def start_container(client: Docker, container_id: str, *, name: str) -> None:
    with _explaining_snap(client), docker_errors(f"start container {name}"):
        client.api.start(container_id)


@contextmanager
def _explaining_snap(client: Docker) -> Iterator[None]:
    """Add the remedy if a snap cannot mount a directory of the host. It has a read-only /var/lib."""
    try:
        yield
    except QueryError as error:
        if "read-only file system" in error.reason and is_snap(read_info(client)):
            error.hint = SNAP_REMEDY
        raise


def set_restart_policy(client: Docker, name: str, policy: Mapping[str, Any]) -> None:
    with docker_errors(f"set the restart policy of container {name}"):
        client.api.update_container(name, restart_policy=cast("Any", policy))


def rename_container(client: Docker, name: str, new_name: str) -> None:
    with docker_errors(f"rename container {name}"):
        client.api.rename(name, new_name)


def restart_container(client: Docker, container_id: str) -> None:
    with docker_errors(f"restart container {container_id}"):
        client.api.restart(container_id, timeout=STOP_GRACE_S)


def stop_container(client: Docker, name: str) -> None:
    """Stop a container, or kill it after the grace period."""
    with docker_errors(f"stop container {name}"), suppress(NotFound):
        client.api.stop(name, timeout=STOP_GRACE_S)


def kill_container(client: Docker, container_id: str) -> None:
    with docker_errors(f"kill container {container_id}"), suppress(NotFound):
        with ignoring_error(status=_CONFLICT):  # it is not running
            client.api.kill(container_id)


def remove_container(client: Docker, name_or_id: str) -> None:
    with docker_errors(f"remove container {name_or_id}"), suppress(NotFound):
        with ignoring_error(status=_CONFLICT, text="already in progress"):
            client.api.remove_container(name_or_id, force=True, v=True)


def end_container(client: Docker, container_id: str) -> None:
    stop_container(client, container_id)
    remove_container(client, container_id)


def ensure_volume(client: Docker, name: str) -> str:
    """Create the volume if necessary, and return its path on the host."""
    with docker_errors(f"create volume {name}"):
        volume: dict[str, Any] = client.api.create_volume(name, labels={LABEL: __version__})
    return read_volume_path(volume)


def remove_unused_volume(client: Docker, name: str) -> None:
    """Remove a volume unless containers use it."""
    with docker_errors(f"remove volume {name}"), suppress(NotFound), ignoring_error(status=_CONFLICT):
        client.api.remove_volume(name, force=True)


def has_volume(client: Docker, name: str) -> bool:
    """Return whether the volume exists."""
    return inspect_volume(client, name) is not None


def find_volume(client: Docker, name: str) -> str | None:
    """Return the volume's path on the host; None if it does not exist."""
    volume = inspect_volume(client, name)
    return None if volume is None else read_volume_path(volume)


def read_volume_path(volume: Mapping[str, Any]) -> str:
    """Return the directory that a volume is bound to, or else its mount point.

    Docker mounts that directory only while a container uses the volume.
    """
    options = volume.get("Options") or {}
    is_bound = not {"bind", "rbind"}.isdisjoint(options.get("o", "").split(","))
    return str((is_bound and options.get("device")) or volume["Mountpoint"])


def inspect_volume(client: Docker, name: str) -> dict[str, Any] | None:
    def query() -> dict[str, Any] | None:
        with docker_errors(f"inspect volume {name}"), suppress(NotFound):
            return dict(client.api.inspect_volume(name))
        return None

    return read_once(client, f"volume {name}", query)


def _nonrecursive_mount(client: Docker, mount: Mount) -> DockerMount:
    """Return a bind mount without submounts. On engines before 19.03, propagate the host's unmounts."""
    bind = DockerMount(mount.target, mount.source, type="bind", read_only=mount.is_read_only)
    is_old = version_lt(client.api.api_version, _NONRECURSIVE_SINCE)
    bind["BindOptions"] = {"Propagation": "rslave"} if is_old else {"NonRecursive": True}
    return bind


def write_file(client: Docker, container_id: str, path: str, data: bytes) -> None:
    """Write a file that only root can read. Its directory must exist."""
    directory, _, name = path.rpartition("/")
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        add_member(archive, name, tarfile.REGTYPE, 0o600, data)
    client.api.put_archive(container_id, directory, buffer.getvalue())


def list_stale_helpers(client: Docker, now: float) -> list[str]:
    """Return the names of helper containers that were never started; Docker removes all others itself.

    now: Unix time by the engine's clock.
    """
    rows = list_container_rows(client, all=True, filters={"label": f"{COMPONENT_LABEL}=helper"})
    return [
        row["Names"][0].removeprefix("/")
        for row in rows
        if row["State"] == "created" and row["Names"]
        if now - row["Created"] > _MAX_START_DELAY_S or row["Names"][0].startswith(f"/{PROBE_PREFIX}")
    ]


def remove_stale_helpers(client: Docker, now: float) -> None:
    for name in list_stale_helpers(client, now):
        remove_container(client, name)
