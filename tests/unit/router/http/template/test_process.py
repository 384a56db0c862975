"""Resource limits for the templates of `weave report -f`."""

from __future__ import annotations

import asyncio
import resource
import time

import pytest

from weave_cli.router.http.template.evaluator import TemplateRunError
from weave_cli.router.http.template.process import render_in_subprocess
from weave_cli.router.http.template.syntax import TemplateSyntaxError

LINKS = [{"Address": f"10.0.0.{number}"} for number in range(200)]
PEERS = [{"Name": f"host{number}", "Connections": LINKS} for number in range(200)]


async def longest_pause() -> float:
    """Measure the longest delay of the event loop until cancelled."""
    longest = 0.0
    try:
        while True:
            began = time.monotonic()
            await asyncio.sleep(0.01)
            longest = max(longest, time.monotonic() - began)
    except asyncio.CancelledError:
        return longest


async def test_output_and_syntax_errors_are_passed_back() -> None:
    assert (
        await render_in_subprocess("{{range .Peers}}{{.Name}} {{end}}", {"Peers": [{"Name": "hé"}]}) == "hé "
    )
    with pytest.raises(TemplateSyntaxError, match=r'^function "shout" not defined$'):
        await render_in_subprocess("{{shout .}}", {})


@pytest.mark.parametrize(
    "source",
    [
        "{{range $.Peers}}" * 9 + "{{json $}}" + "{{end}}" * 9,
        '{{$x := "12345678"}}{{range .Peers}}{{$x = print $x $x}}{{end}}',
        # A long run of zeros, which could make the width pattern backtrack.
        '{{$x := printf "%01000d" 0}}{{$x = print $x $x $x $x $x $x $x $x}}{{printf (print "%" $x)}}',
        '{{printf "%999999999d" 1}}',
        '{{printf "%.999999999s" 1}}',
    ],
)
async def test_rendering_is_limited_and_does_not_block_the_event_loop(source: str) -> None:
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    watch = asyncio.create_task(longest_pause())
    try:
        text = await render_in_subprocess(source, {"Peers": PEERS})
        assert len(text) <= 16 << 20
    except TemplateRunError:
        pass
    watch.cancel()
    now = resource.getrusage(resource.RUSAGE_CHILDREN)
    assert now.ru_utime + now.ru_stime - used.ru_utime - used.ru_stime < 7
    assert now.ru_maxrss < 900_000
    assert await watch < 2
