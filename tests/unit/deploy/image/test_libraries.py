from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from tests.fakes.elf_files import make_elf
from weave_cli.deploy.image import installation, libraries
from weave_cli.deploy.image.elf import parse_elf
from weave_cli.deploy.image.libraries import expand_search_path, find_libraries, system_directories


@pytest.fixture
def system(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The only system library directory."""
    directory = tmp_path / "system"
    directory.mkdir()
    monkeypatch.setattr(libraries, "system_directories", lambda: [directory])
    return directory


def _write(path: Path, data: bytes) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(data)
    return path


def test_indirect_dependencies_are_found(system: Path, tmp_path: Path) -> None:
    python = _write(tmp_path / "bin" / "python", make_elf(needed=["libone.so"]))
    one = _write(system / "libone.so", make_elf(needed=["libtwo.so"]))
    two = _write(system / "libtwo.so", make_elf(needed=["libone.so"]))
    _write(system / "libthree.so", make_elf())
    assert find_libraries([], python).paths == {one, two}


def test_own_search_path_comes_first(system: Path, tmp_path: Path) -> None:
    python = _write(tmp_path / "bin" / "python", make_elf())
    _write(system / "libone.so", make_elf())
    own = _write(tmp_path / "package.libs" / "libone.so", make_elf())
    module = _write(
        tmp_path / "package" / "module.so", make_elf(needed=["libone.so"], runpath="$ORIGIN/../package.libs")
    )
    assert find_libraries([module], python).paths == {own}


def test_origin_in_a_library_name_is_expanded(system: Path, tmp_path: Path) -> None:
    python = _write(tmp_path / "bin" / "python", make_elf(needed=["$ORIGIN/../lib/libpython3.so"]))
    library = _write(tmp_path / "lib" / "libpython3.so", make_elf())
    assert {path.resolve() for path in find_libraries([], python).paths} == {library}


def test_libraries_of_another_architecture_are_ignored(system: Path, tmp_path: Path) -> None:
    python = _write(tmp_path / "bin" / "python", make_elf(needed=["libone.so"]))
    _write(system / "libone.so", make_elf(machine=3, is_64_bit=False))
    result = find_libraries([], python)
    assert result.paths == frozenset()
    assert result.missing == {"libone.so": python}


def test_loader_and_dlopened_libraries_are_found(system: Path, tmp_path: Path) -> None:
    loader = _write(tmp_path / "ld.so", make_elf())
    libgcc = _write(system / "libgcc_s.so.1", make_elf())
    python = _write(tmp_path / "bin" / "python", make_elf(interpreter=str(loader)))
    assert find_libraries([], python).paths == {loader, libgcc}


def test_symlink_is_kept_and_followed(system: Path, tmp_path: Path) -> None:
    python = _write(tmp_path / "bin" / "python", make_elf(needed=["libone.so.1"]))
    _write(system / "libone.so.1.2", make_elf(needed=["libtwo.so"]))
    (system / "libone.so.1").symlink_to("libone.so.1.2")
    two = _write(system / "libtwo.so", make_elf())
    assert find_libraries([], python).paths == {system / "libone.so.1", two}


def test_search_paths_are_relative_to_the_file() -> None:
    elf = parse_elf(make_elf(runpath="$ORIGIN/../lib:${ORIGIN}:/opt/lib:relative:"))
    assert elf is not None
    assert expand_search_path(elf, Path("/home/x/bin")) == [
        Path("/home/x/lib"),
        Path("/home/x/bin"),
        Path("/opt/lib"),
    ]


def test_every_library_that_python_maps_is_found() -> None:
    import _sqlite3
    import _ssl

    modules = [Path(module.__file__) for module in (_ssl, _sqlite3) if module.__file__ is not None]
    result = find_libraries(modules, installation.find_interpreter())
    real = {path.resolve() for path in result.paths} | {path.resolve() for path in modules}
    script = "import _ssl, _sqlite3; print(open('/proc/self/maps').read())"
    maps = subprocess.run([sys.executable, "-I", "-c", script], check=True, capture_output=True, text=True)
    mapped = {line.split()[-1] for line in maps.stdout.splitlines() if ".so" in line}
    extensions = {
        str(path) for entry in sys.path if entry.endswith("lib-dynload") for path in Path(entry).iterdir()
    }
    assert {Path(name) for name in mapped - extensions} <= real


def test_system_directories_are_resolved_and_unique() -> None:
    directories = system_directories()
    assert directories
    assert all(path == path.resolve() and path.is_dir() for path in directories)
    assert len(set(directories)) == len(directories)
