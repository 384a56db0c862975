"""Exit statuses, and the error and notice codes of `-o json`.

These are a stable interface: each keeps its meaning as long as the output format is `weave/v1`, though new
ones may be added. docs/reference/output.md is generated from the descriptions.
"""

from __future__ import annotations

from enum import IntEnum, StrEnum
from typing import Self


class ExitStatus(IntEnum):
    """Exit statuses of commands, compatible with Weave Net's script."""

    meaning: str

    def __new__(cls, number: int, meaning: str) -> ExitStatus:
        member = int.__new__(cls, number)
        member._value_ = number
        member.meaning = meaning
        return member

    SUCCESS = 0, "success"
    FAILURE = 1, "usage error or general failure"
    NOT_RUNNING = 2, "the container exists but is not running, or a name that weave needs is taken"
    RESTARTING = 3, "a daemon to launch is in a restart loop"
    NOT_JOINED = 4, "'weave launch --wait' timed out, or a peer can never connect; weave keeps running"
    WARNINGS = 10, "'weave doctor' or 'weave connectivity' reported warnings"
    BROKEN = 11, "'weave doctor' or 'weave connectivity' reported failures"
    HUNG_UP = 129, "interrupted by SIGHUP; the message says whether changes were rolled back"
    INTERRUPTED = 130, "interrupted by Ctrl-C; the message says whether changes were rolled back"
    TERMINATED = 143, "interrupted by SIGTERM; the message says whether changes were rolled back"


class _DescribedCode(StrEnum):
    """A code with a description for the documentation."""

    meaning: str

    def __new__(cls, code: str, meaning: str) -> Self:
        member = str.__new__(cls, code)
        member._value_ = code
        member.meaning = meaning
        return member


class NoticeCode(_DescribedCode):
    """Codes of notices: warnings and notes from a command that succeeds."""

    NOTE = "note", "a notice without a specific code; it may get one in a later release"
    CUT_OFF = "cut-off", "containers were disconnected, or a revocation also cut off other hosts"
    DEPRECATED = "deprecated", "a command or option has been replaced or is no longer needed"
    DNS_OFF = "dns-off", "the router was launched without weaveDNS, so the name cannot be resolved"
    DOCKER_SNAP = "docker-snap", "Docker is a snap, which weave is not tested with"
    DOCKER_UNAVAILABLE = "docker-away", "the command waited for Docker, which was temporarily unavailable"
    DRY_RUN = "dry-run", "dry run; nothing was changed"
    FIREWALL = "firewall", "a host firewall may block traffic between containers or hosts"
    IGNORED = "ignored", "an option, variable or address has no effect"
    IMAGE_ABSENT = "image-absent", "the image has not been built yet"
    IMAGE_BUILT = "image-made", "the image had to be built first, which takes some time"
    KERNEL_OLD = "kernel-old", "the kernel is older than the minimum supported version"
    LEFTOVERS_REMOVED = "leftovers-removed", "leftovers of an earlier run were removed"
    NAME_TOO_LONG = "name-too-long", "the container name is too long for a hostname, so another one is used"
    NETWORK_KEPT = "network-stays", "a network was not removed: it has containers, or Docker refused"
    NO_OVERLAY = "no-overlay", "the host has joined, but no overlay carries traffic in both directions"
    NOT_APPLIED = "not-applied", "a host is offline, or has not applied or confirmed the change of a network"
    NOT_CONNECTED = "not-connected", "the router is running, but has reached no other host"
    NOT_HANDED_OVER = "not-handed-over", "this host's addresses were not handed over to other hosts"
    NOT_MERGED = "not-merged", "the peer is in another mesh, which has not merged with this host's"
    NOT_RUNNING = "not-running", "the component to stop was not running"
    NOTHING_TO_DO = "nothing-to-do", "the command does not apply to the given target"
    OPTION_DROPPED = "option-dropped", "an option or password of the last launch no longer applies"
    OUTDATED = "outdated", "a daemon runs a different build of weave than the command"
    OTHER_OPTIONS = "other-options", "the component is already running with different options, which it keeps"
    PASSWORD_UNCLEAN = (
        "password-unclean",
        "the password includes a byte-order mark, whitespace or line breaks, or has an unusual encoding",
    )
    PENDING = "pending", "a part of the stored configuration is not in effect"
    PROXY_ABSENT = "proxy-absent", "the proxy is not running, or has no TCP port for a remote client"
    PROXY_NEEDED = "proxy-needed", "until the proxy runs, containers start late and without the network"
    RANGE_OVERLAP = "range-overlap", "container addresses overlap with a host's route, or a subnet of Docker"
    RESTART_NEEDED = "restart-needed", "Docker must be restarted for a changed setting to take effect"
    REVOKED = "revoked", "the other hosts refuse this one, because it was revoked or needs an invitation"
    ROLLED_BACK = "rolled-back", "a change such as a relaunch failed, and the daemon runs as it did before"
    UNCLAIMED = "unclaimed", "a container's existing address could not be claimed for it"
    WAITING = "waiting", "the command waited for another weave command"


class Code(_DescribedCode):
    """Codes of errors."""

    # Usage
    USAGE = "usage", "invalid command-line arguments"
    UNKNOWN_COMMAND = "unknown-command", "unknown command"
    RETIRED = "retired", "the command has been removed; the message says what to use instead"
    UNKNOWN_PAGE = "unknown-page", "unknown page of 'weave status'"
    BAD_ADDRESS = "bad-address", "invalid or unusable IP address, CIDR or subnet"
    BAD_PEER_NAME = "bad-peer-name", "invalid peer name"
    BAD_SETTING = "bad-setting", "invalid environment variable, Docker context or stored option"
    BAD_PASSWORD = "bad-password", "invalid password or password file"
    BAD_TOKEN = "bad-token", "the token for --join is mistyped, unreadable, or not a token"
    TOKEN_TRUNCATED = "token-truncated", "a part of the token for --join is missing"
    NO_EFFECT = "no-effect", "nothing was found or changed; without a terminal, the notice nothing-to-do"
    COMPOSE_PROJECT = "compose-project", "the Compose project cannot be read, or cannot be placed as it is"
    DATA_AT_RISK = (
        "data-at-risk",
        "the placement could separate a service from its data; --force accepts that",
    )

    # Docker and containers
    DOCKER = "docker", "a Docker request failed"
    DOCKER_UNREACHABLE = "docker-unreachable", "cannot connect to the Docker daemon"
    DOCKER_TOO_OLD = "docker-too-old", "Docker Engine is older than the minimum supported version"
    DOCKER_UNSUPPORTED = "docker-unsupported", "unsupported engine, such as Podman or rootless Docker"
    DOCKER_COMMAND = "docker-command", "the docker command is missing, or a step of 'weave run' failed"
    CONTAINER_UNKNOWN = "container-unknown", "no container has that name or ID"
    CONTAINER_NOT_RUNNING = "container-not-running", "the container is stopped or restarting"
    CONTAINER_DIED = "container-died", "the container exited during the operation"
    CONTAINER_ON_HOST = "container-on-host-network", "the container uses the host network"
    NAME_TAKEN = "name-taken", "an unrelated container, network or plugin has a name that weave needs"
    CONTAINERS_ATTACHED = "containers-attached", "containers would lose their network; the message lists them"
    ALREADY_RUNNING = "already-running", "the component to launch is already running"
    RESTARTING = "restarting", "the component to launch exists and is in a restart loop"
    START_FAILED = "start-failed", "a daemon cannot start, exited during launch, or was not ready in time"
    IMAGE = "image", "the image cannot be built from this installation"

    # The router
    ROUTER = "router", "the router rejected a request"
    ROUTER_ABSENT = "router-absent", "the router has not been launched, or 'weave stop' has removed it"
    ROUTER_STOPPED = "router-stopped", "the router's container or service exists but is not running"
    ROUTER_RESTARTING = "router-restarting", "the router container is restarting"
    ROUTER_UNREACHABLE = "router-unreachable", "cannot connect to the router"
    ROUTER_NOT_READY = "router-not-ready", "the router is still starting"
    ALLOCATION_OFF = "allocation-off", "the router was launched without IP address allocation"
    ALLOCATION_ENDED = "allocation-ended", "the router shut down before it could allocate an address"
    DNS_OFF = "dns-off", "the router was launched without weaveDNS"
    DNS_UNREACHABLE = "dns-unreachable", "weaveDNS does not respond, or containers cannot reach it"
    PROXY_ABSENT = "proxy-absent", "the proxy is not running, or has no TCP port for a remote client"
    NOT_JOINED = "not-joined", "weave is running, but waiting for peers or addresses failed"
    TAKEOVER_REFUSED = "takeover-refused", "a peer's addresses could not be taken over"

    # Joining and revoking
    NOT_ENCRYPTED = "not-encrypted", "invitations and revocations need an encrypted mesh"
    TOKEN_EXPIRED = "token-expired", "the invitation has expired"
    TOKEN_USED = "token-used", "the invitation has been used by as many hosts as it allows"
    TOKEN_WITHDRAWN = "token-withdrawn", "the invitation was removed, or its host was reset or revoked"
    INVITER_UNREACHABLE = "inviter-unreachable", "cannot connect to the host that made the invitation"
    CLOCK_SKEW = "clock-skew", "the clocks of this host and the inviter differ too much"
    OTHER_NETWORK = (
        "other-network",
        "this host's secret or options are not those of the mesh, or it was revoked",
    )
    SECRET_LOST = "secret-lost", "this host was in an encrypted mesh, but has lost its secret or key"
    JOIN_FAILED = (
        "join-failed",
        "the router could not connect, or the mesh refuses this host; the launch was rolled back",
    )
    HOSTS_CUT_OFF = (
        "hosts-cut-off",
        "hosts without a key or with an old release would be cut off; see the message",
    )

    # The host
    HOST = "host", "an operation on the host failed, or a prerequisite is missing"
    NOT_ROOT = "not-root", "the command must be run as root"
    NOT_LINUX = "not-linux", "weave runs only on Linux"
    PROGRAM_MISSING = "program-missing", "a required program is missing or cannot be run"
    KERNEL = "kernel", "the kernel rejected a network change"
    KERNEL_FEATURE = "kernel-feature", "the kernel lacks a required feature"
    FIREWALL = "firewall", "the firewall rules cannot be read or changed"
    PORT_IN_USE = "port-in-use", "a required port is in use by another program"
    RANGE_OVERLAP = "range-overlap", "the address range overlaps with a route, or with a pool of Docker"
    BRIDGE_MISSING = "bridge-missing", "a bridge is missing or has no address"
    BRIDGE_FOREIGN = "bridge-foreign", "a conflicting network device exists that this weave did not create"
    STORE = "store", "a database, the stored configuration or a key file cannot be read or written"
    PROTOCOL = "protocol", "mesh protocol violation"

    # Other
    INTERRUPTED = "interrupted", "interrupted by a signal; the message says whether changes were rolled back"
    BUG = "defect", "a bug in weave; report it in the issue tracker of the repository it came from"
