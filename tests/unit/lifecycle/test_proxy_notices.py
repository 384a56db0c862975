"""What launch, stop and reset say about the proxy's clients and containers."""

import pytest

from tests.fakes.reporter import FakeReporter
from tests.unit.lifecycle.plans import apply, plan_reset, plan_stop_proxy
from weave_cli.base.settings import read_settings
from weave_cli.deploy.config.launch_options import make_launch_options
from weave_cli.deploy.config.values import collect_values
from weave_cli.lifecycle.checks.proxy import resolve_proxy


@pytest.mark.parametrize(
    ("given", "chosen", "notice"),
    [
        ((), "unix:///var/run/weave/weave.sock", "To open a port anyway: weave relaunch -H tcp://"),
        (("tcp://127.0.0.1:12375",), "tcp://127.0.0.1:12375", "WARNING: "),
    ],
)
def test_authorization_plugin_is_bypassed_only_on_request(engine, given, chosen, notice):
    engine.info["Plugins"] = {"Authorization": ["policy"]}
    settings, reporter = read_settings({"DOCKER_CLIENT_HOST": "tcp://127.0.0.1:2375"}), FakeReporter()
    values = collect_values(make_launch_options(listen=given, no_detect_tls=True), settings)
    assert resolve_proxy(engine.client, values, settings, reporter)["-H"] == [chosen]
    (text,) = reporter.notices
    assert "authorization plugin policy" in text and notice in text


@pytest.mark.parametrize(("plan", "options"), [(plan_stop_proxy, {}), (plan_reset, {"force": False})])
def test_containers_that_need_the_proxy_are_named(engine, plan, options):
    engine.add_ours("weaveproxy")
    engine.add("web", command=["/w/w", "sleep"])
    engine.add("plain", command=["sleep"])
    notices = apply(plan, engine, read_settings({}), **options).notices
    assert "These containers need the proxy to start: web." in "\n".join(notices)
