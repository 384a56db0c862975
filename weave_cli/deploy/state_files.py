"""Finds and copies the state of router and plugin.

Docker prunes volumes that no container uses. So while both daemons are stopped, a copy of their volume is
kept next to the stored configuration. It is deleted before either starts, and is therefore never out of date,
unless it has come back from an archive. The router is then told to treat it as a backup.

The router also keeps a backup of its own files there, and restores lost ones itself (router/backup.py).
"""

from __future__ import annotations

import shutil
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from weave_cli.base.atomic_files import replace_file, sync_path
from weave_cli.base.constants import PLUGIN_CONTAINER, PLUGIN_STATE
from weave_cli.base.directories import make_directory
from weave_cli.base.errors import StoreError
from weave_cli.base.host_files import on_host, real_host_path
from weave_cli.base.interrupts import undone_by
from weave_cli.base.password_file import split_passwords
from weave_cli.base.reporter import Reporter
from weave_cli.base.secret_files import DATABASE_FILE, MEMBERS_FILE, RESTORED_FILE, SHARE_FILE
from weave_cli.base.settings import Settings
from weave_cli.deploy import own_containers, volumes
from weave_cli.deploy.config.host_config import config_path, read_config
from weave_cli.deploy.managed_plugin import find_ours
from weave_cli.deploy.systemd import services
from weave_cli.deploy.systemd.service_units import SERVICE_STATE
from weave_cli.engine import lookup
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.managed_spec import SWARM_JOURNAL

#: Suffixes of the copy's directory while it is written or deleted, and while the volume is incomplete.
_PARTIAL: Final = ".partial"
_RESTORING: Final = ".restoring"
#: In the copy: the ctime of its subdirectory. Only the kernel sets that time, so no archive can restore it.
_ORIGIN_FILE: Final = "origin"
_SAME_TIME_NS: Final = 10**9
_BACKUP_FILES: Final = (MEMBERS_FILE, DATABASE_FILE, SHARE_FILE)


def find_state_directory(client: Docker, settings: Settings) -> Path | None:
    """Return the directory with the router's state, which is the copy or the backup if that was lost."""
    directory = _find_original(client, settings)
    if not (backups := _list_backups()):
        return directory
    if directory is None:
        return backup_path()
    missing = [path for path in backups if not (directory / path.name).exists()]
    if directory.parent != config_path():
        return backup_path() if missing == backups else directory
    # A backup program may have read the copy while a launch deleted it, or kept it from an earlier night.
    is_outdated = any(path.stat().st_mtime > directory.stat().st_mtime for path in backups)
    return backup_path() if missing or is_outdated else directory


def find_members_file(directory: Path) -> Path:
    """Return the file that a router with this state directory will use: the backup if its own is lost."""
    own, backup = directory / MEMBERS_FILE, backup_path() / MEMBERS_FILE
    return backup if not own.exists() and backup in _list_backups() else own


def backup_path() -> Path:
    return config_path("discovery")


def _list_backups() -> list[Path]:
    paths = [backup_path() / name for name in _BACKUP_FILES]
    # A compromised router could use a link to read a file of the host.
    return [] if any(path.is_symlink() for path in paths) else [path for path in paths if path.is_file()]


def discard_backup(client: Docker, settings: Settings) -> None:
    """Remove the backup, which the router of a rollback may not update. Keeps the copies of lost files."""
    if (directory := find_state_directory(client, settings)) and directory != backup_path():
        clear_state(backup_path(), keep=[name for name in _BACKUP_FILES if not (directory / name).exists()])


def _find_original(client: Docker, settings: Settings) -> Path | None:
    if services.are_installed() or has_lost_units(client, settings):
        return on_host(SERVICE_STATE)
    volume = _find_volume(client, settings)
    copy = _copy_path(settings)
    if (restoring := _copy_path(settings, _RESTORING)).exists():
        return restoring
    return copy if copy.exists() and not has_state(volume) else volume


def has_lost_units(client: Docker, settings: Settings) -> bool:
    """Whether the only state is that of services whose units are gone. Ignoring it would start a new mesh."""
    if services.are_installed() or not has_state(on_host(SERVICE_STATE)):
        return False
    has_copy = any(_copy_path(settings, suffix).exists() for suffix in ("", _RESTORING))
    return not (has_copy or has_state(_find_volume(client, settings)) or _is_from_another_mesh())


def _is_from_another_mesh() -> bool:
    """Whether the services had another password than the last launch, which then did not use their state."""
    with suppress(StoreError):  # a damaged configuration must not prevent a stop
        if (config := read_config()) and config.password and (password := services.read_password()):
            return set(split_passwords(password)).isdisjoint(filter(None, split_passwords(config.password)))
    return False


def has_state(directory: Path | None) -> bool:
    return directory is not None and directory.is_dir() and any(_list_state(directory))


def save_state(client: Docker, settings: Settings, reporter: Reporter) -> None:
    """Copy the volume if no daemon uses it. A failure only causes a warning."""
    volume = _find_volume(client, settings)
    if volume is None or volume != find_state_directory(client, settings) or not has_state(volume):
        return
    if any(lookup.find_our_container(client, name) for name in (settings.router_container, PLUGIN_CONTAINER)):
        return
    try:
        _write_copy(volume, settings)
    except OSError as error:
        reporter.notice(
            f"WARNING: cannot copy volume {settings.state_volume}: {error.strerror or error}."
            " Do not prune volumes while weave is stopped."
        )


@contextmanager
def using_state(client: Docker, settings: Settings, reporter: Reporter) -> Iterator[None]:
    """Wrap the start of daemons: restore a pruned volume, and delete the copy unless they fail."""
    restore_state(client, settings, reporter)
    with undone_by(lambda: save_state(client, settings, reporter)):
        yield


def restore_state(client: Docker, settings: Settings, reporter: Reporter) -> None:
    """Restore a pruned volume, and delete the copy, which the daemons would make outdated."""
    restoring = _copy_path(settings, _RESTORING)
    try:
        if is_from_services := has_lost_units(client, settings):
            _take_service_state(settings)
        source = find_state_directory(client, settings)
        if source is not None and source in (_copy_path(settings), restoring):
            source.rename(restoring)
            if is_from_archive := not _is_original(restoring):
                replace_file(restoring / RESTORED_FILE, b"", mode=0o600)
            copy_state(restoring, on_host(own_containers.ensure_volume(client, settings.state_volume)))
            reporter.notice(
                "Weave's systemd units are missing, so router and plugin now run in containers, with the same"
                " data. To go back to services: weave install-service"
                if is_from_services
                else f"Restored volume {settings.state_volume} from a backup."
                if is_from_archive
                else f"Volume {settings.state_volume} was removed; restored it from the last stop."
            )
        _discard_copy(settings)
    except OSError as error:
        raise StoreError(
            f"cannot restore volume {settings.state_volume}: {error.strerror or error}",
            hint="Check that its disk has free space.",
        ) from error


def _is_original(copy: Path) -> bool:
    """Whether these are the files that the last stop wrote, rather than a restored copy of them."""
    try:
        directory = (copy / PLUGIN_STATE).stat()
        with suppress(FileNotFoundError):
            return (copy / _ORIGIN_FILE).read_bytes() == b"%d" % directory.st_ctime_ns
        # Up to 0.11.0, a stop kept the mtimes of files, but not of directories. Archives keep both or none.
        database = (copy / DATABASE_FILE).stat()
    except FileNotFoundError:
        return False
    has_own_time = abs(directory.st_ctime_ns - directory.st_mtime_ns) < _SAME_TIME_NS
    return has_own_time and database.st_mtime_ns < database.st_ctime_ns


def transfer_state(client: Docker, settings: Settings, *, to_services: bool) -> None:
    """Copy the state of stopped daemons from their volume to the services' directory, or back."""
    volume = on_host(own_containers.ensure_volume(client, settings.state_volume))
    directory = on_host(SERVICE_STATE)
    source, target = (volume, directory) if to_services else (directory, volume)
    if has_state(source):
        if has_state(target):
            clear_state(target)  # an old write-ahead log would corrupt the database
        copy_state(source, target)


def remove_state_volume(client: Docker, settings: Settings) -> None:
    if find_ours(client) is None:
        erase_volume(client, settings)
    elif volume := _find_volume(client, settings):  # the managed plugin has its journal there
        clear_state(volume)


def erase_volume(client: Docker, settings: Settings) -> None:
    """Remove the state volume, or only weave's files if it is the user's, or if a container mounts it."""
    if volumes.is_ours(client, settings.state_volume):
        own_containers.remove_unused_volume(client, settings.state_volume)
    if directory := find_used_volume(client, settings):
        for path in volumes.list_our_entries(directory):
            if path.is_symlink() or not path.is_dir():
                path.unlink()
            elif not any(path.iterdir()):
                path.rmdir()


def find_used_volume(client: Docker, settings: Settings) -> Path | None:
    """Return the state volume's directory, unless it is the user's and has no state of weave."""
    if not own_containers.find_volume(client, settings.state_volume):  # an unmounted one may have no path
        return None
    directory = _find_volume(client, settings)
    if directory and (volumes.is_ours(client, settings.state_volume) or volumes.has_signature(directory)):
        return directory
    return None


def _take_service_state(settings: Settings) -> None:
    """Make the services' state the copy. Their directory may be a mount point, which cannot be renamed."""
    directory = on_host(SERVICE_STATE)
    # An archive of that directory also comes without the units.
    replace_file(directory / RESTORED_FILE, b"", mode=0o600)
    _write_copy(directory, settings)
    sync_path(config_path())
    clear_state(directory)
    services.save_password(None)
    shutil.rmtree(directory, ignore_errors=True)


def _write_copy(source: Path, settings: Settings) -> None:
    partial = _copy_path(settings, _PARTIAL)
    with undone_by(lambda: shutil.rmtree(partial, ignore_errors=True)):
        _discard_copy(settings)
        make_directory(config_path(), mode=0o700)
        copy_state(source, partial)
        replace_file(partial / _ORIGIN_FILE, b"%d" % (partial / PLUGIN_STATE).stat().st_ctime_ns, mode=0o600)
        partial.rename(_copy_path(settings))


def _discard_copy(settings: Settings) -> None:
    partial = _copy_path(settings, _PARTIAL)
    shutil.rmtree(partial, ignore_errors=True)
    for path in (_copy_path(settings), _copy_path(settings, _RESTORING)):
        if path.exists():
            path.rename(partial)
            sync_path(config_path())
            shutil.rmtree(partial)


def _copy_path(settings: Settings, suffix: str = "") -> Path:
    return config_path(settings.state_volume + suffix)


def _find_volume(client: Docker, settings: Settings) -> Path | None:
    path = own_containers.find_volume(client, settings.state_volume)
    return None if path is None else on_host(real_host_path(path))


def copy_state(source: Path, target: Path) -> None:
    """Copy the databases of stopped daemons and sync them to disk, because the caller deletes the source."""
    make_directory(target, mode=0o700)
    make_directory(target / PLUGIN_STATE, mode=0o755)
    for path in _list_state(source):
        copy = target / path.relative_to(source)
        copy.unlink(missing_ok=True)
        shutil.copy2(path, copy)
        sync_path(copy)
    sync_path(target / PLUGIN_STATE)
    sync_path(target)


def clear_state(directory: Path, keep: Collection[str] = ()) -> None:
    """Remove what `copy_state` copies, except the files with these names."""
    for path in _list_state(directory):
        if path.name not in keep:
            path.unlink()


def _list_state(directory: Path) -> list[Path]:
    # The managed plugin keeps running. The prefix also matches the -wal and -shm files of its journal.
    return [path for path in volumes.list_state_files(directory) if not path.name.startswith(SWARM_JOURNAL)]
