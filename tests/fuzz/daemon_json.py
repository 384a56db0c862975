"""Docker's daemon.json. Changing `dns` must change nothing else, and must be reversible."""

from __future__ import annotations

from weave_cli.cli.dns_default import daemon_json


def seeds() -> list[bytes]:
    texts = (
        "{}",
        '{"dns": null}',
        '{"dns":["192.0.2.1"] , "a":1}',
        '{\r\n\t"a": {"dns": [1]},\r\n\t"d\\u006es": [],\r\n\t"b": "},\\""\r\n}\r\n',
        '{"a": 1e999}',
        '{"a": ' + "[" * 2000,
    )
    return [text.encode(encoding) for text in texts for encoding in ("utf-8", "utf-8-sig")]


def check(data: bytes) -> None:
    try:
        text = data.decode("utf-8-sig")
        daemon_json.read_servers(text)
    except ValueError:
        return
    settings = daemon_json.parse(text)
    changed = daemon_json.set_value(text, "dns", '["172.17.0.1"]')
    assert daemon_json.parse(changed.encode().decode()) == settings | {"dns": ["172.17.0.1"]}
    restored = daemon_json.set_value(changed, "dns", daemon_json.get_value(text, "dns"))
    assert restored == text if settings else daemon_json.parse(restored) == {}
    settings.pop("dns", None)
    assert daemon_json.parse(daemon_json.set_value(text, "dns", None)) == settings
