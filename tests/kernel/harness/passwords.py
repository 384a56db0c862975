"""Helpers for tests of routers with a password."""

from __future__ import annotations

from tests.kernel.harness.routers import Router

PASSWORD = "correct horse"


def password_option(router: Router, password: str, mode: int = 0o600) -> str:
    file = router.state / "password"
    file.touch(mode=mode)
    file.write_text(password + "\n")
    return f"--password-file={file}"


def connections(router: Router) -> str:
    return router.ask("GET", "/status/connections")[1]


def logs_of(*routers: Router) -> str:
    return "\n".join(f"--- {one.state}\n{connections(one)}{one.log()}" for one in routers)
