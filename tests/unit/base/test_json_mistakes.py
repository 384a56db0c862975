"""The messages about files that people edit name the common mistakes."""

import pytest

from weave_cli.base.docker_endpoint import read_client_config
from weave_cli.base.errors import HostError, StoreError
from weave_cli.base.json_values import Json, JsonSyntaxError
from weave_cli.base.secret_files import read_secret_file
from weave_cli.cli.dns_default import files

_COMMENT = "JSON does not allow comments"
_COMMA = "JSON does not allow a trailing comma"


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ('// mine\n{"a": 1}', f"line 1, column 1: {_COMMENT}"),
        ('{\n  "a": 1, # mine\n  "b": 2\n}', f"line 2, column 11: {_COMMENT}"),
        ('{"a": 1 /* mine */}', _COMMENT),
        ('{"a": 1,\n}', _COMMA),
        ('{"a": ["b" , ]}', _COMMA),
        ('{"a": "//,}" "b": 1}', "line 1, column 14: Expecting ',' delimiter"),
    ],
)
def test_each_reader_names_the_cause(tmp_path, text, cause):
    path = tmp_path / "config.json"
    path.write_text(text)
    assert cause in read_client_config(tmp_path)[1]
    with pytest.raises(StoreError, match=cause):
        read_secret_file(path)
    with pytest.raises(HostError, match=cause):
        files.read_config(str(path))
    with pytest.raises(JsonSyntaxError, match=cause):
        Json.parse(text)


@pytest.mark.parametrize("text", ["", " \n"])
def test_an_empty_file_is_an_error_only_if_it_is_weaves(tmp_path, text):
    path = tmp_path / "config.json"
    path.write_text(text)
    with pytest.raises(StoreError, match="is damaged: it is empty"):
        read_secret_file(path)
    assert read_client_config(tmp_path) == ({}, None)
    assert files.read_config(str(path)) == text
