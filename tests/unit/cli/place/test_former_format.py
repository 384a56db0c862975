"""Takes over the files of 0.11.0. The samples are its output, with web on and db off: never edit them."""

from types import SimpleNamespace

import pytest

from tests.unit.cli.place.helpers import HOST, cases, commit, make_config, write
from weave_cli.cli.place.compose import ProjectError
from weave_cli.cli.place.former_format import read_placement, remove_entries, remove_guard
from weave_cli.cli.place.project import Project

_PLAIN = """\
services:
  web:
    image: busybox
  db:
    image: busybox
"""
_PLAIN_GUARDED = """\
services:
  web:
    image: busybox
  db:
    image: busybox
networks:
  default:
    external: true
    name: needs-compose.override.yaml
"""
_PLAIN_OVERRIDE = """\
services:
  db:
    dns_search: ["shop.weave.local", "lan"]
    dns: ["172.17.0.1", "192.0.2.53"]
    deploy:
      replicas: 0
  web:
    dns_search: ["shop.weave.local", "lan"]
    dns: ["172.17.0.1", "192.0.2.53"]
networks:
  default:
    external: true
    name: "${COMPOSE_PROJECT_NAME:?}"
x-weave-place:
  project: "shop"
  services: ["db", "web"]
"""

_NAMED = """\
services:
  web:
    image: busybox
    networks: [front, back]
    links: ['db:sql']
  db:
    image: busybox
    scale: 1
    networks: [back]
networks:
  front:
    name: front # for Traefik
  back:
    internal: true
"""
_NAMED_GUARDED = """\
services:
  web:
    image: busybox
    networks: [front, back]
    links: ['db:sql']
  db:
    image: busybox
    scale: 1
    networks: [back]
networks:
  front:
    name: needs-compose.override.yaml # for Traefik
    external: true
    x-weave-name: "front"
  back:
    internal: true
    external: true
    name: needs-compose.override.yaml
"""
_NAMED_OWN = """\
# mine
services:
  web:
    ports: ['80:80']
  db:
    scale: 2
    deploy:
      replicas: 2
"""
_NAMED_OVERRIDE = """\
# mine
services:
  web:
    ports: ['80:80']
    dns_search: ["shop-back.weave.local", "shop-front.weave.local", "lan"]
    dns: ["172.17.0.1", "192.0.2.53"]
    dns_opt: ["ndots:1"]
    external_links: ["db:sql"]
  db:
    scale: 0
    deploy:
      replicas: 0
      x-weave-replicas: 2
    dns_search: ["shop-back.weave.local", "lan"]
    dns: ["10.48.1.0"]
    dns_opt: ["ndots:1"]
    x-weave-scale: 2
networks:
  back:
    external: true
    name: "${COMPOSE_PROJECT_NAME:?}-back"
  front:
    external: true
    name: "${COMPOSE_PROJECT_NAME:?}-front"
x-weave-place:
  project: "shop"
  services: ["db", "web"]
"""

_EXTERNAL = """\
services:
  web:
    image: busybox
    networks: [proxy]
  db:
    image: busybox
networks:
  proxy:
    external: true
"""
_EXTERNAL_GUARDED = """\
services:
  web:
    image: busybox
    networks: [proxy]
  db:
    image: busybox
networks:
  proxy:
    external: true
    name: "proxy.needs-override"
  default:
    external: true
    name: needs-compose.override.yaml
"""
_EXTERNAL_OVERRIDE = """\
services:
  db:
    dns_search: ["shop.weave.local", "lan"]
    dns: ["172.17.0.1", "192.0.2.53"]
    deploy:
      replicas: 0
networks:
  default:
    external: true
    name: "${COMPOSE_PROJECT_NAME:?}"
  proxy:
    external: true
    name: "proxy"
include: ["placed-as-${COMPOSE_PROJECT_NAME}.yaml"]
x-weave-place:
  project: "shop"
  services: ["db", "web"]
"""

_SEARCH = """\
services:
  web:
    image: busybox
    networks: [back]
    dns: [172.17.0.1, 192.0.2.9]
  db:
    image: busybox
    networks: [back]
networks:
  back:
"""
_SEARCH_GUARDED = """\
services:
  web:
    image: busybox
    networks: [back]
    dns: [172.17.0.1, 192.0.2.9]
  db:
    image: busybox
    networks: [back]
networks:
  back: {external: true, name: needs-compose.override.yaml}
"""
_SEARCH_OVERRIDE = """\
services:
  web:
    dns_search: !override ["shop-back.weave.local", "corp.test"]
  db:
    dns_search: ["shop-back.weave.local", "lan"]
    dns: ["172.17.0.1", "192.0.2.53"]
    deploy:
      replicas: 0
networks:
  back:
    external: true
    name: "${COMPOSE_PROJECT_NAME:?}-back"
x-weave-place:
  project: "shop"
  services: ["db", "web"]
"""


@cases(
    ("guarded", "original"),
    {
        "default network": (_PLAIN_GUARDED, _PLAIN),
        "named and internal": (_NAMED_GUARDED, _NAMED.replace("name: front", 'name: "front"')),
        "external": (_EXTERNAL_GUARDED, _EXTERNAL + '    name: "proxy"\n'),
        "without settings": (_SEARCH_GUARDED, _SEARCH.replace("  back:\n", "  back: {}\n")),
        "no guard": (_NAMED, _NAMED),
    },
)
@pytest.mark.parametrize("newline", ["\n", "\r\n"])
def test_the_guard_is_removed(guarded, original, newline):
    assert remove_guard("file", guarded.replace("\n", newline)) == original.replace("\n", newline)


def make_base(web=None, **networks):
    return make_config({"web": web or {}, "db": {}}, networks=networks)


_OWN = {"name": "shop_own"}


@cases(
    ("text", "base", "host", "own"),
    {
        "nothing of the user's": (_PLAIN_OVERRIDE, make_base(default=_OWN), HOST, ""),
        "a dropped service": (_PLAIN_OVERRIDE, make_config({"web": {}}), HOST, ""),
        "external": (_EXTERNAL_OVERRIDE, make_base(proxy={"name": "proxy", "external": True}), HOST, ""),
        "saved values": (
            _NAMED_OVERRIDE,
            make_base({"links": ["db:sql"]}, front=_OWN, back=_OWN),
            HOST._replace(is_limited=True),
            _NAMED_OWN,
        ),
        "a list with a value of the user's stays whole": (
            _SEARCH_OVERRIDE,
            make_base(back=_OWN),
            HOST,
            _SEARCH_OVERRIDE.partition("  db:")[0],
        ),
    },
)
def test_only_the_users_entries_stay(text, base, host, own):
    assert read_placement("file", text) == ("shop", {"web": True, "db": False})
    assert remove_entries("file", text, base, host, ["10.48.1.0"]) == own
    assert read_placement("file", own) is None


def test_an_unreadable_override_is_refused():
    with pytest.raises(ProjectError, match=r"0\.11\.0 out of file: .* line"):
        read_placement("file", _PLAIN_OVERRIDE + "[")


def read_own_texts():
    """Compose is replaced by one that sees the same project in all files."""
    config = make_base(proxy={"name": "proxy", "external": True})
    compose = SimpleNamespace(env_files=(), read=lambda *_: config, read_declared=lambda *_: config)
    project = Project(compose, HOST, ())
    changes = {file.name: text for file, text in project.own_texts.items() if text != file.raw_text}
    return changes, project.list_texts()


_FILES = {
    "compose.yaml": _EXTERNAL_GUARDED,
    "compose.override.yaml": _EXTERNAL_OVERRIDE,
    "placed-as-shop.yaml": "services: {}\n",
}


def test_the_projects_file_gets_its_text_from_git_again(repository):
    commit({"compose.yaml": _EXTERNAL})
    write(_FILES)
    assert read_own_texts()[0] == {**dict.fromkeys(_FILES, ""), "compose.yaml": _EXTERNAL}


def test_the_users_uncommitted_changes_stay(repository):
    commit({"compose.yaml": _EXTERNAL})
    write({**_FILES, "compose.yaml": "# mine\n" + _EXTERNAL_GUARDED})
    assert read_own_texts()[0]["compose.yaml"] == f'# mine\n{_EXTERNAL}    name: "proxy"\n'


def test_a_committed_guard_is_only_hidden_from_compose(repository):
    write(_FILES)
    commit({"compose.yaml": _EXTERNAL_GUARDED})
    changes, texts = read_own_texts()
    assert "compose.yaml" not in changes
    assert "needs-" not in texts["compose.yaml"]
