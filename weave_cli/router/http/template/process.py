"""Runs a template in a process of its own, as every user of the host may ask for a report.

The kernel limits the time and memory that it takes, and the router goes on meanwhile. The process reads a
JSON document from stdin, and writes the text to stdout. Its exit status is 2 if the template cannot be
parsed, with the reason on stdout.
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

#: Far above what the report of a large mesh takes.
_MAX_CPU_S: Final = 5
_MAX_MEMORY: Final = 768 << 20
_MAX_TEXT: Final = 16 << 20
#: How much less important it is than the router.
_NICENESS: Final = 10
_MALFORMED: Final = 2


async def render_apart(source: str, data: Mapping[str, Any]) -> str:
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
        if process.returncode is None:  # the client has gone
            process.kill()
            await process.wait()
    text = output.decode()
    if process.returncode == _MALFORMED:
        raise TemplateSyntaxError(text)
    if process.returncode:
        raise TemplateRunError("it fails, takes too long, or makes too much text")
    return text


def _main() -> int:
    os.nice(_NICENESS)
    resource.setrlimit(resource.RLIMIT_CPU, (_MAX_CPU_S, _MAX_CPU_S))
    resource.setrlimit(resource.RLIMIT_AS, (_MAX_MEMORY, _MAX_MEMORY))
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    source, data = json.load(sys.stdin.buffer)
    try:
        text, status = render_template(source, data), 0
    except TemplateSyntaxError as error:
        text, status = str(error), _MALFORMED
    except (TemplateRunError, MemoryError):
        return 1
    if len(text) > _MAX_TEXT:
        return 1
    sys.stdout.buffer.write(text.encode("utf-8", "replace"))
    return status


if __name__ == "__main__":
    sys.exit(_main())
