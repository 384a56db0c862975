"""Runs `weave` as on macOS: with its platform names, and without Linux-only parts of Python or /proc."""

from __future__ import annotations

import os
import platform
import re
import runpy
import select
import signal
import socket
import sys
import time
import types

_LINUX_ONLY = {
    os: r"pipe2|setns|unshare|eventfd.*|memfd_create|pidfd_open|splice|fdatasync|posix_fa.*|\w+xattr"
    r"|sched_[gs]etaffinity|[gs]etres[ug]id|getrandom|O_(PATH|TMPFILE|NOATIME|DIRECT)|CLONE_.*",
    select: r"epoll|EPOLL.*|POLLRDHUP",
    signal: r"sigtimedwait|sigwaitinfo|pidfd_send_signal|SIGRT.*|SIGPWR",
    socket: r"[AP]F_(NETLINK|PACKET)|NETLINK_.*|SOCK_(CLOEXEC|NONBLOCK)|MSG_(MORE|ERRQUEUE)"
    r"|SO_(PEERCRED|PASSCRED|MARK|BINDTODEVICE)|TCP_(KEEPIDLE|INFO|CORK|QUICKACK|USER_TIMEOUT)",
    time: r"CLOCK_BOOTTIME",
}


def _hide_host(event: str, arguments: tuple) -> None:
    if event in ("open", "os.listdir", "os.scandir") and str(arguments[0]).startswith(("/proc", "/sys/")):
        raise FileNotFoundError(2, "No such file or directory", arguments[0])
    # The daemons run on Linux only, so a Mac has none of their sockets.
    if event == "socket.connect" and str(arguments[1]).startswith("/run/weave/"):
        raise FileNotFoundError(2, "No such file or directory", arguments[1])


if __name__ == "__main__":
    for module, pattern in _LINUX_ONLY.items():
        for name in filter(re.compile(pattern).fullmatch, dir(module)):
            delattr(module, name)
    sys.platform = "darwin"
    platform.system = lambda: "Darwin"
    sys.modules["pyroute2"] = None  # its import fails
    sys.modules["_scproxy"] = types.SimpleNamespace(_get_proxy_settings=dict, _get_proxies=dict)  # for urllib
    sys.addaudithook(_hide_host)
    runpy.run_module("weave_cli", run_name="__main__")
