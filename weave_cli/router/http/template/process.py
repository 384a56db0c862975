"""Runs a template in a subprocess, because any local user may request a report.

The kernel limits its CPU time and memory, and the router keeps running meanwhile. The process reads a JSON
document from stdin and writes the text to stdout. If the template cannot be parsed, it exits with status 2
and writes the reason to stdout.
"""

from __future__ import annotations

import asyncio
import json
import os
import resource
import sys
from collections.abc import Mapping
from typing import Any, Final

from weave_cli.router.http.template.evaluator import TemplateRunError, render_template
from weave_cli.router.http.template.syntax import TemplateSyntaxError

#: Far above what the report of a large mesh needs.
_MAX_CPU_S: Final = 5
_MAX_MEMORY: Final = 768 << 20
_MAX_TEXT: Final = 16 << 20
_NICENESS: Final = 10
_MALFORMED: Final = 2


async def render_in_subprocess(source: str, data: Mapping[str, Any]) -> str:
    """Render a template. Raises TemplateSyntaxError or TemplateRunError."""
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", __name__),
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.DEVNULL,
    )
    try:
        output, _ = await process.communicate(json.dumps([source, data]).encode())
    finally:
        if process.returncode is None:  # the client disconnected
            process.kill()
            await process.wait()
    text = output.decode()
    if process.returncode == _MALFORMED:
        raise TemplateSyntaxError(text)
    if process.returncode:
        raise TemplateRunError("the template failed, took too long, or produced too much output")
    return text


def _main() -> int:
    os.nice(_NICENESS)
    resource.setrlimit(resource.RLIMIT_CPU, (_MAX_CPU_S, _MAX_CPU_S))
    resource.setrlimit(resource.RLIMIT_AS, (_MAX_MEMORY, _MAX_MEMORY))
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    source, data = json.load(sys.stdin.buffer)
    try:
        text = render_template(source, data)
        status = 0
    except TemplateSyntaxError as error:
        text = str(error)
        status = _MALFORMED
    except (TemplateRunError, MemoryError):
        return 1
    if len(text) > _MAX_TEXT:
        return 1
    sys.stdout.buffer.write(text.encode("utf-8", "replace"))
    return status


if __name__ == "__main__":
    sys.exit(_main())
