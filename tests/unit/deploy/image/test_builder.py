from __future__ import annotations

from pathlib import Path

import pytest

from tests.fakes.docker_engine import FakeEngine, FakeImage
from tests.fakes.reporter import FakeReporter
from weave_cli.base.constants import CONTENT_LABEL, image_name
from weave_cli.base.errors import DockerError
from weave_cli.base.settings import HOST_ROOT
from weave_cli.deploy.image import builder, recipe
from weave_cli.deploy.image.builder import (
    build_image,
    find_image,
    parse_import_response,
    quote,
    restore_image,
)
from weave_cli.deploy.image.collect import FileTree
from weave_cli.deploy.image.recipe import CONTENT_FILE


@pytest.fixture
def tree() -> FileTree:
    """The files of a small installation."""
    return FileTree(environment={"PATH": "/weave/bin:/bin", "PYTHONHOME": "/home/$x"})


@pytest.fixture
def engine(tree: FileTree, monkeypatch: pytest.MonkeyPatch) -> FakeEngine:
    """An engine without images."""
    monkeypatch.setattr(builder, "collect_tree", lambda: tree)
    monkeypatch.setattr(builder, "content_id", lambda: "c0ffee")
    return FakeEngine(images=[])


def set_image(engine: FakeEngine, content: str, *other_names: str) -> FakeImage:
    """Give the engine the image of an earlier launch."""
    engine.images = [FakeImage("sha256:old", image_name(), {CONTENT_LABEL: content}, other_names)]
    return engine.images[0]


def test_image_is_missing_stale_or_current(engine: FakeEngine) -> None:
    assert find_image(engine.client) == "missing"
    set_image(engine, "of another installation")
    assert find_image(engine.client) == "stale"
    set_image(engine, "c0ffee")
    assert find_image(engine.client) == "current"


def test_image_with_a_replaced_library_is_aged(engine: FakeEngine, tmp_path: Path) -> None:
    library = tmp_path / "libssl.so"
    library.write_text("1")
    image = set_image(engine, "c0ffee")
    image.labels[recipe.LIBRARIES_LABEL] = recipe.describe_libraries([library])
    assert find_image(engine.client) == "current"
    library.write_text("12")
    assert find_image(engine.client) == "aged"
    assert not restore_image(engine.client)


def test_image_of_this_installation_is_retagged(engine: FakeEngine) -> None:
    set_image(engine, "of another installation")
    assert not restore_image(engine.client)
    ours = FakeImage("sha256:ours", labels={CONTENT_LABEL: "c0ffee"})
    engine.images.append(ours)
    assert restore_image(engine.client)
    assert ours.tags == [image_name()]


def test_image_contains_its_content_digest(
    engine: FakeEngine, tree: FileTree, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    build_image(engine.client, lambda text: None)
    assert tree.texts == {CONTENT_FILE: "c0ffee\n"}
    monkeypatch.setattr(recipe, "CONTENT_FILE", str(tmp_path / "content"))
    (tmp_path / "content").write_text("c0ffee\n")
    assert recipe.content_id() == "c0ffee"
    with pytest.raises(DockerError, match="was removed while"):
        build_image(engine.client, lambda text: None)


def test_image_is_imported_with_environment_and_label(engine: FakeEngine) -> None:
    assert build_image(engine.client, lambda text: None) == "sha256:new"
    (image,) = engine.images
    assert image.size > 1024
    assert "LABEL works.weave.content=c0ffee" in image.changes
    assert 'ENV PATH="/weave/bin:/bin"' in image.changes
    assert r'ENV PYTHONHOME="/home/\$x"' in image.changes


@pytest.mark.parametrize(
    ("other_names", "in_use", "is_kept"),
    [((), False, False), ((), True, True), (("weave-cli:yesterday",), False, True)],
    ids=["unused", "in use", "with another name"],
)
def test_previous_image_is_removed_unless_used_or_tagged(
    engine: FakeEngine, other_names: tuple[str, ...], in_use: bool, is_kept: bool
) -> None:
    old = set_image(engine, "of another installation", *other_names)
    if in_use:
        engine.add("user", image=old.id)
    assert build_image(engine.client, lambda text: None) == "sha256:new"
    assert (old in engine.images) == is_kept


def test_failed_import_keeps_the_previous_image(engine: FakeEngine) -> None:
    old = set_image(engine, "of another installation")
    engine.import_error = "no space left on device"
    with pytest.raises(DockerError, match="no space left on device"):
        build_image(engine.client, lambda text: None)
    assert engine.images == [old]


def test_empty_response_is_an_error() -> None:
    with pytest.raises(DockerError, match="empty response"):
        parse_import_response("")


@pytest.mark.parametrize(
    ("line", "reason"),
    [
        ('{"error":"no space","errorDetail":{"message":"no space"}}', "no space"),
        ('{"errorDetail":{"message":"no space"}}', "no space"),
        ('{"errorDetail":{}}', "errorDetail"),
    ],
)
def test_every_error_format_is_reported(line: str, reason: str) -> None:
    with pytest.raises(DockerError, match=f"cannot import the image: .*{reason}"):
        parse_import_response(f'{{"status":"Importing"}}\n{line}\n')


def test_values_are_quoted_for_docker() -> None:
    assert quote(r'/a b/$c"d\e') == r'"/a b/\$c\"d\\e"'


@pytest.mark.parametrize("name", ["", "mine:latest", "weave-cli:0.1.0"])
def test_derived_image_is_neither_retagged_nor_removed(engine: FakeEngine, name: str) -> None:
    derived = FakeImage("sha256:mine", name, {CONTENT_LABEL: "c0ffee"}, comment="buildkit.dockerfile.v0")
    engine.images = [derived]
    builder.ensure_image(engine.client, FakeReporter())
    assert engine.get_image(image_name()).id == "sha256:new"
    builder.remove_outdated_images(engine.client)
    assert derived in engine.images and derived.name == name


def test_helper_container_checks_the_libraries_of_a_local_installation(
    engine: FakeEngine, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    library = tmp_path / "libssl.so"
    library.write_text("1")
    label = recipe.describe_libraries([library]).removeprefix(str(tmp_path))
    set_image(engine, "c0ffee").labels[recipe.LIBRARIES_LABEL] = label
    monkeypatch.setenv(HOST_ROOT, str(tmp_path))
    monkeypatch.setattr(builder, "read_own_content", lambda: "c0ffee")
    assert find_image(engine.client, is_local=True) == "current"
    library.write_text("12")
    assert [find_image(engine.client), find_image(engine.client, is_local=True)] == ["current", "aged"]
