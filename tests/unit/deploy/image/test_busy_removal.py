"""An upgrade does not wait for a locked container to remove the previous image."""

from tests.fakes.docker_engine import FakeEngine
from tests.fakes.docker_objects import FakeImage
from tests.fakes.locks import locked
from weave_cli.deploy.image.builder import remove_outdated_images


def test_an_outdated_image_stays_while_a_container_is_busy():
    engine = FakeEngine(images=[FakeImage("sha256:1", "weave-cli:0.1.0")])
    engine.add("backup", is_running=False)
    with locked(engine, "backup"):
        remove_outdated_images(engine.client)
        assert engine.images
    remove_outdated_images(engine.client)
    assert not engine.images
