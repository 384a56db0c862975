"""Doctor compares a placed project with its files in the same way as `weave place`."""

from pathlib import Path

import pytest
from ruamel.yaml import YAML

from tests.unit.cli.place.helpers import NEAR, SHOP, make_config
from weave_cli.cli.doctor.checks import placements
from weave_cli.cli.place import sections
from weave_cli.cli.place.compose import Compose
from weave_cli.cli.place.project import take_outline
from weave_cli.router_api.placements import Source

_PROJECT = "services:\n  web:\n    image: busybox\n"
_GUARD = "networks:\n  default:\n    external: true\n    name: needs-compose.override.yaml\n"


def read_config(text):
    written = YAML(typ="safe", pure=True).load(text)
    default = written.get("networks", {}).get("default", {"name": "shop_default"})
    return make_config(written["services"], networks={"default": default})


@pytest.mark.parametrize(
    ("text", "problems"),
    [
        pytest.param(_PROJECT, [], id="unchanged"),
        pytest.param(_PROJECT + _GUARD, [], id="a committed guard of 0.11.0"),
        pytest.param(
            f"{_PROJECT}  db: {{}}\n{_GUARD}",
            ["project shop has changed since it was placed here"],
            id="a new service",
        ),
        *(
            pytest.param(
                f"{_PROJECT}    {line}\n", ["project shop has changed since it was placed here"], id=line
            )
            for line in ("container_name: www", "hostname: www", "pre_start: [{}]", "external_links: [sql]")
        ),
    ],
)
def test_only_a_changed_project_must_be_placed_again(tmp_path, monkeypatch, text, problems):
    def read_declared(_, files, texts):
        return read_config(texts.get(files[0]) or Path(files[0]).read_text())

    main, override = tmp_path / "compose.yaml", tmp_path / "compose.override.yaml"
    main.write_text(text)
    monkeypatch.setattr(Compose, "read_declared", read_declared)
    monkeypatch.setattr(sections, "split", lambda *_: ("", "shop", NEAR))
    source = Source(str(tmp_path), (str(main), str(override)), outline=take_outline(read_config(_PROJECT)))
    findings = placements._check_placed(SHOP._replace(source=source), NEAR)
    assert [finding.message for finding in findings] == problems
