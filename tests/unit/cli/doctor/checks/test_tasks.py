from dataclasses import replace

from tests.fakes.mesh_reports import mesh_report
from tests.unit.cli.doctor.checks.support import CONTAINER, list_problems, make_context
from weave_cli.cli.doctor.runner import run_check


def test_failing_task_is_named_with_the_log_of_its_daemon():
    failing = [{"Daemon": "plugin", "Task": "cleanup", "Error": "KeyError: 'Id'"}]
    report = {**mesh_report(1), "FailingTasks": failing}
    context = make_context(report=report, client=None, plugin=replace(CONTAINER, name="weaveplugin"))
    findings = [each for each in run_check("daemons", context) if each.code == "daemons.task"]
    assert list_problems(findings) == ["daemons.task warning"]
    assert findings[0].message == "the plugin's task 'cleanup' keeps failing: KeyError: 'Id'"
    assert str(findings[0].fix).startswith("docker logs weaveplugin ")
