"""Docker repeats its first contact with a driver only if the very first call has failed."""

from tests.lab.harness.matrix import on_engines


@on_engines("28.5", "20.10")
def test_docker_can_use_a_driver_that_was_stopped_during_the_first_contact(host):
    output = host.run("python -m tests.lab.plugin.interrupted_handshake", timeout=150)
    assert output.splitlines() == ["stop_before_the_response: works", "stop_after_the_response: works"]
