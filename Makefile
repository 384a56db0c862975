# Run `make` for a list of targets. They need Python 3.11 or newer; with apt and root, they install the rest.
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help

PYTHON ?= python3
VENV ?= .venv
ENGINE ?=
FULL ?=
SECONDS ?= 600
WORKERS ?= 6
NIGHT_WORKERS ?= 4
RETRIES ?= 0
REST ?= tests/lab tests/kernel
STEPS ?= 100000
MINUTES ?= 60
SEED ?= $(shell date +%j)
PARSERS ?=
ROWS ?=
PYTEST_FLAGS ?=
WEAVER ?=
AUDIT_FLAGS ?=
REVISION ?= 1
MAINTAINER ?= unknown
WRAPPER_DIRECTORY ?= weave_cli/proxy/wrapper
WRAPPER_FLAGS ?=

RUN := $(VENV)/bin/python
RUNNABLE := $(VENV)/.runnable
INSTALLED := $(VENV)/.installed
PYTEST := $(RUN) -m pytest $(PYTEST_FLAGS)
ON_ENGINE := $(if $(ENGINE),--engine $(ENGINE))
SHORT := $(if $(FULL),,--short)
STEP_FLAGS := --no-print-directory --keep-going
# With this variable set, every `weave` command in the tests would recompile its modules.
unexport PYTHONDONTWRITEBYTECODE

.PHONY: help
help: ## list the targets
	@sed -nE 's/^([a-z-]+):.*## (.*)/\1\t\2/p' $(MAKEFILE_LIST) | expand -t 14

.PHONY: venv
venv: $(INSTALLED) ## create .venv with weave and the development tools

$(RUNNABLE): pyproject.toml
	@$(PYTHON) -c 'import ensurepip, venv' 2>/dev/null || { \
	    [ $$EUID = 0 ] && command -v apt-get >/dev/null || { echo 'install python3-venv first' >&2; exit 1; }; \
	    echo 'installing python3-venv'; \
	    apt-get -q update </dev/null; \
	    DEBIAN_FRONTEND=noninteractive apt-get -q -y --no-remove --no-install-recommends install python3-venv </dev/null; }
	[ -x $(VENV)/bin/pip ] || $(PYTHON) -m venv $(VENV)
	$(RUN) -m pip install --quiet --disable-pip-version-check -e .
	@touch $@

$(INSTALLED): $(RUNNABLE)
	$(RUN) -m pip install --quiet --disable-pip-version-check -e '.[dev]'
	@touch $@

.PHONY: needs
needs: ## install the system packages that test-all needs; root
	@$(PYTHON) tests/lab/needs.py

.PHONY: check
check: venv ## check formatting, lint and types
	$(RUN) -m ruff format --check weave_cli tests .ci
	$(RUN) -m ruff check weave_cli tests .ci
	$(RUN) -m mypy

.PHONY: unit surface sim
unit: venv ## run the unit tests
	$(PYTEST) tests/unit
surface: venv ## test the command tree, completions, imports and docs
	$(PYTEST) tests/surface
sim: venv ## run the simulations with many routers in one process
	$(PYTEST) tests/sim

# The random steps mostly wait, so the other tests run next to them.
.PHONY: night
night: export WEAVE_LAB_NO_FORK = 1
night: bytecode needs ## run the long tests: more engines, 1000 simulations, the full matrix, MINUTES=60 of random steps; root
	$(MAKE) $(STEP_FLAGS) --jobs 2 random-steps night-tests night-matrix night-bursts night-simulations

# Steps of `night`.
.PHONY: random-steps night-tests night-matrix night-bursts night-simulations
random-steps:
	WEAVE_LAB_STEPS=$(STEPS) WEAVE_LAB_MINUTES=$(MINUTES) WEAVE_LAB_SEED=$(SEED) \
	    $(PYTEST) -s tests/lab/addresses/test_random_steps.py $(ON_ENGINE)
night-tests:
	$(PYTEST) -n $(NIGHT_WORKERS) --dist loadgroup -m night tests/kernel tests/lab $(ON_ENGINE)
night-matrix:
	WEAVE_LAB_COMBINATIONS=all $(PYTEST) -n $(NIGHT_WORKERS) tests/lab/test_combinations.py
night-bursts:
	WEAVE_LAB_BURST=20 WEAVE_LAB_CROWD=20 WEAVE_LAB_ATTACHED=20 WEAVE_LAB_INTERRUPTS=3 $(PYTEST) -n 2 \
	    $(patsubst %,tests/lab/*/test_%.py,addresses concurrent_commands reset interrupts) $(ON_ENGINE)
night-simulations:
	$(PYTEST) -q -n auto --dist worksteal -m night tests/sim tests/unit
	$(PYTEST) -q -n auto --dist worksteal -m 'not night' tests/sim/test_{router_cores,whole_router}.py --sim-seeds 1000

.PHONY: pythons
pythons: venv ## run unit and surface tests on Python 3.11 to 3.14; root; select with ROWS='3.12-newest 3.11-oldest'
	@$(PYTHON) tests/lab/needs.py all
	$(RUN) -m tests.pythons $(ROWS)

.PHONY: kernel lab
kernel: venv needs ## run the tests that use network namespaces; root
	$(PYTEST) tests/kernel
lab: venv needs ## run the tests that use several Docker hosts; root; ENGINE=20.10, 26.1, 28.5, like-29, or a directory
	$(PYTEST) tests/lab $(ON_ENGINE)

.PHONY: machines
machines: venv ## test on emulated machines, minutes each; root; select with ROWS=5.10-none
	@$(PYTHON) tests/lab/needs.py all
	$(PYTEST) -s tests/machines $(if $(ROWS),-k '$(ROWS)')

.PHONY: interop
interop: venv needs ## test against the Go router WEAVER=/path/to/weaver; root
	WEAVER=$(WEAVER) $(PYTEST) tests/interop

.PHONY: quick
quick: bytecode ## run lint, types, unit and surface tests; needs neither root nor Docker
	$(MAKE) $(STEP_FLAGS) --jobs 2 check unprivileged TIERS='tests/unit tests/surface'

# Real hosts come last and two at a time, because real timeouts expire on an overloaded machine.
.PHONY: test
test: bytecode ## run quick, the simulations and, as root, the main scenarios on real Docker hosts; FULL=1 for all seeds and scenarios
	@$(PYTHON) tests/lab/needs.py demo >/dev/null || true # `smoke` reports a failure
	$(MAKE) $(STEP_FLAGS) --jobs 2 check unprivileged TIERS='tests/unit tests/surface tests/sim'
	@$(MAKE) $(STEP_FLAGS) smoke

.PHONY: test-like-29 test-rest test-typical test-all
test-like-29: bytecode needs ## run the main scenarios on Docker 28.5 with containerd's image store and live-restore; root
	@$(MAKE) $(STEP_FLAGS) smoke ENGINE=like-29 FULL=1
test-rest: bytecode needs ## run the kernel and lab tests that test FULL=1 leaves out; root
	$(PYTEST) -n $(WORKERS) --dist loadgroup --reruns $(RETRIES) -m 'not night and not smoke' $(REST) $(ON_ENGINE)
test-typical: venv needs ## run the README and the tutorial on two emulated machines with WireGuard; root
	$(PYTEST) -m 'not night' tests/machines/test_typical_hosts.py
test-all: needs ## run test, test-like-29, test-typical and test-rest, as CI does; root
	$(MAKE) $(STEP_FLAGS) --jobs 1 test test-like-29 test-typical test-rest FULL=1

# Steps of `quick` and `test`. Each is one command, to which make passes on a SIGTERM.
.PHONY: runnable bytecode unprivileged smoke
runnable: $(RUNNABLE)
bytecode: venv
	$(RUN) -m compileall -q weave_cli
unprivileged:
	$(PYTEST) -q -n auto --maxprocesses 8 --dist worksteal -m 'not night' $(SHORT) $(TIERS)
smoke:
	@if reason=$$($(PYTHON) tests/lab/needs.py demo); then \
	    exec $(PYTEST) -q -n 2 --dist loadgroup -m smoke $(SHORT) tests/lab $(ON_ENGINE); fi; \
	    echo "Left out the real-host tests: $$reason"; [ -n "$$reason" ] && [ -z "$${CI:-}" ]

.PHONY: demo
demo: $(RUNNABLE) ## run the example from README.md on two Docker hosts; root
	@$(PYTHON) tests/lab/needs.py demo
	@$(RUN) -m tests.lab.demo $(ON_ENGINE)

.PHONY: deb
deb: $(RUNNABLE) ## build the Debian package in dist/; needs micromamba; REVISION=1, MAINTAINER='NAME <ADDRESS>'
	@PYTHONPATH=.ci $(RUN) -m debian_package dist --revision "$(REVISION)" --maintainer "$(MAINTAINER)"

.PHONY: packaging
packaging: venv deb ## test the Debian package, the Ansible play, pipx and migration from Weave Net; root
	@$(PYTHON) tests/lab/needs.py packaging
	$(RUN) -m pip install --quiet --disable-pip-version-check -e '.[packaging]'
	$(PYTEST) tests/packaging $(ON_ENGINE)

.PHONY: bench
bench: venv ## run the benchmarks; they print ratios to a baseline from the same run; root
	@$(PYTHON) tests/lab/needs.py all
	@for file in tests/bench/bench_*.py; do \
	    $(RUN) -m "tests.bench.$$(basename "$$file" .py)"; done

.PHONY: audit
audit: venv ## check the dependencies for known vulnerabilities; queries PyPI
	$(RUN) -m pip install --quiet --disable-pip-version-check pip-audit
	$(RUN) -m pip_audit --strict --progress-spinner off --disable-pip --no-deps $(AUDIT_FLAGS) \
	    -r <($(RUN) -m pip --disable-pip-version-check freeze --exclude-editable)

.PHONY: fuzz
fuzz: venv ## fuzz every parser for SECONDS=600; select with PARSERS='gob dns'
	$(RUN) -m pip install --quiet --disable-pip-version-check -e '.[fuzz]'
	$(RUN) -m tests.fuzz --seconds $(SECONDS) $(PARSERS)

.PHONY: completions
completions: venv ## regenerate the scripts in completions/
	for shell in bash zsh fish; do $(RUN) -m weave_cli completion $$shell >completions/weave.$$shell; done

.PHONY: wrapper
wrapper: ## build the proxy's entrypoint wrapper for both architectures; needs Debian 12's compilers (make needs)
	for machine in x86_64 aarch64; do \
	    $$machine-linux-gnu-gcc -Os -Wall -Wextra -Werror -ffreestanding -nostdlib -static -fno-pie -s \
	        -fno-stack-protector -fno-asynchronous-unwind-tables -fno-unwind-tables -fno-ident \
	        -Wl,--build-id=none,-z,noexecstack,-z,noseparate-code $(WRAPPER_FLAGS) \
	        -o $(WRAPPER_DIRECTORY)/wrapper.$$machine weave_cli/proxy/wrapper/wrapper.c; done

.PHONY: reference
reference: venv ## regenerate docs/reference/commands.md and docs/reference/output.md
	$(RUN) -m tests.surface.reference

.PHONY: clean
clean: ## remove .venv, build output and caches
	rm -rf $(VENV) build dist .mypy_cache .pytest_cache .ruff_cache .hypothesis
	find weave_cli tests .ci -name __pycache__ -type d -prune -exec rm -rf {} +
