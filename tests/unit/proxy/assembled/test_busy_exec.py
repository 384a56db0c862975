"""The proxy does not mistake Docker's lock on a container for a wait for the network."""


def test_a_command_in_a_busy_container_reaches_docker(host, monkeypatch):
    async def create_exec(*_):
        return 201, {"Id": "exec"}

    host.start_proxy()
    host.docker.run("web", "none")
    monkeypatch.setattr(host.server, "_change", create_exec)
    host.engine.lock("web")
    host.loop.call_later(30, host.engine.unlock, "web")
    assert host.proxied.call("POST", "/containers/web/exec", {"Cmd": ["true"]}) == {"Id": "exec"}
