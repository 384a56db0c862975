"""A cluster store for engine 20.10: etcd, unpacked from Debian's package and never installed."""

from __future__ import annotations

import fcntl
import os
import shutil
import subprocess
import time
from pathlib import Path
from typing import Final, Self

from tests.lab.harness.switch import Switch
from tests.lab.needs import CACHE

_PACKAGE: Final = "etcd-server"
_START_S: Final = 20.0


class EtcdError(Exception):
    """etcd cannot be downloaded or does not start."""


def _program() -> Path:
    """The path of etcd, downloaded on first use."""
    root = CACHE / "etcd"
    CACHE.mkdir(parents=True, exist_ok=True)
    with open(CACHE / "etcd.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not root.exists():
            work = root.with_name("etcd.new")
            shutil.rmtree(work, ignore_errors=True)
            work.mkdir()
            for command in (
                ["apt-get", "-q", "-oAPT::Sandbox::User=root", "download", _PACKAGE],
                ["sh", "-c", "dpkg -x *.deb root"],
            ):
                result = subprocess.run(command, cwd=work, check=False, capture_output=True, text=True)
                if result.returncode != 0:
                    raise EtcdError(f"{' '.join(command)} failed: {result.stderr.strip()}")
            os.rename(work / "root", root)
            shutil.rmtree(work)
    return root / "usr/bin/etcd"


class Etcd:
    """Context manager that runs etcd on the switch, where all hosts reach it at `url`."""

    def __init__(self, switch: Switch, directory: Path) -> None:
        self.url = f"http://{switch.subnet}.254:2379"
        self._switch = switch
        self._directory = directory

    def __enter__(self) -> Self:
        program = _program()
        self._log = open(self._directory / "etcd.log", "wb")
        self._process = subprocess.Popen(
            [
                *("ip", "netns", "exec", self._switch.namespace, program, "--enable-v2"),
                *("--data-dir", self._directory / "etcd"),
                *("--listen-client-urls", self.url, "--advertise-client-urls", self.url),
                *("--listen-peer-urls", "http://127.0.0.1:2380"),
            ],
            stdin=subprocess.DEVNULL,
            stdout=self._log,
            stderr=self._log,
            start_new_session=True,
        )
        deadline = time.monotonic() + _START_S
        while not self._answers():
            if self._process.poll() is not None or time.monotonic() > deadline:
                self.__exit__()
                raise EtcdError((self._directory / "etcd.log").read_text()[-2000:])
            time.sleep(0.05)
        return self

    def __exit__(self, *_: object) -> None:
        self._process.kill()
        self._process.wait()
        self._log.close()

    def _answers(self) -> bool:
        result = subprocess.run(
            ["ip", "netns", "exec", self._switch.namespace, "bash", "-c", self._question()],
            check=False,
            capture_output=True,
        )
        return result.returncode == 0

    def _question(self) -> str:
        host = self.url.removeprefix("http://").removesuffix(":2379")
        return f"exec 3<>/dev/tcp/{host}/2379"
