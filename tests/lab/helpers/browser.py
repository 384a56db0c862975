"""A headless Chromium in a network namespace of the tests, driven by its DevTools protocol over pipes."""

from __future__ import annotations

import base64
import json
import os
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import IO, Any, Final

from tests.lab.helpers.checks import until

#: Chromium reads commands from descriptor 3 and responds on 4. Its sandbox does not work as root.
_CHROMIUM: Final = (
    "exec chromium --headless --no-sandbox --disable-gpu --no-first-run --disable-background-networking"
    ' --disable-component-update --no-proxy-server --remote-debugging-pipe --user-data-dir="$0/profile"'
    ' about:blank 3<&0 4>&1 </dev/null >"$0/chromium.log" 2>&1'
)


class Page:
    """One tab. `errors` has exceptions of its scripts, and what its security policy refused."""

    def __init__(self, commands: IO[bytes], responses: IO[bytes]) -> None:
        self._commands, self._answers = commands, responses
        self._unread = b""
        self._session: dict[str, Any] = {}
        self.errors: list[Any] = []
        tab = self.call("Target.createTarget", url="about:blank")
        self._session = self.call("Target.attachToTarget", flatten=True, **tab)
        self.call("Runtime.enable")
        self.call("Log.enable")

    def call(self, method: str, **parameters: Any) -> Any:
        command = {"id": 1, "method": method, "params": parameters, **self._session}
        self._commands.write(json.dumps(command).encode() + b"\0")
        while "id" not in (message := self._read()):
            source = message["params"].get("entry", {}).get("source")
            if message["method"] == "Runtime.exceptionThrown" or source == "security":
                self.errors.append(message["params"])
        assert "result" in message, message
        return message["result"]

    def evaluate(self, expression: str) -> Any:
        response = self.call("Runtime.evaluate", expression=expression, returnByValue=True)
        assert "exceptionDetails" not in response, response
        return response["result"].get("value")

    def text(self) -> str:
        """The visible text, with whitespace collapsed."""
        return " ".join(self.evaluate("document.body?.innerText ?? ''").split())

    def shows(self, text: str, timeout: float = 30) -> None:
        def is_shown() -> bool:
            assert text in (visible := self.text()), (visible[:1000], self.errors)
            return True

        until(is_shown, timeout, f"the page shows {text!r}")

    def press(self, *keys: str) -> None:
        for key in keys:
            code = {"Tab": 9, "Enter": 13, "Escape": 27}.get(key, 0)
            text = "\r" if key == "Enter" else "" if code else key
            for kind in ("keyDown", "keyUp"):
                self.call("Input.dispatchKeyEvent", type=kind, key=key, text=text, windowsVirtualKeyCode=code)

    def resize(self, width: int, height: int) -> None:
        self.call(
            "Emulation.setDeviceMetricsOverride",
            width=width,
            height=height,
            deviceScaleFactor=1,
            mobile=False,
        )

    def save_screenshot(self, path: Path) -> None:
        path.write_bytes(base64.b64decode(self.call("Page.captureScreenshot")["data"]))

    def _read(self) -> Any:
        while b"\0" not in self._unread:
            more = self._answers.read(1 << 16)
            assert more, "Chromium has ended: see chromium.log"
            self._unread += more
        message, _, self._unread = self._unread.partition(b"\0")
        return json.loads(message)


@contextmanager
def open_page(url: str, *, namespace: Path, directory: Path) -> Iterator[Page]:
    """namespace: the file of a network namespace; directory: for the browser's own files."""
    command = ["nsenter", f"--net={namespace}", "sh", "-c", _CHROMIUM, str(directory)]
    with subprocess.Popen(
        command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0, start_new_session=True
    ) as browser:
        assert browser.stdin and browser.stdout
        try:
            page = Page(browser.stdin, browser.stdout)
            page.resize(1280, 800)
            page.call("Page.navigate", url=url)
            yield page
            assert page.errors == []
        finally:
            with suppress(ProcessLookupError):
                os.killpg(browser.pid, signal.SIGKILL)
