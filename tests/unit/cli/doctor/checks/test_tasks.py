from dataclasses import replace

from tests.fakes.mesh_reports import mesh_report
from tests.unit.cli.doctor.checks.support import CONTAINER, list_problems, make_context
from weave_cli.cli.doctor.checks.daemons import check_tasks


def test_failing_task_is_named_with_the_log_of_its_daemon():
    assert not list(check_tasks(make_context()))
    failing = [{"Daemon": "plugin", "Task": "cleanup", "Error": "KeyError: 'Id'"}]
    report = {**mesh_report(1), "FailingTasks": failing}
    findings = list(check_tasks(make_context(report=report, plugin=replace(CONTAINER, name="weaveplugin"))))
    assert list_problems(findings) == ["daemons.task warning"]
    assert findings[0].message == "the plugin's task 'cleanup' keeps failing: KeyError: 'Id'"
    assert str(findings[0].fix).startswith("docker logs weaveplugin ")
