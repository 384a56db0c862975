"""Jobs and `pre_start` hooks, which need Compose 5.6. record.py has the projects."""

import json

import pytest

from tests.unit.cli.place.helpers import make_override
from tests.unit.cli.place.record import PROJECTS, RECORDING, replay
from weave_cli.cli.place.compose import ProjectError, list_services

_RECORDED = json.loads(RECORDING.read_text())


def load(name):
    """Return the override, and the project that Compose made with it."""
    recorded = _RECORDED[name]
    return make_override(replay(recorded["before"]), PROJECTS[name][1]), replay(recorded["after"])


@pytest.mark.parametrize("name", [name for name in PROJECTS if name != "hook with its own resources"])
def test_what_compose_derives_from_the_override_is_accepted(name):
    override, result = load(name)
    assert override.render() == _RECORDED[name]["override"], "run record.py again"
    override.verify(result)


@pytest.mark.parametrize("name", [name for name in PROJECTS if name != "hook with its own resources"])
def test_jobs_and_hooks_are_only_on_networks_that_exist(name):
    """`docker compose config` does not check this."""
    override, result = load(name)
    networks = _RECORDED[name]["after"]["all"]["networks"]
    services = (list_services(result)[each] for each in override.placement.here)
    containers = (each for service in services for each in (service, *service.get("pre_start", ())))
    names = {networks.get(key, {}).get("name") for each in containers for key in each["networks"]}
    assert names <= {network.name for network in override.networks}


def test_a_hook_with_its_own_networks_is_refused():
    override, result = load("hook with its own resources")
    with pytest.raises(ProjectError, match="hook of service web names network default"):
        override.verify(result)


def test_a_job_exists_only_on_its_host_and_needs_nothing_from_others():
    assert list(load("job with its service")[1]["jobs"]["dump"]["depends_on"]) == ["db"]
    ((name, job),) = load("job alone")[1]["jobs"].items()
    assert (name, job["dns"][0], job.get("depends_on")) == ("mail", "172.17.0.1", None)


def test_a_volume_that_only_a_job_uses_is_known_by_its_name():
    assert load("job with its own resources")[0].config["volumes"] == {"dumps": {"name": "nightly"}}


def test_a_hooks_volume_is_data_of_its_service():
    assert load("hook with its own resources")[0].with_data == {"web", "db"}


@pytest.mark.parametrize(
    ("name", "service", "key", "value"),
    [
        ("job alone", "mail", "dns", None),
        ("job alone", "mail", "triggers", {"manual": True}),
        ("job with its service", "dump", "volumes", None),
        ("hook on", "web", "pre_start", [{"command": ["other"], "image": "busybox"}]),
    ],
)
def test_any_other_change_is_refused(name, service, key, value):
    override, result = load(name)
    list_services(result)[service][key] = value
    with pytest.raises(ProjectError, match=f"{key} of service {service}"):
        override.verify(result)
