# Run `make` for a list of targets. They need Python 3.11 or newer; with apt and root, they install the rest.
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help

PYTHON ?= python3
VENV ?= .venv
ENGINE ?=
FULL ?=
SECONDS ?= 600
WORKERS ?= 5
MINUTES ?= 60
SEED ?= $(shell date +%j)
PARSERS ?=
ROWS ?=
OLD ?=
NEW ?= HEAD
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
ON_INSTALLED := --engine $(or $(ENGINE),installed)
IN_PARALLEL := -n $(WORKERS) --dist loadgroup
SHORT := $(if $(FULL),,--short)
# The tests of one file may share machines.
ON_MACHINES := -v --durations=0 -n 2 --dist loadfile $(SHORT) tests/machines
QUARTER := $(if $(FULL),,--quarter $(SEED))
STEP_FLAGS := --no-print-directory --keep-going
# With this variable set, every `weave` command in the tests would recompile its modules.
unexport PYTHONDONTWRITEBYTECODE

.PHONY: help
help: ## list the targets
	@sed -nE 's/^([a-z-]+):.*## (.*)/\1\t\2/p' $(MAKEFILE_LIST) | expand -t 14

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
check: $(INSTALLED) ## check formatting, lint and types
	$(RUN) -m ruff format --check weave_cli tests .ci
	$(RUN) -m ruff check weave_cli tests .ci
	$(RUN) -m mypy

.PHONY: quick
quick: bytecode ## run lint, types, unit and surface tests; needs neither root nor Docker
	$(MAKE) $(STEP_FLAGS) --jobs 2 check unprivileged TIERS='tests/unit tests/surface'

# Real hosts come last and two at a time, because real timeouts expire on an overloaded machine.
.PHONY: test
test: bytecode ## run quick, the simulations and, as root, the main scenarios on the installed Docker; FULL=1 for all seeds and scenarios
	@$(PYTHON) tests/lab/needs.py demo >/dev/null || true # `smoke` reports a failure
	$(MAKE) $(STEP_FLAGS) --jobs 2 check unprivileged TIERS='tests/unit tests/surface tests/sim'
	@$(MAKE) $(STEP_FLAGS) smoke

.PHONY: lab
lab: bytecode needs ## run the kernel tests and the tests on typical Docker hosts; root; ENGINE=20.10, 26.1, installed, or a directory
	$(PYTEST) $(IN_PARALLEL) -m 'not night' tests/lab tests/kernel $(ON_ENGINE)

# The emulated machines often wait for each other, and their clocks tolerate load, so `test` runs next to them.
# The labs would leave them too little CPU time.
.PHONY: test-all
test-all: bytecode needs ## run test with FULL=1, two emulated machines with WireGuard, and lab, as CI does; root
	$(MAKE) $(STEP_FLAGS) --jobs 2 --output-sync emulated-pair test FULL=1
	$(MAKE) $(STEP_FLAGS) lab

# The random steps mostly wait, so the other tests on real hosts run next to them.
# The simulations come last: next to them, the hosts would be overloaded and waste time on polling.
.PHONY: night
night: bytecode needs ## run the long tests: more engines and seeds, the full matrix, MINUTES=60 of random steps; root; FULL=1 for all seeds
	$(MAKE) $(STEP_FLAGS) night-hosts night-simulations

.PHONY: mutants
mutants: bytecode ## count the faults in the daemons' wiring that the fast tests catch, out of 100; SEED=1 selects the sample
	$(RUN) -m tests.mutants --seed $(SEED)

.PHONY: compare
compare: $(INSTALLED) needs ## show how the commits OLD and NEW=HEAD differ in what they leave on hosts; root; select with ROWS='help 1 5'
	$(RUN) -m tests.lab.compare $(OLD) $(NEW) --workers $(WORKERS) $(if $(ROWS),--rows $(ROWS))

# Steps of the targets above. Each is one command, to which make passes on a SIGTERM.
.PHONY: runnable bytecode unprivileged smoke emulated-pair night-hosts random-steps night-tests night-simulations
runnable: $(RUNNABLE)
bytecode: $(INSTALLED)
	$(RUN) -m compileall -q weave_cli
unprivileged:
	$(PYTEST) -q -n auto --maxprocesses 8 --dist worksteal -m 'not night' $(SHORT) $(TIERS)
smoke:
	@if reason=$$($(PYTHON) tests/lab/needs.py demo); then \
	    exec $(PYTEST) -q -n 2 --dist loadgroup -m smoke $(SHORT) tests/lab $(ON_INSTALLED); fi; \
	    echo "Left out the real-host tests: $$reason"; [ -n "$$reason" ] && [ -z "$${CI:-}" ]
emulated-pair:
	$(PYTEST) -m 'not night' tests/machines/test_typical_hosts.py
night-hosts:
	$(MAKE) $(STEP_FLAGS) --jobs 2 random-steps night-tests
random-steps:
	$(PYTEST) -s -m 'not night' tests/lab/addresses/test_random_steps.py --no-fork \
	    --minutes $(MINUTES) --seed $(SEED) $(ON_ENGINE)
night-tests:
	$(PYTEST) $(IN_PARALLEL) -m night tests/lab tests/kernel $(ON_ENGINE)
night-simulations:
	$(PYTEST) -q -n auto --dist worksteal -m night $(QUARTER) tests/sim tests/unit
	$(PYTEST) -q -n auto --dist worksteal -m 'not night' $(QUARTER) --sim-seeds 1000 \
	    tests/sim/test_{router_cores,whole_router}.py

.PHONY: pythons
pythons: $(INSTALLED) ## run unit and surface tests on Python 3.11 to 3.15; root; select with ROWS='3.12-newest 3.11-oldest'
	@$(PYTHON) tests/lab/needs.py all
	$(RUN) -m tests.pythons $(ROWS)

.PHONY: machines
machines: bytecode ## run each test on virtual machines once; root; FULL=1 for all rows, or select with ROWS=5.10-none
	@$(PYTHON) tests/lab/needs.py all
ifeq ($(ROWS),)
	$(MAKE) $(STEP_FLAGS) user-mode-machines emulated-machines
else
	$(PYTEST) -s tests/machines -k '$(ROWS)'
endif

# A user-mode machine needs a core of its own, so it must not run next to a pair of emulated ones.
.PHONY: user-mode-machines emulated-machines
user-mode-machines:
	$(PYTEST) $(ON_MACHINES) -k legacy
emulated-machines:
	$(PYTEST) $(ON_MACHINES) -k 'not legacy'

.PHONY: interop
interop: $(INSTALLED) needs ## test against the Go router WEAVER=/path/to/weaver; root
	WEAVER=$(WEAVER) $(PYTEST) tests/interop

.PHONY: demo
demo: $(RUNNABLE) ## run the example from README.md on two Docker hosts; root
	@$(PYTHON) tests/lab/needs.py demo
	@$(RUN) -m tests.lab.demo $(ON_ENGINE)

.PHONY: deb
deb: $(RUNNABLE) ## build the Debian package in dist/; needs micromamba; REVISION=1, MAINTAINER='NAME <ADDRESS>'
	@PYTHONPATH=.ci $(RUN) -m debian_package dist --revision "$(REVISION)" --maintainer "$(MAINTAINER)"

.PHONY: packaging
packaging: $(INSTALLED) deb ## test the Debian package, the Ansible play, pipx and migration from Weave Net; root
	@$(PYTHON) tests/lab/needs.py packaging
	$(RUN) -m pip install --quiet --disable-pip-version-check -e '.[packaging]'
	$(PYTEST) tests/packaging $(ON_INSTALLED)

.PHONY: bench
bench: $(INSTALLED) ## run the standard benchmarks; they print ratios to a baseline from the same run; root
	@$(PYTHON) tests/lab/needs.py all
	$(RUN) -m tests.bench

.PHONY: audit
audit: $(INSTALLED) ## check the dependencies for known vulnerabilities; queries PyPI
	$(RUN) -m pip install --quiet --disable-pip-version-check pip-audit
	$(RUN) -m pip_audit --strict --progress-spinner off --disable-pip --no-deps $(AUDIT_FLAGS) \
	    -r <($(RUN) -m pip --disable-pip-version-check freeze --exclude-editable)

.PHONY: fuzz
fuzz: $(INSTALLED) ## fuzz every parser for SECONDS=600; select with PARSERS='gob dns'
	$(RUN) -m pip install --quiet --disable-pip-version-check -e '.[fuzz]'
	$(RUN) -m tests.fuzz --seconds $(SECONDS) $(PARSERS)

.PHONY: completions
completions: $(INSTALLED) ## regenerate the scripts in completions/
	for shell in bash zsh fish; do $(RUN) -m weave_cli completion $$shell >completions/weave.$$shell; done

.PHONY: wrapper
wrapper: ## build the proxy's entrypoint wrapper for both architectures; needs Debian 12's compilers (make needs)
	for machine in x86_64 aarch64; do \
	    $$machine-linux-gnu-gcc -Os -Wall -Wextra -Werror -ffreestanding -nostdlib -static -fno-pie -s \
	        -fno-stack-protector -fno-asynchronous-unwind-tables -fno-unwind-tables -fno-ident \
	        -Wl,--build-id=none,-z,noexecstack,-z,noseparate-code $(WRAPPER_FLAGS) \
	        -o $(WRAPPER_DIRECTORY)/wrapper.$$machine weave_cli/proxy/wrapper/wrapper.c; done

.PHONY: reference
reference: $(INSTALLED) ## regenerate docs/reference/commands.md and docs/reference/output.md
	$(RUN) -m tests.surface.reference

.PHONY: clean
clean: ## remove .venv, build output and caches
	rm -rf $(VENV) build dist .mypy_cache .pytest_cache .ruff_cache .hypothesis
	find weave_cli tests .ci -name __pycache__ -type d -prune -exec rm -rf {} +
