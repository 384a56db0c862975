"""The labels of a constraint are found in the file that Traefik loads. tests/lab/discovery uses Docker."""

import io
import tarfile
from types import SimpleNamespace

import pytest
from docker.errors import NotFound

from weave_cli.registrar.traefik_settings import read_used_labels

_ZONE = b'# constraints: "Label(`example`,`a`)"\nconstraints = "!Label(\\"zone\\",\\"a b\\")"\n'


def read(files, args=(), program="/entrypoint.sh", **config):
    def get_archive(_, path):
        if path not in files:
            raise NotFound(path, SimpleNamespace(status_code=404), path)
        member, buffer = tarfile.TarInfo("file"), io.BytesIO()
        member.size = len(files[path])
        with tarfile.open(fileobj=buffer, mode="w") as archive:
            archive.addfile(member, io.BytesIO(files[path]))
        return [buffer.getvalue()], {"size": member.size, "mode": 0o644, "linkTarget": ""}

    details = {"Path": program, "Args": args, "Config": {"Image": "traefik:3.7", **config}}
    api = SimpleNamespace(inspect_container=lambda _: details, get_archive=get_archive)
    return read_used_labels(SimpleNamespace(api=api), "c1")


@pytest.mark.parametrize(
    ("path", "settings"),
    [
        ("/etc/traefik/traefik.toml", {}),
        ("/traefik.yml", {}),
        ("/app/traefik.yaml", {"WorkingDir": "/app"}),
        ("/home/me/.config/traefik.yml", {"Env": ["HOME=/home/me"]}),
        ("/config/traefik.yml", {"Env": ["XDG_CONFIG_HOME=/config"]}),
        ("/static.yml", {"args": ["traefik", "--configFile=static.yml"]}),
        ("/static.yml", {"args": ["--configfile", "/static.yml"]}),
    ],
)
def test_file_is_found(path, settings):
    assert read({path: _ZONE}, **settings) == ("zone",)


def test_only_the_first_file_counts():
    assert read({"/etc/traefik/traefik.yml": b"api: {}", "/traefik.yml": _ZONE}) == ()


def test_arguments_count_without_a_file():
    assert read({}, ["--providers.docker.constraints=!Label(`zone`,`a b`)"]) == ("zone",)


@pytest.mark.parametrize(
    "settings",
    [
        {"Labels": {"org.opencontainers.image.title": "Traefik"}},
        {"program": "/traefik"},
        {"args": ["traefik"]},
        {"args": ["-c", "exec proxy --providers.docker"]},
        {"Env": ["TRAEFIK_PROVIDERS_DOCKER=true"]},
    ],
)
def test_traefik_is_recognized_in_any_image(settings):
    assert read({"/traefik.yml": _ZONE}, Image="edge-proxy", **settings) == ("zone",)


def test_another_reader_of_the_socket_names_no_labels():
    """Otherwise its templates, or a file that it writes, would withdraw the routes of other containers."""
    env = ["TEMPLATE={{ .Labels.description }}", "HOMEPAGE_VAR_TRAEFIK_URL=http://traefik:8080"]
    assert read({"/traefik.yml": _ZONE}, Image="homepage", Env=env, Labels={"traefik.enable": "true"}) is None
