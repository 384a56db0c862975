from __future__ import annotations

import os
import shutil
from collections.abc import Callable
from functools import partial
from pathlib import Path

import pytest

from weave_cli.host.system.host_names import publish_copies, read_host_file, read_newest, refresh_copies
from weave_cli.router.dns.server.resolv_conf import CHECK_INTERVAL_S, ResolvConf, parse_nameservers


class Clock:
    now = 100.0

    def __call__(self) -> float:
        return self.now


class Host:
    """A host's root directory whose /etc/resolv.conf is read as the router's container sees it."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self._clock = Clock()
        read = partial(read_host_file, "/etc/resolv.conf", root)
        self._conf = ResolvConf(read, lambda server: server == "172.17.0.1", self._clock)
        self.write("/etc/hosts", "")

    def path(self, path: str) -> Path:
        return self.root / path.lstrip("/")

    def write(self, path: str, text: str) -> None:
        self.path(path).parent.mkdir(parents=True, exist_ok=True)
        self.path(path).write_text(text)

    def link(self, target: str) -> None:
        self.path("/etc/resolv.conf").unlink(missing_ok=True)
        self.path("/etc/resolv.conf").symlink_to(target)

    def servers(self) -> tuple[str, ...]:
        """The servers after the next reload."""
        self._clock.now += CHECK_INTERVAL_S
        return self._conf.servers()


@pytest.fixture
def host(tmp_path: Path) -> Host:
    return Host(tmp_path)


def test_only_nameserver_lines_with_an_address_count() -> None:
    text = """# nameserver 10.0.0.1
    ; nameserver 10.0.0.1
    domain example.com
    nameserver 10.0.0.2
      nameserver\t10.0.0.3 # trailing words
    nameserver 10.0.0.4#53
    nameserver 10.0.0.5; and a remark
    nameserver
    nameserver dns.example.com
    nameserver 10.0.0.2
    nameserver fe80::1%eth0
    nameserver 2001:DB8:0::1
    nameserver 127.1
    options timeout:1 attempts:1 rotate edns0
    search nameserver
    """
    assert parse_nameservers(text) == [
        *("10.0.0.2", "10.0.0.3", "10.0.0.4", "10.0.0.5", "fe80::1%eth0", "2001:db8::1", "127.0.0.1"),
    ]


@pytest.mark.parametrize(
    "content",
    [
        b"nameserver 10.0.0.1\nnameserver 10.0.0.2",
        b"nameserver 10.0.0.1\r\nnameserver 10.0.0.2\r\n",
        b"\xef\xbb\xbfnameserver 10.0.0.1\nnameserver 10.0.0.2\n",
        b"# caf\xe9\nnameserver 10.0.0.1\n\n\n\tnameserver  10.0.0.2 \n",
    ],
)
def test_line_endings_and_encodings_are_tolerated(host: Host, content: bytes) -> None:
    host.path("/etc/resolv.conf").write_bytes(content)
    assert host.servers() == ("10.0.0.1", "10.0.0.2")


def test_our_own_address_is_left_out(host: Host) -> None:
    host.write("/etc/resolv.conf", "nameserver 172.17.0.1\nnameserver 10.0.0.2\n")
    assert host.servers() == ("10.0.0.2",)
    host.write("/etc/resolv.conf", "nameserver 172.17.0.1\n")
    assert host.servers() == ()


def test_file_without_servers_means_the_local_one(host: Host) -> None:
    assert host.servers() == ()
    host.write("/etc/resolv.conf", "search example.com\n")
    assert host.servers() == ("127.0.0.1",)


def test_file_that_stays_without_servers_is_followed(host: Host) -> None:
    for _ in range(2):
        host.write("/etc/resolv.conf", "nameserver 10.0.0.1\n")
        assert host.servers() == ("10.0.0.1",)
        host.write("/etc/resolv.conf", "search example.com\n")
        assert {host.servers() for _ in range(10)} == {("10.0.0.1",)}
    assert host.servers() == ("127.0.0.1",)


def test_change_is_seen_at_the_next_check_and_not_before() -> None:
    texts, clock = ["nameserver 10.0.0.1"], Clock()
    conf = ResolvConf(lambda: texts[-1], lambda server: False, clock)
    assert conf.servers() == ("10.0.0.1",)
    texts.append("nameserver 10.0.0.2")
    clock.now += CHECK_INTERVAL_S - 0.1
    assert conf.servers() == ("10.0.0.1",)
    clock.now += 0.1
    assert conf.servers() == ("10.0.0.2",)


def _replace_file(host: Host) -> None:
    host.write("/etc/new", "nameserver 10.0.0.2\n")
    shutil.copystat(host.path("/etc/resolv.conf"), host.path("/etc/new"))  # same mtime
    host.path("/etc/new").rename(host.path("/etc/resolv.conf"))


def _become_a_link(host: Host) -> None:
    host.write("/run/NetworkManager/resolv.conf", "nameserver 10.0.0.2\n")
    host.link("/run/NetworkManager/resolv.conf")


def _become_a_chain_of_links(host: Host) -> None:
    host.write("/run/resolvconf/resolv.conf", "nameserver 10.0.0.2\n")
    host.path("/etc/resolvconf").mkdir()
    host.path("/etc/resolvconf/run").symlink_to("/run/resolvconf")
    host.link("resolvconf/run/resolv.conf")


def _empty_and_fill(host: Host) -> None:
    host.write("/etc/resolv.conf", "")
    assert host.servers() == ("10.0.0.1",), "the previous servers stay during a rewrite"
    host.write("/etc/resolv.conf", "nameserver 10.0.0.2\n")


def _remove_and_return(host: Host) -> None:
    host.path("/etc/resolv.conf").unlink()
    assert host.servers() == ("10.0.0.1",)
    host.write("/etc/resolv.conf", "nameserver 10.0.0.2\n")


@pytest.mark.parametrize(
    "change", [_replace_file, _become_a_link, _become_a_chain_of_links, _empty_and_fill, _remove_and_return]
)
def test_changes_to_the_file_are_followed(host: Host, change: Callable[[Host], None]) -> None:
    host.write("/etc/resolv.conf", "nameserver 10.0.0.1\n")
    assert host.servers() == ("10.0.0.1",)
    change(host)
    assert host.servers() == ("10.0.0.2",)


def test_recreated_directory_is_followed(host: Host) -> None:
    host.write("/run/resolvconf/resolv.conf", "nameserver 10.0.0.1\n")
    host.link("../run/resolvconf/resolv.conf")
    assert host.servers() == ("10.0.0.1",)
    shutil.rmtree(host.path("/run/resolvconf"))
    assert host.servers() == ("10.0.0.1",)
    host.write("/run/resolvconf/resolv.conf", "nameserver 10.0.0.2\n")
    assert host.servers() == ("10.0.0.2",)


def test_systemd_resolved_stub_is_used_even_if_its_file_is_not_visible(host: Host) -> None:
    host.link("../run/systemd/resolve/stub-resolv.conf")
    assert host.servers() == ("127.0.0.53",)


def test_container_files_are_updated_from_the_host(host: Host, tmp_path: Path) -> None:
    left, own = tmp_path / "left", tmp_path / "container"
    (own / "etc").mkdir(parents=True)
    for name in ("resolv.conf", "hosts"):
        (own / "etc" / name).write_text("as of the start")
        os.utime(own / "etc" / name, (1, 1))
    host.write("/etc/hosts", "10.0.0.7 host2\n")
    publish_copies(host.root, left)
    refresh_copies(left, own)
    assert (own / "etc/hosts").read_text() == "10.0.0.7 host2\n"
    assert (own / "etc/resolv.conf").read_text() == "as of the start", "the host has no such file"
    host.write("/etc/resolv.conf", "nameserver 10.0.0.1\n")
    publish_copies(host.root, left)
    refresh_copies(left, own)
    assert (own / "etc/resolv.conf").read_text() == "nameserver 10.0.0.1\n"


def test_newest_copy_wins(host: Host, tmp_path: Path) -> None:
    directory, own = tmp_path / "left", tmp_path / "own"
    left = directory / "resolv.conf"
    assert read_newest((left, own)) is None
    own.write_text("of the container's start")
    host.write("/etc/resolv.conf", "nameserver 10.0.0.1\n")
    publish_copies(host.root, directory)
    os.utime(own, (1, 1))
    assert read_newest((left, own)) == "nameserver 10.0.0.1\n"
    os.utime(left, (0, 0))
    assert read_newest((left, own)) == "of the container's start"
    publish_copies(host.root, directory)
    assert left.stat().st_mtime == 0, "an unchanged file is not rewritten"
    publish_copies(host.root, directory, is_first=True)
    assert left.stat().st_mtime > 0, "a restarted plugin rewrites the copy"
    host.path("/etc/resolv.conf").unlink()
    publish_copies(host.root, directory)
    assert left.read_text() == "nameserver 10.0.0.1\n"


def test_symlinks_from_the_router_cannot_redirect_plugin_writes(tmp_path: Path) -> None:
    etc, left, elsewhere = (tmp_path / name for name in ("etc", "left", "elsewhere"))
    for directory in (etc, left, elsewhere):
        directory.mkdir()
    (etc / "hosts").write_text("10.0.0.2 host2")
    (left / ".hosts.new").symlink_to(elsewhere / "file")
    publish_copies(tmp_path, left)
    assert (left / "hosts").read_text() == "10.0.0.2 host2"
    (tmp_path / "link").symlink_to(elsewhere)
    with pytest.raises(NotADirectoryError):
        publish_copies(tmp_path, tmp_path / "link")
    assert list(elsewhere.iterdir()) == []
