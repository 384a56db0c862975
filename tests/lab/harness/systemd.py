"""Runs a real systemd as the init process of a lab host, which starts Docker with Debian's units."""

from __future__ import annotations

import subprocess
from pathlib import Path
from typing import Final

from tests.lab.harness.hosts import EngineStartError, LabHost

_BOOT: Final = Path(__file__).with_name("systemd_boot.sh")
_DOCKER: Final = "docker.service docker.socket containerd.service"


class _DockerUnit:
    """An engine that the host's systemd supervises."""

    def start(self, host: LabHost) -> None:
        host.run(f"systemctl reset-failed {_DOCKER}; systemctl start --no-block docker.socket docker.service")

    def stop(self, host: LabHost) -> None:
        host.run(f"systemctl stop {_DOCKER}", timeout=120)

    def kill(self, host: LabHost) -> None:
        """Kill dockerd. systemd restarts it shortly afterwards."""
        host.run(
            # Its unit allows for three starts a minute.
            "systemctl reset-failed docker.service;"
            " pid=$(systemctl show --property=MainPID --value docker.service)"
            " && kill -KILL $pid && while [ -e /proc/$pid ]; do sleep 0.01; done"
        )

    def is_alive(self, host: LabHost) -> bool:
        return host.sh("systemctl is-active --quiet docker.service").status == 0


def boot_with_systemd(host: LabHost) -> None:
    """Run systemd on the host, now and on every boot until it is replaced. Raises EngineStartError."""
    host.stop_engine()
    host.engine_keeper = _DockerUnit()
    host.at_boot = _boot
    _boot(host)
    host.run("systemctl enable docker.socket docker.service")
    host.start_engine()


def _boot(host: LabHost) -> None:
    variables = " ".join(f"{name}={value}" for name, value in host.engine.variables.items())
    log = str(host.disk / "dockerd.log")
    arguments = (f"{host.unique_name}-systemd", variables, " ".join(host.engine.options), log)
    with (host.disk / "boot.log").open("ab") as errors:
        process = subprocess.Popen(
            [*host.entry(), "bash", str(_BOOT), *arguments],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=errors,
            env=host.environment,
            cwd="/",
            start_new_session=True,
        )
    assert process.stdout is not None
    with process.stdout as pipe:
        fields = pipe.readline().split()
    if fields[:1] != [b"ready"]:
        raise EngineStartError(f"systemd on {host.name}: {(host.disk / 'boot.log').read_text().strip()}")
    host.enter_also(int(fields[1]), process)
    host.run("timeout 60 sh -c 'until systemctl list-jobs >/dev/null 2>&1; do sleep 0.05; done'", timeout=65)
