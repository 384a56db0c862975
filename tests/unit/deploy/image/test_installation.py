from __future__ import annotations

import os
import sys
from importlib import metadata
from pathlib import Path

import pytest

from weave_cli.base.errors import HostError
from weave_cli.deploy.image import installation, recipe
from weave_cli.deploy.image.installation import (
    find_distributions,
    find_files,
    find_host_programs,
    find_interpreter,
    find_record,
    find_standard_library,
    parse_requirements,
    python_path,
    read_facts,
)


def _distribution(root: Path, kind: str, texts: dict[str, str]) -> metadata.Distribution:
    directory = root / f"Some_Thing-1.{kind}-info"
    directory.mkdir(parents=True)
    name = "METADATA" if kind == "dist" else "PKG-INFO"
    for file, text in {name: "Name: Some-Thing\nVersion: 1\n", **texts}.items():
        (directory / file).write_text(text)
    return metadata.PathDistribution(directory)


def _touch(root: Path, *names: str) -> None:
    for name in names:
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text("")


def _names(root: Path, distribution: metadata.Distribution) -> set[str]:
    return {str(path.relative_to(root)) for path in find_files(distribution)}


def test_requirements_are_normalized_and_exclude_extras() -> None:
    lines = [
        "aiohttp>=3.9",
        "Charset_Normalizer (<4,>=2)",
        "zope.interface",
        'pywin32>=304; sys_platform == "win32"',
        "brotli; extra == 'speedups'",
        'aiodns ; (sys_platform == "linux") and extra=="speedups"',
    ]
    names = [requirement.name for requirement in parse_requirements(lines)]
    assert names == ["aiohttp", "charset-normalizer", "zope-interface", "pywin32"]


@pytest.mark.parametrize("own", [("app", "lib"), ("lib", "app")])
def test_extras_that_a_dependency_asks_for_are_included(tmp_path, monkeypatch, own) -> None:
    requirements = {
        "own": own,
        "app": ["lib [Fast_IO, tls] >=1"],
        "lib": ['fast; extra == "fast-io"', "lib[certs]; extra == 'tls'", "certs; extra=='certs'"],
        **dict.fromkeys(("fast", "certs", "docs"), ("docs; extra == 'docs'",)),
    }
    for name, lines in requirements.items():
        (tmp_path / f"{name}-1.dist-info").mkdir()
        text = f"Name: {name}\n" + "".join(f"Requires-Dist: {line}\n" for line in lines)
        (tmp_path / f"{name}-1.dist-info/METADATA").write_text(text)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(installation, "_OWN_DISTRIBUTION", "own")
    assert [item.name for item in find_distributions()] == ["app", "certs", "fast", "lib"]


def test_indirect_dependencies_are_included_but_development_tools_are_not() -> None:
    names = {item.name.lower() for item in find_distributions()}
    assert {"aiohttp", "multidict", "docker", "urllib3", "h11", "pyroute2", "ruamel.yaml"} <= names
    assert not {"pytest", "mypy", "weave-cli"} & names


def test_facts_match_the_metadata() -> None:
    for distribution in find_distributions():
        facts = read_facts(distribution)
        assert (facts.name, facts.version) == (distribution.name, distribution.version)
        assert facts.requirements == (distribution.requires or [])
        listed = [item for item in distribution.files or () if item.name == "RECORD"]
        record = find_record(distribution, facts)
        assert record == (Path(str(distribution.locate_file(listed[0]))) if listed else None)


def test_egg_requirements_are_read_from_requires_txt(tmp_path: Path) -> None:
    facts = read_facts(_distribution(tmp_path, "egg", {"requires.txt": "six\n\n[extra]\nyaml\n"}))
    assert parse_requirements(facts.requirements) == [("six", frozenset())]
    assert find_record(_distribution(tmp_path / "x", "egg", {}), facts) is None


def test_source_tree_without_installation_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(installation, "_OWN_DISTRIBUTION", "weave-cli-that-nobody-installed")
    with pytest.raises(HostError) as caught:
        find_distributions()
    assert "pip install" in str(caught.value.hint)


def test_listed_files_are_included_except_programs_tests_and_sources(tmp_path: Path) -> None:
    record = ["some/__init__.py", "some/fast.so", "some/fast.pyx", "some/tests/test_it.py", "../../bin/some"]
    _touch(tmp_path, *record[:4])
    distribution = _distribution(tmp_path, "dist", {"RECORD": "".join(f"{name},,\n" for name in record)})
    assert _names(tmp_path, distribution) == {"some/__init__.py", "some/fast.so"}


def test_installation_may_be_under_a_directory_named_tests(tmp_path: Path) -> None:
    root = tmp_path / "tests" / "site-packages"
    _touch(root, "some/__init__.py")
    distribution = _distribution(root, "dist", {"RECORD": "some/__init__.py,,\n"})
    assert _names(root, distribution) == {"some/__init__.py"}


def test_debian_packages_are_found_by_their_modules(tmp_path: Path) -> None:
    """They have no file list. Subdirectories are not returned as files."""
    _touch(
        tmp_path, "some/__init__.py", "some/sub/deep.py", "_some.cpython-311-x86_64-linux-gnu.so", "other.py"
    )
    distribution = _distribution(tmp_path, "egg", {"top_level.txt": "some\n_some\n"})
    assert _names(tmp_path, distribution) == {
        "some/__init__.py",
        "some/sub/deep.py",
        "_some.cpython-311-x86_64-linux-gnu.so",
    }


def test_single_file_module_is_found_by_the_distribution_name(tmp_path: Path) -> None:
    _touch(tmp_path, "Some_Thing.py")
    assert _names(tmp_path, _distribution(tmp_path, "egg", {})) == {"Some_Thing.py"}


def test_standard_library_comes_with_extension_modules_and_without_its_tests() -> None:
    files = list(find_standard_library())
    assert Path(os.__file__) in files
    assert any(path.suffix == ".so" for path in files)
    unwanted = {"test", "tkinter", "idlelib", "ensurepip", "site-packages", "dist-packages", "__pycache__"}
    assert not any(unwanted & set(path.parts[-3:]) for path in files)


def test_base_interpreter_of_a_virtual_environment_is_found() -> None:
    path = find_interpreter().resolve()
    assert path.is_relative_to(Path(sys.base_prefix).resolve())


def test_missing_interpreter_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "_base_executable", "/nowhere/python3")
    with pytest.raises(HostError, match="/nowhere/python3 no longer exists"):
        find_interpreter()


def test_other_systems_are_refused_with_advice(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "platform", "darwin")
    with pytest.raises(HostError, match="darwin") as caught:
        find_interpreter()
    assert caught.value.hint == "Run weave with CPython on Linux."


def test_our_own_package_comes_first_on_the_path() -> None:
    path = python_path(find_distributions())
    assert path[0] == Path(installation.__file__).parents[3]
    assert len(set(path)) == len(path)


def test_missing_iptables_is_reported_with_a_hint(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(installation, "SYSTEM_PATH", "/nowhere")
    monkeypatch.setenv("PATH", "/nowhere")
    with pytest.raises(HostError) as caught:
        find_host_programs()
    assert "apt-get install iptables" in str(caught.value.hint)


def test_the_path_is_searched_only_without_a_standard_iptables(monkeypatch, tmp_path):
    (tmp_path / "iptables").touch(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    assert tmp_path / "iptables" not in find_host_programs()
    monkeypatch.setattr(installation, "SYSTEM_PATH", "/nowhere")
    assert find_host_programs() == [tmp_path / "iptables"]


def test_nft_is_included_if_installed(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(installation, "SYSTEM_PATH", str(tmp_path))
    monkeypatch.setenv("PATH", "/nowhere")
    for name in ("iptables", "nft"):
        (tmp_path / name).touch(0o755)
    assert [path.name for path in find_host_programs()] == ["iptables", "nft"]
    (tmp_path / "iptables").unlink()
    with pytest.raises(HostError):
        find_host_programs()


def test_content_id_changes_only_when_a_source_changes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    source = tmp_path / "source.py"
    source.write_text("1")
    monkeypatch.setattr(installation, "find_sources", lambda: [source])
    monkeypatch.setattr(installation, "find_host_programs", list)
    monkeypatch.setattr(recipe, "_digest_installation", recipe._digest_installation.__wrapped__)  # uncached
    before = recipe.content_id()
    assert recipe.content_id() == before
    source.write_text("12")
    assert recipe.content_id() != before


def test_only_libraries_in_the_image_count_as_changed(tmp_path: Path) -> None:
    _touch(tmp_path, "libssl.so", "libz.so", "libother.so")
    described = recipe.describe_libraries([tmp_path / "libz.so", tmp_path / "libssl.so"])
    (tmp_path / "libother.so").write_text("updated")
    _touch(tmp_path, "libnew.so")
    assert recipe.find_changed_libraries(described) == []
    (tmp_path / "libssl.so").write_text("updated")
    (tmp_path / "libz.so").unlink()
    assert recipe.find_changed_libraries(described) == [
        str(tmp_path / name) for name in ("libssl.so", "libz.so")
    ]
