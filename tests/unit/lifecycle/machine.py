"""A simulated machine for the real planner and executor: Docker, systemd and daemons, with real files."""

import errno
import itertools
import shutil
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from tests.fakes import docker_client
from tests.fakes.docker_engine import FakeEngine, FakeImage
from tests.fakes.launch_host import make_fake_host
from tests.fakes.reporter import FakeReporter
from weave_cli.base.constants import COMPONENT_LABEL, CONTENT_LABEL, DEFAULT_RANGE, PASSWORD_FILE, image_name
from weave_cli.base.errors import DockerError, RouterError
from weave_cli.base.host_files import on_host
from weave_cli.base.settings import read_settings
from weave_cli.deploy.config.launch_options import make_launch_options
from weave_cli.deploy.helper import recovery_job
from weave_cli.deploy.image.recipe import content_id
from weave_cli.deploy.specs import find_option
from weave_cli.deploy.systemd import services
from weave_cli.deploy.systemd.service_units import RECOVERY_UNIT, SERVICE_STATE, UNITS, read_command
from weave_cli.engine.docker_network import DockerNetwork
from weave_cli.engine.networks import create_network
from weave_cli.host.system import systemd
from weave_cli.lifecycle import change, executor, interrupted_changes
from weave_cli.lifecycle.pending import read_pending
from weave_cli.lifecycle.session import Session
from weave_cli.local import builds
from weave_cli.router_api.sync import RouterClient

#: Options with which the router or the plugin exits at its start.
BAD_ROUTER = {"nickname": "crash"}
BAD_PLUGIN = {"mesh_network_name": "crash"}
VOLUME = "/volumes/weavedb/_data"
_CHANGES = (
    "create_container put_archive start stop rename update_container remove_container remove_network"
    " remove_plugin"
)


class Killed(BaseException):
    """Ends a command without a rollback."""


class Machine:
    def __init__(self, monkeypatch, directory):
        self._roots = (directory / str(number) for number in itertools.count())
        self._ids = itertools.count(1)
        self.wipe()
        patch = monkeypatch.setattr
        patch("weave_cli.base.host_files.host_root", lambda: str(self.root))
        patch("weave_cli.deploy.config.host_config.CONFIG_DIRECTORY", "/weave-config")
        patch("os.fsync", self._sync)
        patch(builds, "has_changed_since", lambda _: False)
        patch(systemd, "control", self._control)
        patch(systemd, "read_journal", lambda *_, **__: [])
        patch(RouterClient, "is_ready", lambda _: "router" in self.running)
        patch(RouterClient, "get_status", lambda _: None)
        patch(RouterClient, "has_allocator", lambda _: True)
        patch(RouterClient, "default_subnet", lambda _: self._find_subnet())
        patch(RouterClient, "read_report", self._refuse_report)

        def after(owner, name, hook):
            real = getattr(owner, name)

            def call(*arguments, **named):
                if self.is_disk_full and name in ("create_container", "start", "rename", "update_container"):
                    raise DockerError("no space left on device")
                result = real(*arguments, **named)
                hook(result, *arguments[1:])
                return result

            patch(owner, name, call)

        after(FakeEngine, "add_container", self._on_create)
        after(
            docker_client._Api,
            "create_volume",
            lambda volume, _: on_host(volume["Mountpoint"]).mkdir(parents=True, exist_ok=True),
        )
        after(
            docker_client._Api,
            "remove_volume",
            lambda _, name: shutil.rmtree(on_host(f"/volumes/{name}"), ignore_errors=True),
        )
        for name in _CHANGES.split():
            after(docker_client._Api, name, lambda *_, name=name: self.on_change(name))
        after(executor, "run_step", lambda _, step: self.on_change(str(step)))
        roll_back = change.Change._roll_back
        patch(change.Change, "_roll_back", lambda *arguments: self.is_killed or roll_back(*arguments))

    def wipe(self):
        self.root = next(self._roots)
        self.root.mkdir()
        self.engine = FakeEngine(images=[FakeImage("sha256:0", image_name())], on_start=self._on_start)
        self.enabled, self.failed, self.active = set(), set(), {}
        self.reporter, self.variables = FakeReporter(), {"DOCKER_BRIDGE": "lo"}
        self.on_change, self.is_killed = lambda _: None, False
        #: How often a router has started. Each counts this in its database as well.
        self.starts = 0
        #: Modules of the daemons that exit at their start, whatever their options.
        self.broken = set()
        self.is_disk_full = False

    @property
    def session(self):
        host = replace(
            make_fake_host(self.engine),
            is_plugin_listening=lambda: "plugin" in self.running,
            uninstall_services=services.uninstall,
        )
        self.reporter, self.is_killed = FakeReporter(), False
        settings = read_settings(self.variables)
        return Session(
            self.engine.client,
            host,
            settings,
            self.reporter,
            lambda error: self.reporter.notice(error.message),
        )

    @property
    def notices(self):
        return "\n".join(self.reporter.notices)

    def launch(self, only=None, **options):
        change.prepare_launch(self.session, make_launch_options(**options), only).apply()

    def launch_managed(self):
        self.engine.is_in_swarm = True
        change.prepare_managed(self.session, make_launch_options()).apply()

    def relaunch(self, force=False, **options):
        change.prepare_relaunch(self.session, make_launch_options(**options), force=force).apply()

    def install(self, as_services=True):
        change.prepare_services(self.session, as_services=as_services).apply()

    def stop(self, only=None):
        session = self.session
        executor.execute(session, change.prepare_stop(session, only))

    def list_pending(self):
        return [item.message for item in read_pending(self.engine.client, read_settings({}))]

    def make_outdated(self):
        for container in self.engine.containers.values():
            container.labels[CONTENT_LABEL] = "older"

    @property
    def has_job(self):
        job = self.engine.containers.get(recovery_job.CONTAINER)
        return bool(job and job.is_running) or RECOVERY_UNIT in self.active

    def run_recovery_job(self, is_last_attempt=False):
        if self.has_job:
            interrupted_changes.run_job(self.session, is_last_attempt=is_last_attempt)

    def reboot(self):
        self.active = {}
        self.failed = set()
        self.restart_docker(units=sorted(self.enabled, reverse=True))

    def restart_docker(self, live_restore=False, units=()):
        """Docker starts the containers with the policy `always` that have run before, even stopped ones."""
        starting = []
        for container in self.engine.containers.values():
            if container.status == "created" or (live_restore and container.is_running):
                continue
            policy = container.host_config["RestartPolicy"]["Name"]
            if policy == "always" or (policy == "unless-stopped" and container.status != "exited"):
                starting.append(container)
            container.status = "exited"
        for unit in units:
            self._start_unit(unit)
        for container in starting:
            if container.labels[COMPONENT_LABEL] in self.running:  # its ports are in use
                container.status = "restarting"
            else:
                self.engine.client.api.start(container.id)

    @property
    def running(self):
        """The command and the password of each daemon."""
        daemons = [(name, self.active[unit]) for name, unit in UNITS.items() if unit in self.active]
        for container in self.engine.containers.values():
            if container.is_running and (name := container.labels.get(COMPONENT_LABEL)) not in (
                None,
                "recovery",
            ):
                password = container.files.get(PASSWORD_FILE, (0, b""))[1].strip()
                daemons.append((name, (container.command, password)))
        assert len(dict(daemons)) == len(daemons), "a daemon runs twice"
        return dict(daemons)

    def _sync(self, descriptor):
        path = Path(f"/proc/self/fd/{descriptor}").resolve()
        if self.is_disk_full and path.is_file() and not path.is_relative_to(self.root / "run"):
            raise OSError(errno.ENOSPC, "no space left on device")

    def _refuse_report(self):
        raise RouterError("the simulated router has no report")

    def _find_subnet(self):
        command = self.running["router"][0] if "router" in self.running else ()
        return find_option(
            command, "--ipalloc-default-subnet", find_option(command, "--ipalloc-range", DEFAULT_RANGE)
        )

    def _on_create(self, container, *_):
        container.id = f"{next(self._ids):064x}"
        container.labels = {**container.labels, CONTENT_LABEL: content_id()}

    def _on_start(self, container):
        if not self._run_daemon(container.command, VOLUME):
            container.status = (
                "exited" if container.host_config["RestartPolicy"]["Name"] == "no" else "restarting"
            )

    def _start_unit(self, unit):
        command = read_command(systemd.read_unit(unit))
        password = services.read_password() if find_option(command, "--password-file") else b""
        self.active[unit] = (command, password)
        if password is None or not self._run_daemon(command, SERVICE_STATE):
            del self.active[unit]
            self.failed.add(unit)

    def _run_daemon(self, command, state):
        running = self.running
        if any(argument.endswith("=crash") or argument in self.broken for argument in command):
            return False
        if "weave_cli.router" in command:
            database, starts = on_host(state) / "weave.db", 0
            with suppress(FileNotFoundError):
                starts = int(database.read_text())
            assert starts == self.starts, "the router has an outdated database"
            self.starts += 1
            database.write_text(str(self.starts))
        is_limited = bool(find_option(command, "--only-networks"))
        name = "" if is_limited else find_option(command, "--mesh-network-name", "weave")
        if "weave_cli.plugin" in command and name and "router" in running:
            options = {} if "--no-multicast-route" in command else {"works.weave.multicast": "true"}
            network = DockerNetwork(
                name=name, driver="weavemesh", subnet=self._find_subnet(), options=options
            )
            create_network(self.engine.client, network)
        return True

    def _control(self, verb, *arguments):
        for unit in (argument for argument in arguments if not argument.startswith("-")):
            assert systemd.read_unit(unit) is not None, f"systemctl {verb}: {unit} does not exist"
            if verb == "show":
                state = "active" if unit in self.active else "failed" if unit in self.failed else "inactive"
                return (
                    f"ActiveState={state}\nUnitFileState={'enabled' if unit in self.enabled else 'disabled'}"
                )
            if verb in ("enable", "disable"):
                (self.enabled.add if verb == "enable" else self.enabled.discard)(unit)
            if verb == "stop" or (verb == "disable" and "--now" in arguments):
                self.active.pop(unit, None)
            elif (verb == "start" or "--now" in arguments) and unit not in self.active:
                self._start_unit(unit)
            elif verb == "reset-failed":
                self.failed.discard(unit)
        self.on_change(f"systemctl {verb}")
        return ""
