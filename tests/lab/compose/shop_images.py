"""Stand-ins for the public images in the manual, built from Debian's packages without a registry.

Each is the lab's busybox image plus a few programs and the libraries that they load.
"""

from __future__ import annotations

import fcntl
import hashlib
import io
import os
import re
import shutil
import subprocess
import tarfile
import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from tests.lab.harness import busybox, debian
from tests.lab.harness.hosts import LabHost

_PROGRAM_PACKAGES: Final = "nginx postgresql-15 redis-tools gron musl-dev socat".split()
#: The libraries that apt and curl do not need. The others are taken from this machine.
_LIBRARY_PACKAGES: Final = """
libatomic1 libicu72 libjemalloc2 liblzf1 libnsl2 libpq5 libwrap0 libxml2
""".split()
_MACHINE: Final = os.uname().machine
_POSTGRES: Final = "usr/lib/postgresql/15"
_POSTGRES_UID: Final = 999
_ACCOUNTS: Final = {
    "etc/passwd": f"root:x:0:0::/root:\nnobody:x:65534:65534::/:\npostgres:x:{_POSTGRES_UID}:0::/tmp:\n",
    "etc/group": "root:x:0:\nnogroup:x:65534:\n",
}

_START_NGINX: Final = """#!/bin/sh
mkdir -p /var/lib/nginx /var/log/nginx
echo 'events {} http { access_log off; include /etc/nginx/conf.d/*.conf; }' >/etc/nginx/nginx.conf
exec nginx -g 'daemon off; error_log stderr;'
"""
_START_POSTGRES: Final = f"""#!/bin/sh -e
export PGDATA=/var/lib/postgresql/data
echo "$POSTGRES_PASSWORD" >/tmp/password
[ -e $PGDATA/PG_VERSION ] || /{_POSTGRES}/bin/initdb --no-sync --auth=md5 --pwfile=/tmp/password
echo 'host all all all md5' >>$PGDATA/pg_hba.conf
exec /{_POSTGRES}/bin/postgres -h '*' -k /tmp -c jit=off
"""
_START_REDIS: Final = """#!/bin/sh
# One program is both the server and the checker; its name selects which.
ln -sf redis-check-rdb /usr/bin/redis-server
exec redis-server --protected-mode no
"""

# `lookup-RESOLVER NAME` prints the addresses of a name, or "not found".
_LOOKUP_GLIBC: Final = """#!/bin/sh
getent ahosts "$1" | awk '/STREAM/ { print $1; found = 1 } END { if (!found) print "not found" }'
"""
_LOOKUP_MUSL: Final = r"""
#include <netdb.h>
#include <stdio.h>

int main(int argc, char **argv) {
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM}, *entry;
    char text[64];
    int error = getaddrinfo(argv[1], NULL, &hints, &entry);
    if (error) {
        puts(error == EAI_NONAME ? "not found" : gai_strerror(error));
        return 0;
    }
    for (; entry; entry = entry->ai_next)
        if (!getnameinfo(entry->ai_addr, entry->ai_addrlen, text, sizeof text, NULL, 0, NI_NUMERICHOST))
            puts(text);
    return 0;
}
"""
_LOOKUP_GO: Final = r"""#!/bin/sh
# gron is a small Go program that fetches URLs. For a closed port, its error names the first address.
for attempt in $(seq 12); do GODEBUG=netdns=go gron "http://$1:1/" 2>&1; done |
    sed 's/.*no such host.*/not found/; s/.*dial tcp \([0-9.]*\):1: .*refused.*/\1/'
"""
RESOLVERS: Final = ("glibc", "musl", "go")


@dataclass(frozen=True, slots=True, kw_only=True)
class _Image:
    """`programs` come with their libraries, `data` (files or directories) without."""

    scripts: dict[str, str]
    programs: tuple[str, ...]
    data: tuple[str, ...] = ()
    user: str = "root"


_IMAGES: Final = {
    "nginx": _Image(scripts={"start": _START_NGINX}, programs=("usr/sbin/nginx",)),
    "postgres:15": _Image(
        scripts={"start": _START_POSTGRES},
        programs=(f"{_POSTGRES}/bin/postgres", f"{_POSTGRES}/bin/initdb"),
        data=(
            f"{_POSTGRES}/lib/plpgsql.so",
            f"{_POSTGRES}/lib/dict_snowball.so",
            "usr/share/postgresql/15",
            "usr/share/zoneinfo",
            "var/lib/postgresql/data",
        ),
        user="postgres",
    ),
    "redis:7": _Image(scripts={"start": _START_REDIS}, programs=("usr/bin/redis-check-rdb",)),
    "alpine/socat": _Image(scripts={}, programs=("usr/bin/socat",)),
    "busybox:1.37": _Image(
        scripts={
            "bin/lookup-glibc": _LOOKUP_GLIBC,
            "bin/lookup-go": _LOOKUP_GO,
        },
        programs=("usr/bin/getent", "usr/bin/gron"),
        data=("bin/lookup-musl",),
    ),
}


def load(host: LabHost, *images: str) -> None:
    """Import these images on the host."""
    for image in images:
        changes = f"--change 'CMD [\"/start\"]' --change 'USER {_IMAGES[image].user}'"
        host.run(f"docker import {changes} {prepare() / _file_name(image)} {image}", timeout=180)


def prepare() -> Path:
    """Return the directory of the images' archives, which are built once per version of this file."""
    base = busybox.image_tar()
    version = hashlib.sha256(Path(__file__).read_bytes() + base.name.encode()).hexdigest()[:12]
    directory = busybox.CACHE / f"shop-{version}"
    with open(busybox.CACHE / "shop.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not directory.exists():
            with tempfile.TemporaryDirectory(dir=busybox.CACHE) as work:
                root = _unpack(Path(work))
                archives = Path(work, "archives")
                archives.mkdir()
                for name, image in _IMAGES.items():
                    _write(image, root, base, archives / _file_name(name))
                os.rename(archives, directory)
    return directory


def _file_name(image: str) -> str:
    return f"{Path(image).name.partition(':')[0]}.tar"


def _unpack(work: Path) -> Path:
    """Return a directory with the files of all images."""
    root = work / "root"
    debian.unpack([*_PROGRAM_PACKAGES, *_LIBRARY_PACKAGES], debian.find_release(), root, work / "apt")
    shutil.copy("/usr/bin/getent", root / "usr/bin")
    for directory in ("bin", "usr/share/zoneinfo", "var/lib/postgresql/data"):
        (root / directory).mkdir(parents=True, exist_ok=True)
    os.chown(root / "var/lib/postgresql/data", _POSTGRES_UID, 0)
    headers, musl = (root / f"usr/{kind}/{_MACHINE}-linux-musl" for kind in ("include", "lib"))
    subprocess.run(
        [
            *("gcc", "-static", "-nostdinc", "-nostdlib", "-isystem", headers),
            *("-o", root / "bin/lookup-musl", musl / "crt1.o", musl / "crti.o"),
            *("-xc", "-", "-xnone", musl / "libc.a", "-lgcc", musl / "crtn.o"),
        ],
        input=_LOOKUP_MUSL,
        text=True,
        check=True,
    )
    return root


def _write(image: _Image, root: Path, base: Path, archive: Path) -> None:
    """Write an archive with the contents of `base` and the image's files."""
    files = {name: root / name for name in (*image.programs, *image.data)}
    for program in image.programs:
        files |= _find_libraries(root / program, root)
    with tarfile.open(base) as source, tarfile.open(archive, "w") as tar:
        for entry in source:
            if entry.name not in _ACCOUNTS:
                tar.addfile(entry, source.extractfile(entry) if entry.isfile() else None)
        for name, path in files.items():
            tar.add(path.resolve(), name)
        for name, text in (_ACCOUNTS | image.scripts).items():
            entry = tarfile.TarInfo(name)
            entry.size, entry.mode = len(text.encode()), 0o755
            tar.addfile(entry, io.BytesIO(text.encode()))


def _find_libraries(program: Path, root: Path) -> dict[str, Path]:
    """The loader and the libraries of a program, by their path in the image."""
    search = os.pathsep.join(f"{root}/{lib}/{_MACHINE}-linux-gnu" for lib in ("lib", "usr/lib"))
    output = subprocess.run(
        ["/usr/bin/ldd", program],
        env={"LD_LIBRARY_PATH": search},
        check=False,
        capture_output=True,
        text=True,
    ).stdout
    if missing := re.findall(r"(\S+) => not found", output):
        raise FileNotFoundError(f"{program.name} needs {', '.join(missing)}: add to _LIBRARY_PACKAGES")
    return {
        path.removeprefix(str(root)).lstrip("/"): Path(path) for path in re.findall(r"(/\S+) \(0x", output)
    }
