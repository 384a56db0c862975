"""Requests to create containers, in every shape that Docker accepts."""

from __future__ import annotations

import json
from typing import Any

import pytest

from weave_cli.net.hostname_rule import HostnameRule
from weave_cli.proxy.rewriting.creation import (
    Creation,
    ImageFacts,
    Naming,
    Resolver,
    add_warnings,
    read_image,
)
from weave_cli.proxy.rewriting.documents import InvalidDocumentError, read_document, write_document

Json = dict[str, Any]

_IMAGE = ImageFacts(entrypoint=("/entry",), command=("run",))
_PLAIN = ImageFacts(command=("sh",))
_MOUNT = "weavewait:/w:ro,nocopy"
_RESOLVER = Resolver(address="172.17.0.1", domain="weave.local.")


def _creation(document: Json, *, name: str = "", image: ImageFacts = _PLAIN) -> Creation:
    return Creation(document=document, name=name, image=image)


def _naming(pattern: str = "(.*)", replacement: str = "$1", label: str | None = None) -> Naming:
    return Naming(rule=HostnameRule(pattern, replacement), label=label)


@pytest.mark.parametrize(
    ("given", "image", "entrypoint", "command"),
    [
        # Nothing given: the image's entrypoint and command.
        ({}, _IMAGE, ["/entry"], ["run"]),
        ({"Entrypoint": None, "Cmd": None}, _IMAGE, ["/entry"], ["run"]),
        ({"Cmd": []}, _IMAGE, ["/entry"], ["run"]),
        ({}, _PLAIN, [], ["sh"]),
        # A command is given: it follows the image's entrypoint.
        ({"Cmd": ["a", "b"]}, _IMAGE, ["/entry"], ["a", "b"]),
        ({"Cmd": "a b"}, _IMAGE, ["/entry"], ["a b"]),
        ({"cmd": ["a"]}, _IMAGE, ["/entry"], ["a"]),
        # An entrypoint is given: the image's command is dropped.
        ({"Entrypoint": ["e"]}, _IMAGE, ["e"], []),
        ({"Entrypoint": "e", "Cmd": ["a"]}, _IMAGE, ["e"], ["a"]),
        ({"ENTRYPOINT": ["e"]}, _IMAGE, ["e"], []),
        # An empty list keeps the image's command; an empty string keeps nothing.
        ({"Entrypoint": []}, _IMAGE, [], ["run"]),
        ({"Entrypoint": [""], "Cmd": ["a"]}, _IMAGE, [], ["a"]),
        # Committed from a proxied container: the wrapper is not added twice.
        ({}, ImageFacts(entrypoint=("/w/w", "e"), command=("a",)), ["e"], ["a"]),
        ({"Entrypoint": ["/w/w"], "Cmd": ["a"]}, _IMAGE, [], ["a"]),
    ],
)
def test_wrapper_preserves_entrypoint_and_command(
    given: Json, image: ImageFacts, entrypoint: list[str], command: list[str]
) -> None:
    document = {**given, "Image": "x"}
    assert _creation(document, image=image).add_wrapper()
    assert document == {
        "Image": "x",
        "Entrypoint": ["/w/w", *entrypoint],
        "Cmd": command,
        "HostConfig": {"Binds": [_MOUNT]},
    }


@pytest.mark.parametrize(
    "given", [{}, {"Entrypoint": []}, {"Entrypoint": [""]}, {"Entrypoint": [""], "Cmd": []}]
)
def test_request_without_a_command_is_unchanged(given: Json) -> None:
    document = json.loads(json.dumps(given))
    image = ImageFacts() if given.get("Entrypoint") != [""] else _IMAGE
    assert not _creation(document, image=image).add_wrapper()
    assert document == given


@pytest.mark.parametrize(
    ("given", "directory"),
    [
        (None, "/w"),
        ({}, "/w"),
        ({"Binds": None}, "/w"),
        ({"Binds": ["/a:/b:ro", "data:/c"]}, "/w"),
        ({"Binds": ["/x:/w"]}, "/.weavewait"),
        ({"Binds": ["/x:/w/:ro"]}, "/.weavewait"),
        ({"Binds": ["vol:/w/below"]}, "/.weavewait"),
        ({"Binds": ["/x:/water"]}, "/w"),
        ({"Mounts": [{"Type": "bind", "Source": "/x", "Target": "/w"}]}, "/.weavewait"),
        ({"mounts": [{"type": "tmpfs", "target": "/w/t"}]}, "/.weavewait"),
        ({"Mounts": [{"Type": "volume", "Target": "/srv"}]}, "/w"),
        ({"Tmpfs": {"/w": "size=1m"}}, "/.weavewait"),
        ({"Binds": [_MOUNT]}, "/w"),
    ],
)
def test_wrapper_mount_avoids_user_mounts(given: Json | None, directory: str) -> None:
    document: Json = {"HostConfig": json.loads(json.dumps(given))}
    assert _creation(document).add_wrapper()
    assert document["Entrypoint"][0] == f"{directory}/w"
    others = [bind for bind in (given or {}).get("Binds") or [] if bind != _MOUNT]
    assert document["HostConfig"]["Binds"] == [*others, f"weavewait:{directory}:ro,nocopy"]
    assert document["HostConfig"].get("Mounts") == (given or {}).get("Mounts")


def test_volume_driver_does_not_apply_to_the_wrapper() -> None:
    host_config = {"VolumeDriver": "nfs", "Binds": ["data:/data"], "Mounts": [{"Target": "/w"}]}
    document: Json = {"HostConfig": host_config}
    for _ in range(2):  # also when a client creates a container like another one
        assert _creation(document).add_wrapper()
        assert document["Entrypoint"][0] == "/.weavewait/w"
        assert document["HostConfig"]["Binds"] == ["data:/data"]
        other, mount = document["HostConfig"]["Mounts"]
        assert other == {"Target": "/w"}
        assert (mount["Source"], mount["Target"], mount["ReadOnly"]) == ("weavewait", "/.weavewait", True)
        assert mount["VolumeOptions"] == {"NoCopy": True, "DriverConfig": {"Name": "local"}}


def test_wrapper_mount_avoids_volumes_workdir_and_program() -> None:
    cases: list[tuple[Json, ImageFacts]] = [
        ({"Volumes": {"/w": {}}}, _PLAIN),
        ({}, ImageFacts(command=("sh",), volumes=("/w/data",))),
        ({"WorkingDir": "/w/"}, _PLAIN),
        ({}, ImageFacts(command=("sh",), directory="/w")),
        ({"Entrypoint": ["/w/run"]}, _PLAIN),
        ({}, ImageFacts(command=("/w/run",))),
    ]
    for document, image in cases:
        assert _creation(document, image=image).add_wrapper()
        assert document["Entrypoint"][0] == "/.weavewait/w"


@pytest.mark.parametrize(
    ("given", "name", "hostname", "search"),
    [
        ({}, "", None, "weave.local."),
        ({}, "web", ("web", "weave.local"), "."),
        ({}, "/web", ("web", "weave.local"), "."),
        ({"Hostname": ""}, "web", ("web", "weave.local"), "."),
        ({"Hostname": "own.weave.local"}, "web", None, "."),
        ({"hostname": "own.weave.local"}, "", None, "weave.local."),
        ({"HostConfig": {"UTSMode": "host"}}, "web", None, "."),
        ({"Hostname": "db"}, "db", None, "weave.local."),
    ],
)
def test_hostname_and_weavedns_are_set(
    given: Json, name: str, hostname: tuple[str, str] | None, search: str
) -> None:
    document = json.loads(json.dumps(given))
    _creation(document, name=name).use_resolver(_RESOLVER, _naming())
    if hostname is not None:
        assert (document["Hostname"], document["Domainname"]) == hostname
    else:
        assert document.get("Hostname") == given.get("Hostname") and "Domainname" not in document
    assert document["HostConfig"]["Dns"] == ["172.17.0.1"]
    assert document["HostConfig"]["DnsSearch"] == [search]


@pytest.mark.parametrize("name", ["", "web"])
def test_search_domains_of_the_host_are_kept(name: str) -> None:
    document: Json = {}
    _creation(document, name=name).use_resolver(_RESOLVER._replace(host_domains=("lan",)), _naming())
    assert document["HostConfig"]["DnsSearch"] == ["weave.local.", "lan"]


def test_user_name_servers_and_search_list_take_precedence() -> None:
    document: Json = {"HostConfig": {"dns": ["8.8.8.8"], "DnsSearch": ["example.com"], "ExtraHosts": ["a:1"]}}
    _creation(document, name="web").use_resolver(_RESOLVER, _naming())
    assert document["HostConfig"] == {
        "Dns": ["8.8.8.8", "172.17.0.1"],
        "DnsSearch": ["example.com"],
        "ExtraHosts": ["a:1"],
    }


def test_hostname_is_derived_from_label_or_name() -> None:
    naming = _naming("^[^-]+-([^-]*)-[^-]+$", "$1", "hostname-label")
    for labels, name, expected in (
        (None, "a-seeone-b", "seeone"),
        ({"hostname-label": "x-seetwo-y"}, "a-seeone-b", "seetwo"),
        ({"hostname-label": ""}, "a-seeone-b", "seeone"),
        ({"Hostname-Label": "other"}, "plain", "plain"),
    ):
        document: Json = {"Labels": labels}
        _creation(document, name=name).use_resolver(_RESOLVER, naming)
        assert document["Hostname"] == expected


def test_overlong_hostname_is_skipped_with_a_warning() -> None:
    document: Json = {}
    creation = _creation(document, name="x" * 53)
    creation.use_resolver(_RESOLVER, _naming())
    assert "Hostname" not in document and "too long" in creation.warnings[0]
    response: Json = {"Id": "i", "Warnings": None}
    add_warnings(response, creation.warnings)
    assert response == {"Id": "i", "Warnings": creation.warnings}


def test_request_environment_precedes_the_images() -> None:
    creation = _creation({"Env": ["A=1"]}, image=ImageFacts(environment=("A=2", "WEAVE_CIDR=none")))
    assert creation.environment == ("A=1", "A=2", "WEAVE_CIDR=none")


def test_image_is_parsed() -> None:
    config: Json = {"Entrypoint": None, "Cmd": ["sh"], "Env": ["A=1"], "Volumes": {"/data": {}}}
    assert read_image({"Config": config}) == ImageFacts(
        command=("sh",), environment=("A=1",), volumes=("/data",)
    )
    assert read_image({"Config": {"WorkingDir": "/srv"}}) == ImageFacts(directory="/srv")
    assert read_image({}) == ImageFacts()


def test_large_numbers_and_unknown_fields_are_preserved() -> None:
    body = b'{"HostConfig":{"Memory":9223372036854775807,"Odd":{"X":[1,null,true,"\\u00e9"]}},"Image":"x"}'
    document = read_document(body)
    _creation(document).add_wrapper()
    written = json.loads(write_document(document))
    assert b"9223372036854775807" in write_document(document)
    assert written["HostConfig"]["Odd"] == {"X": [1, None, True, "\u00e9"]}


@pytest.mark.parametrize(
    "body", [b"", b"null", b"[]", b"{", b"7", b'{"HostConfig": 7}', b'{"Cmd": 7}', b'{"Cmd": [7]}']
)
def test_invalid_body_raises_invalid_document(body: bytes) -> None:
    with pytest.raises(InvalidDocumentError):
        creation = _creation(read_document(body))
        assert creation.network_mode == ""
        creation.add_wrapper()
