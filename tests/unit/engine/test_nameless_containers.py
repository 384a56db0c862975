"""After a crash, Docker can list a removed container as dead and without a name."""

from weave_cli.engine import networks


def test_a_nameless_container_does_not_need_its_network(monkeypatch):
    row = {"Id": "c", "State": "dead", "NetworkSettings": {"Networks": {"shop": {"NetworkID": "id"}}}}
    rows = [{**row, "Names": []}, {**row, "Names": ["/web"]}]
    monkeypatch.setattr(networks, "list_container_rows", lambda *_, **__: rows)
    assert networks.list_stopped(None, {"Id": "id"}) == ("web",)
