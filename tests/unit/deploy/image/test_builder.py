from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace
from typing import cast

import pytest
from docker.errors import ImageNotFound

from tests.fakes.docker_client import refusal
from weave_cli.base.errors import DockerError
from weave_cli.base.names import image_name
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
from weave_cli.engine.client import Docker


@dataclass
class FakeImages:
    """Fakes the SDK's `client.images` and `client.api`."""

    images: dict[str, SimpleNamespace] = field(default_factory=dict)
    """By name and by ID."""
    removed: list[str] = field(default_factory=list)
    changes: list[str] = field(default_factory=list)
    received: int = 0
    in_use: bool = False
    error: str | None = None
    tagged: list[tuple[str, ...]] = field(default_factory=list)
    tree: FileTree = field(default_factory=FileTree)
    """The files that go into the image."""

    @property
    def client(self) -> Docker:
        return cast(Docker, SimpleNamespace(images=self, api=self))

    def add(self, content: str, *other_names: str) -> None:
        """Add the image of an earlier launch. `other_names` are the tags left once it has lost our name."""
        image = SimpleNamespace(
            id="sha256:old", labels={"works.weave.content": content}, tags=list(other_names)
        )
        self.images[image_name()] = self.images[image.id] = image

    def get(self, name: str) -> SimpleNamespace:
        if name not in self.images:
            raise ImageNotFound(f"No such image: {name}")
        return self.images[name]

    def find_id(self, name: str) -> str | None:
        return str(self.images[name].id) if name in self.images else None

    def import_image_from_stream(
        self, stream: Iterator[bytes], repository: str, tag: str, changes: list[str]
    ) -> str:
        self.received = sum(map(len, stream))
        self.changes = changes
        lines = [{"status": "Importing"}, {"error": self.error} if self.error else {"status": "sha256:new"}]
        return "".join(json.dumps(line) + "\r\n" for line in lines)

    def remove_image(self, image: str) -> None:
        if self.in_use:
            raise refusal("conflict: image is being used", 409)
        self.removed.append(image)

    def list(self, filters: dict[str, str]) -> Sequence[SimpleNamespace]:  # the SDK's name
        key, _, value = filters["label"].partition("=")
        return [image for image in self.images.values() if image.labels.get(key) == value]


@pytest.fixture
def engine(monkeypatch: pytest.MonkeyPatch) -> FakeImages:
    """An engine without our image, and a small installation."""
    tree = FileTree(environment={"PATH": "/weave/bin:/bin", "PYTHONHOME": "/home/$x"})
    monkeypatch.setattr(builder, "collect_tree", lambda: tree)
    monkeypatch.setattr(builder, "content_id", lambda: "c0ffee")
    engine = FakeImages(tree=tree)
    monkeypatch.setattr(builder, "find_image_id", lambda _, name: engine.find_id(name))
    return engine


def test_image_is_missing_stale_or_current(engine: FakeImages) -> None:
    assert find_image(engine.client) == "missing"
    engine.add("of another installation")
    assert find_image(engine.client) == "stale"
    engine.add("c0ffee")
    assert find_image(engine.client) == "current"


def test_image_with_a_replaced_library_is_aged(engine: FakeImages, tmp_path: Path) -> None:
    library = tmp_path / "libssl.so"
    library.write_text("1")
    engine.add("c0ffee")
    image = next(iter(engine.images.values()))
    image.labels[recipe.LIBRARIES_LABEL] = recipe.describe_libraries([library])
    assert find_image(engine.client) == "current"
    library.write_text("12")
    assert find_image(engine.client) == "aged"
    assert not restore_image(engine.client)


def test_image_of_this_installation_is_retagged(engine: FakeImages) -> None:
    engine.add("of another installation")
    assert not restore_image(engine.client)
    engine.images["sha256:ours"] = SimpleNamespace(
        id="sha256:ours",
        labels={"works.weave.content": "c0ffee"},
        tag=lambda *name: engine.tagged.append(name),
    )
    assert restore_image(engine.client)
    assert engine.tagged == [tuple(image_name().split(":"))]


def test_image_contains_its_content_digest(
    engine: FakeImages, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    build_image(engine.client, lambda text: None)
    assert engine.tree.texts == {CONTENT_FILE: "c0ffee\n"}
    monkeypatch.setattr(recipe, "CONTENT_FILE", str(tmp_path / "content"))
    (tmp_path / "content").write_text("c0ffee\n")
    assert recipe.content_id() == "c0ffee"
    with pytest.raises(DockerError, match="was removed while"):
        build_image(engine.client, lambda text: None)


def test_image_is_imported_with_environment_and_label(engine: FakeImages) -> None:
    assert build_image(engine.client, lambda text: None) == "sha256:new"
    assert engine.received > 1024
    assert "LABEL works.weave.content=c0ffee" in engine.changes
    assert 'ENV PATH="/weave/bin:/bin"' in engine.changes
    assert r'ENV PYTHONHOME="/home/\$x"' in engine.changes
    assert engine.removed == []


@pytest.mark.parametrize(
    ("other_names", "in_use", "removed"),
    [((), False, ["sha256:old"]), ((), True, []), (("weave-cli:yesterday",), False, [])],
    ids=["unused", "in use", "with another name"],
)
def test_previous_image_is_removed_unless_used_or_tagged(
    engine: FakeImages, other_names: tuple[str, ...], in_use: bool, removed: list[str]
) -> None:
    engine.add("of another installation", *other_names)
    engine.in_use = in_use
    assert build_image(engine.client, lambda text: None) == "sha256:new"
    assert engine.removed == removed


def test_failed_import_keeps_the_previous_image(engine: FakeImages) -> None:
    engine.add("of another installation")
    engine.error = "no space left on device"
    with pytest.raises(DockerError, match="no space left on device"):
        build_image(engine.client, lambda text: None)
    assert engine.removed == []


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
