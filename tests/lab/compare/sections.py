"""Reads everything that weave has set up on a host, without interpreting it."""

from __future__ import annotations

import json
import re
import sqlite3
import stat
from contextlib import closing
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

from tests.lab.harness import cleanup
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.firewalls import run_nft
from tests.lab.helpers.host_snapshot import COMMANDS
from tests.lab.helpers.other_builds import DIRECTORY

#: Texts and JSON documents, by their titles.
Sections = dict[str, Any]

#: Read in the network namespaces of the host and of its containers.
_NETWORK: Final = {
    "devices": "ip -d -j address",
    "routes": "ip -4 route show table all; ip -6 route show table all",
    "neighbours": "ip neighbour show nud permanent; ip neighbour show proxy",
    "queueing disciplines": "tc qdisc show | sed -E 's/ refcnt [0-9]+//'",
    "device sysctls": "cd /proc/sys/net; grep -rs . ipv[46]/{conf,neigh}/*we*; true",
}
_HOST: Final = {
    **{kind: COMMANDS[kind] for kind in ("routing rule", "IPsec policy", "listener", "sysctl")},
    "iptables": "iptables-save",
    "ip6tables": "ip6tables-save",
    # The other entries follow the traffic.
    "forwarding entries": "bridge fdb show | grep -E ' dst .* permanent| static'",
    "services": "test -d /run/systemd/system && systemctl list-unit-files 'weave*'",
    "metrics": "curl -sS 127.0.0.1:6784/metrics",
    "GET /status": "curl -sS 127.0.0.1:6784/status",
    "GET /overview": "curl -sS 127.0.0.1:6784/overview",
    "weave report": "weave report",
    "weave doctor -o json": "weave doctor -o json",
    "weave reset --dry-run": "weave reset --force --dry-run",
}
_PAGES: Final = ("targets", "connections", "peers", "members", "dns", "ipam", "topology", "config")
#: Read as text and as JSON.
_VIEWS: Final = (
    "status",
    *(f"status {page}" for page in _PAGES),
    *("ps", "network ls", "discovery ls", "version", "dns-args"),
)
_FIND_FILES: Final = (
    f"find /etc /run /var/lib -regextype egrep -regex '/var/lib/(docker|containerd)|/run/systemd|{DIRECTORY}'"
    " -prune -o \\( -ipath '*weave*' -o -path /etc/docker/daemon.json \\) -print;"
    " find /var/lib/docker/volumes -path '*/weave*/_data*'"
)
#: iptables-save shows these.
_IPTABLES_TABLE: Final = re.compile(r"table ip6? (filter|mangle|nat|raw)")


def read_host(host: LabHost) -> Sections:
    sections = _read_docker(host) | _read_filters(host, "")
    for table in run_nft(host, "list tables").splitlines():
        if not _IPTABLES_TABLE.fullmatch(table):
            sections[f"nftables {table}"] = run_nft(host, f"--stateless list {table}")
    sections |= {
        f"file {path}": _read_file(host.outside(path)) for path in host.run(_FIND_FILES).splitlines()
    }
    views = {f"weave {view}{form}": f"weave {view}{form}" for view in _VIEWS for form in ("", " -o json")}
    for title, command in (_NETWORK | views | _HOST).items():
        sections[title] = read_output(host, command)
    return sections


def read_output(host: LabHost, command: str) -> Any:
    """The command's output, with its errors and exit status unless it succeeds silently."""
    result = host.sh(command, timeout=180)
    output = _parse(result.stdout)
    if result.status or result.stderr:
        return {"status": result.status, "stderr": result.stderr, "stdout": output}
    return output


def _read_docker(host: LabHost) -> Sections:
    sections = {}
    with closing(cleanup.connect(host)) as docker:
        for row in docker.networks():
            sections[f"network {row['Name']}"] = docker.inspect_network(row["Id"])
        for row in docker.volumes()["Volumes"] or ():
            sections[f"volume {row['Name']}"] = row
        sections["images"] = sorted(tag for row in docker.images() for tag in row["RepoTags"] or ())
        for row in docker.containers(all=True):
            details = docker.inspect_container(row["Id"])
            title = f"container {details['Name'][1:]}"
            sections[title] = details
            if details["State"]["Running"] and details["HostConfig"]["NetworkMode"] != "host":
                sections |= {f"{title}: {kind}": value for kind, value in _read_guest(host, details).items()}
    return sections


def _read_guest(host: LabHost, details: dict[str, Any]) -> Sections:
    """What a container with its own network namespace sees."""
    enter = f"nsenter --net --target {details['State']['Pid']}"
    sections = {
        kind: _parse(host.sh(f"{enter} bash", stdin=script).stdout) for kind, script in _NETWORK.items()
    }
    sections["resolver"] = host.run(f"cat {details['ResolvConfPath']} {details['HostsPath']}")
    return sections | _read_filters(host, enter)


def _read_filters(host: LabHost, enter: str) -> Sections:
    devices = re.findall(r"qdisc (?:clsact|ingress) \S+ dev (\S+)", host.run(f"{enter} tc qdisc show"))
    return {
        f"tc filters {device} {hook}": host.run(f"{enter} tc filter show dev {device} {hook}")
        for device in devices
        for hook in ("ingress", "egress")
    }


def _read_file(path: Path) -> Sections:
    status = path.lstat()
    file: Sections = {"mode": stat.filemode(status.st_mode), "owner": f"{status.st_uid}:{status.st_gid}"}
    if path.is_symlink():
        file["target"] = str(path.readlink())
    elif path.is_file() and not path.name.endswith(("-wal", "-shm")):
        data = path.read_bytes()
        if data.startswith(b"SQLite format"):
            file["database"] = _read_database(path)
        else:
            file["content"] = _parse(data)
    return file


def _read_database(path: Path) -> Sections:
    """Read a copy, because a daemon may have locked the original."""
    with TemporaryDirectory() as directory:
        for part in path.parent.glob(f"{path.name}*"):
            Path(directory, part.name).write_bytes(part.read_bytes())
        with closing(sqlite3.connect(Path(directory, path.name))) as database:
            database.row_factory = sqlite3.Row
            content = {"version": database.execute("PRAGMA user_version").fetchone()[0]}
            for entry in database.execute("SELECT * FROM sqlite_master").fetchall():
                content[f"{entry['name']} schema"] = entry["sql"]
                if entry["type"] == "table":
                    rows = database.execute(f"SELECT * FROM {entry['name']}")
                    content[entry["name"]] = [{key: _parse(row[key]) for key in row.keys()} for row in rows]
            return content


def _parse(value: Any) -> Any:
    """Decode a JSON object or array. Other bytes become text, or else hex digits."""
    if isinstance(value, bytes):
        try:
            value = value.decode()
        except UnicodeDecodeError:
            return value.hex()
    if isinstance(value, str) and value.startswith(("{", "[")):
        try:
            return json.loads(value)
        except ValueError:
            return value
    return value
