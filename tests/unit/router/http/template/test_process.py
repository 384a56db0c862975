"""Resource limits for the templates of `weave report -f`."""

from __future__ import annotations

import asyncio
import resource
from contextlib import suppress

import pytest

from weave_cli.router.http.template.evaluator import TemplateRunError
from weave_cli.router.http.template.process import render_in_subprocess
from weave_cli.router.http.template.syntax import TemplateSyntaxError

LINKS = [{"Address": f"10.0.0.{number}"} for number in range(200)]
PEERS = [{"Name": f"host{number}", "Connections": LINKS} for number in range(200)]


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
async def test_expensive_template_ends_with_limited_output_and_memory(source: str) -> None:
    rendering = asyncio.create_task(render_in_subprocess(source, {"Peers": PEERS}))
    await asyncio.sleep(0)
    assert not rendering.done(), "the event loop keeps running"
    with suppress(TemplateRunError):
        assert len(await rendering) <= 16 << 20
    assert resource.getrusage(resource.RUSAGE_CHILDREN).ru_maxrss < 900_000
