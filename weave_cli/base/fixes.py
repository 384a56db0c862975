"""The two kinds of fix, and every command that weave offers for pasting. No I/O.

A command to paste only reads, starts weave with unchanged options, puts back something of weave's own, adds
a firewall rule for weave's own ports or devices, or restarts named containers. See `paste`, `allow_traffic`
and `restart_containers`.

Everything else is a decision, because nobody can foresee what it does on every host: a sysctl or module, a
reset, a stored option, a restart of Docker, and deleting, disconnecting or recreating what may be the user's.
`decide` states the cost, and shows the command in a comment. `advise` is for a remedy without a command.

Join fixes with `+`, the gentlest first. `str` returns the line for JSON and logs. Never put that line into a
text for people: use `Message`, so that the terminal (cli/output/wrapping.py) and the web page get the parts.
"""

from __future__ import annotations

import re
import shlex
from dataclasses import dataclass
from enum import Enum
from typing import Final, NamedTuple

from weave_cli.base.escaping import escape_line, quote_argument, redact_passwords


class Safe(Enum):
    """The commands that `paste` accepts. Braces stand for its arguments."""

    # These only read.
    DOCTOR = "weave doctor"
    DEBUG_DOCTOR = "WEAVE_DEBUG=1 weave doctor"
    STATUS = "weave status {}"
    CONTAINER_LOG = "docker logs {}"
    SERVICE_LOG = "journalctl --no-pager -u {}"
    ROUTER_LOG = "docker logs weave || journalctl -u weave-router"
    DOCKER_VERSION = "docker version"
    DISK_USAGE = "df -h; docker system df"
    PING = "ping -c 3 {}"
    LOOK_UP = "getent hosts {}"
    LIST_FORWARD_RULES = "iptables -S FORWARD"
    LIST_ALL_RULES = "iptables-legacy -S; ebtables -L; nft list ruleset"

    # These start weave with unchanged options. RESUME needs a stored configuration.
    RESUME = "weave launch --resume"
    RELAUNCH = "weave relaunch"
    RECREATE = "weave relaunch --recreate {}"
    RESTART_DAEMON = "docker restart {}"
    RESTART_SERVICE = "systemctl restart {}"
    UNPAUSE_DAEMON = "docker unpause {}"
    ENABLE_PLUGIN = "docker plugin enable {}"
    RESTART_PLUGIN = "docker plugin disable -f {0}; docker plugin enable {0}"

    # These put back something of weave's own.
    BUILD_IMAGE = "weave setup"
    RESTORE_DISCOVERY = "weave discovery enable {}"
    RESTORE_UNITS = "weave launch --resume && weave install-service"
    REGISTER_ADDRESS = "weave attach {} {}"
    REGISTER_DNS_SERVER = "resolvectl domain {0} {1} && resolvectl dns {0} {2}"
    RESTORE_PORT = "ip link set {0} master {1} && ip link set {0} type bridge_slave hairpin on"
    SET_PORT_MTU = (
        "nsenter -t $(docker inspect -f '{{{{.State.Pid}}}}' {0}) -n ip link set {1} mtu {3}"
        " && ip link set {2} mtu {3}"
    )


#: The commands that `allow_traffic` accepts. Each only adds a rule that accepts packets.
_FIREWALL_RULE: Final = re.compile(
    r"ip6?tables\S* (-t \S+ )?-[AI] .* -j ACCEPT"
    r"|nft (insert|add) rule .* accept'?"
    r"|ufw (prepend |route )*allow .*"
    r"|firewall-cmd .*--(add-port|add-rich-rule|change-interface)=.*"
)


class Comment(NamedTuple):
    text: str
    command: str = ""
    """A command that the text introduces, and that does not run when the fix is pasted."""

    def __str__(self) -> str:
        return f"{self.text} {self.command}".rstrip()


@dataclass(frozen=True, slots=True)
class Fix:
    """What to do about a problem. Only this module's functions create one."""

    commands: tuple[str, ...]
    """These run when the fix is pasted."""
    comments: tuple[Comment, ...]

    def __add__(self, other: Fix) -> Fix:
        return Fix(self.commands + other.commands, self.comments + other.comments)

    def __bool__(self) -> bool:
        return bool(self.commands or self.comments)

    def __str__(self) -> str:
        return self.format_line("#")

    @property
    def command(self) -> str:
        return "; ".join(self.commands)

    def format_line(self, marker: str) -> str:
        parts = [self.command, *(f"{marker} {comment}" for comment in self.comments)]
        return "  ".join(filter(None, parts))


NO_FIX: Final = Fix((), ())
MODULE_COST: Final = "A kernel module is loaded for the whole host"


class Message(str):
    """A notice, hint or problem that ends with a fix. Its value is the text for JSON, logs and pipes."""

    lead: str
    fix: Fix

    def __new__(cls, lead: str, fix: Fix = NO_FIX) -> Message:
        message = super().__new__(cls, redact_passwords(f"{lead} {fix}" if fix else lead))
        message.lead = lead
        message.fix = fix
        return message


def split_fix(text: str) -> tuple[str, Fix]:
    """Return the prose and the fix of a message. Plain text has no fix, whatever it looks like."""
    return (text.lead, text.fix) if isinstance(text, Message) else (text, NO_FIX)


def paste(command: Safe, *arguments: str) -> Fix:
    return Fix((command.value.format(*map(quote_argument, arguments)),), ())


def allow_traffic(*commands: str) -> Fix:
    """Add firewall rules for weave's own ports or devices. Only cli/doctor/firewall_fixes.py calls this."""
    for command in commands:
        if not _FIREWALL_RULE.fullmatch(command) or _has_operator(command):
            raise ValueError(f"not a command that adds a firewall rule: {command}")
    return Fix(tuple(map(escape_line, commands)), ())


def restart_containers(command: str) -> Fix:
    """Restart named containers. Only engine/restarts/restart_advice.py calls this."""
    return Fix((escape_line(command),), ())


def decide(cost: str, command: str, *, when: str = "To go ahead") -> Fix:
    """Return `# COST. WHEN, run: COMMAND`, which does nothing when it is pasted.

    cost: what the command does to the user's host, as sentences without the last full stop.
    command: a complete line for a shell, with its arguments quoted.
    when: the condition or the place, such as "If that host is gone" or "On that host".
    """
    return advise(f"{cost}. {when}, run:", command)


def offer(fix: Fix, cost: str) -> Fix:
    """Turn commands to paste into a decision, where the user may not want their result."""
    if not fix.commands:
        return advise(f"{cost}.") + fix
    return decide(cost, fix.command) + Fix((), fix.comments)


def advise(text: str, command: str = "") -> Fix:
    """Return a remark, or a remedy that the user carries out by hand."""
    return Fix((), (Comment(_to_line(text), escape_line(command)),)) if text else NO_FIX


def _has_operator(command: str) -> bool:
    """Whether the line goes on after its first command. A quoted name may contain any character."""
    words = shlex.shlex(command, punctuation_chars=True, posix=True)
    words.whitespace_split = True
    return any(word in (";", "&", "&&", "|", "||", ">", ">>", "(") for word in words)


def _to_line(text: str) -> str:
    """A line break, as in a name that a peer has chosen, would end the comment."""
    return escape_line(" ".join(text.split()))
