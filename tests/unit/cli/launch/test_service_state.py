from __future__ import annotations

from pathlib import Path

from weave_cli.cli.launch.install_service import clear_state, copy_state

_SWARM = {"swarm-plugin.db": "s", "plugin/swarm-plugin.db-wal": "w"}


def test_journal_of_the_managed_plugin_is_not_copied(tmp_path: Path) -> None:
    volume, services = tmp_path / "volume", tmp_path / "services"
    (volume / "plugin").mkdir(parents=True)
    _write(volume, {"router.db": "1", "router.db-wal": "2", "plugin/plugin.db": "3", **_SWARM})
    copy_state(volume, services)
    clear_state(volume)
    assert _read(services) == {"router.db": "1", "router.db-wal": "2", "plugin/plugin.db": "3"}
    assert _read(volume) == _SWARM
    assert services.stat().st_mode & 0o777 == 0o700
    # And back: what belongs to services alone does not come along.
    (services / "router.db-wal").unlink()
    _write(services, {"router.db": "4", "password": "secret", "restart.sentinel": ""})
    (services / "link").symlink_to("password")
    copy_state(services, volume)
    assert _read(volume) == {"router.db": "4", "plugin/plugin.db": "3", **_SWARM}


def _write(directory: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (directory / name).write_text(text)


def _read(directory: Path) -> dict[str, str]:
    return {
        str(path.relative_to(directory)): path.read_text() for path in directory.rglob("*") if path.is_file()
    }
