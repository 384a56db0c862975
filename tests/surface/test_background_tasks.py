"""Long-lived tasks run under `supervise` (weave_cli/daemon/supervision.py), so that none ends unnoticed."""

import ast
from functools import cache
from pathlib import Path

import weave_cli

_ROOT = Path(weave_cli.__file__).parent
_CREATORS = {"create_task", "ensure_future", "TaskGroup", "Task", "run_coroutine_threadsafe"}

_AWAITED = "the function waits for its tasks, and cancels them before it returns"
_SHARED = "concurrent callers share one request, and read its result"
_CLIENT = "it ends with the client's connection, and errors are logged"

#: The functions that create a task themselves, and why they need neither `supervise` nor `Tasks`.
_BARE_TASKS = {
    "daemon/supervision.py:supervise": "the mechanism for long-lived tasks",
    "daemon/tasks.py:start": "the mechanism for short tasks",
    "daemon/tasks.py:run_until": _AWAITED,
    "registrar/work_queue.py:put_read": "it makes one request, whose result the queued work reads",
    "registrar/router_monitor.py:run": "it makes one request at a time, and cancels it before it returns",
    "engine/async_client.py:inspect": _SHARED,
    "plugin/gateway_keeper.py:_wait_for_bridge": _SHARED,
    "plugin/ipam/last_address.py:_is_docker_starting": _SHARED,
    "plugin/failed_starts/container_restarter.py:_start": _AWAITED,
    "plugin/failed_starts/container_restarter.py:_start_all": "the function waits for its tasks",
    "proxy/http/connection.py:_await_client": _AWAITED,
    "proxy/http/connection.py:_relay_http2": _AWAITED,
    "proxy/http/relay.py:run": _AWAITED,
    "proxy/http/relay.py:_stream": _AWAITED,
    "proxy/http/relay.py:_wait_for_request": _AWAITED,
    "proxy/http/server.py:_on_client": _CLIENT,
    "proxy/rewriting/attacher.py:_ensure_job": "it ends with one attachment, and errors are logged",
    "proxy/rewriting/attacher.py:_wait_for_addresses": _AWAITED,
    "router/datapath/host_upkeep.py:_wait": _AWAITED,
    "router/datapath/isolated_networks.py:hold": "it waits for its task, even if it is cancelled",
    "router/datapath/vxlan/fdb.py:_update": _SHARED,
    "router/dns/server/streams.py:_accept": _CLIENT,
    "router/dns/server/upstream.py:_query_servers": "exchanges have a time limit, and their results are read",
    "router/peers/host_probe.py:goes_down": _AWAITED,
}


@cache
def read_functions():
    return [
        (path.relative_to(_ROOT).as_posix(), node)
        for path in sorted(_ROOT.rglob("*.py"))
        if "async" in (text := path.read_text())
        for node in ast.walk(ast.parse(text))
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
    ]


def list_calls(node):
    return [child for child in ast.walk(node) if isinstance(child, ast.Call)]


def name_of(call):
    return ast.unparse(call.func).rpartition(".")[2]


def is_endless(function):
    return isinstance(function, ast.AsyncFunctionDef) and any(
        isinstance(loop, ast.While)
        and ast.unparse(loop.test) == "True"
        and not any(isinstance(node, ast.Break) for node in ast.walk(loop))
        and not any(isinstance(node, ast.Return) for node in ast.walk(function))
        for loop in ast.walk(function)
    )


def list_unsupervised(functions):
    """The endless coroutines that are passed to `Tasks.start` or to asyncio, judged by their names."""
    endless = {(file, function.name) for file, function in functions if is_endless(function)}
    public = {name for _, name in endless if not name.startswith("_")}
    return [
        f"{file}:{call.lineno} {name_of(work)}"
        for file, function in functions
        for call in list_calls(function)
        if name_of(call) in {"start", *_CREATORS} and call.args and isinstance(work := call.args[0], ast.Call)
        if (file, name_of(work)) in endless or name_of(work) in public
    ]


def test_only_the_listed_functions_create_tasks():
    found = {
        f"{file}:{function.name}"
        for file, function in read_functions()
        if _CREATORS.intersection(map(name_of, list_calls(function)))
    }
    assert found == _BARE_TASKS.keys()


def test_endless_coroutines_are_supervised():
    assert list_unsupervised(read_functions()) == []


def test_check_finds_an_endless_short_task():
    source = "async def _poll():\n while True: await f()\ndef open(self):\n self._tasks.start(self._poll())"
    assert list_unsupervised([("a.py", node) for node in ast.parse(source).body]) == ["a.py:4 _poll"]
