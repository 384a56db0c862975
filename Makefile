# `make` lists the targets. A fresh Debian 12 with root, python3 and make has all that they start from.
SHELL := /bin/bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help

PYTHON ?= python3
VENV ?= .venv
ENGINE ?= 20.10
SECONDS ?= 600
WORKERS ?= 3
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
# Where a shell sets it, each `weave` of the tests would compile its modules again.
unexport PYTHONDONTWRITEBYTECODE

.PHONY: help
help: ## lists the targets
	@sed -nE 's/^([a-z-]+):.*## (.*)/\1\t\2/p' $(MAKEFILE_LIST) | expand -t 14

.PHONY: venv
venv: $(INSTALLED) ## makes .venv with weave and the tools of its developers

$(RUNNABLE): pyproject.toml
	@$(PYTHON) -c 'import ensurepip, venv' 2>/dev/null || { \
	    echo 'installing the module venv of python3'; \
	    apt-get -q update </dev/null; \
	    DEBIAN_FRONTEND=noninteractive apt-get -q -y --no-install-recommends install python3-venv </dev/null; }
	$(PYTHON) -m venv $(VENV)
	$(RUN) -m pip install --quiet --disable-pip-version-check -e .
	@touch $@

$(INSTALLED): $(RUNNABLE)
	$(RUN) -m pip install --quiet --disable-pip-version-check -e '.[dev]'
	@touch $@

.PHONY: needs
needs: ## installs what the tests need of the system
	@$(PYTHON) tests/lab/needs.py

.PHONY: check
check: venv ## formatting, lint, types
	$(RUN) -m ruff format --check weave_cli tests .ci
	$(RUN) -m ruff check weave_cli tests .ci
	$(RUN) -m mypy

.PHONY: unit surface sim
unit: venv ## tests of one package each
	$(PYTEST) tests/unit
surface: venv ## tests of the command tree, completions and dependencies
	$(PYTEST) tests/surface
sim: venv ## tests with many routers in one process
	$(PYTEST) tests/sim

.PHONY: night
night: venv needs ## 1000 simulated runs, the whole combination matrix, MINUTES=60 of random steps from SEED; root
	$(PYTEST) tests/sim/test_router_cores.py --sim-seeds 1000
	WEAVE_LAB_COMBINATIONS=all $(PYTEST) tests/lab/test_combinations.py
	WEAVE_LAB_STEPS=$(STEPS) WEAVE_LAB_MINUTES=$(MINUTES) WEAVE_LAB_SEED=$(SEED) \
	    $(PYTEST) -s tests/lab/test_random_steps.py --engine $(ENGINE)

.PHONY: pythons
pythons: venv needs ## unit and surface tests on Python 3.11 to 3.14; root; ROWS='3.12-newest 3.11-oldest' chooses
	$(RUN) -m tests.pythons $(ROWS)

.PHONY: kernel lab
kernel: venv needs ## tests with network namespaces; root
	$(PYTEST) tests/kernel
lab: venv needs ## tests with several Docker hosts; root; ENGINE=20.10, 26.1, 28.5, or a directory
	$(PYTEST) tests/lab --engine $(ENGINE)

.PHONY: machines
machines: venv needs ## tests on whole machines, each minutes: ROWS=5.10-none chooses; root
	$(PYTEST) -s tests/machines $(if $(ROWS),-k '$(ROWS)')

.PHONY: interop
interop: venv needs ## tests beside the Go router WEAVER=/path/to/weaver; root
	WEAVER=$(WEAVER) $(PYTEST) tests/interop

# One after the other: tests with real timeouts fail when the machine is overloaded.
.PHONY: test
test: needs check ## everything that must hold before a change goes in; root
	$(RUN) -m compileall -q weave_cli
	status=0; \
	$(PYTEST) -n auto tests/unit tests/surface tests/sim || status=$$?; \
	$(PYTEST) -n $(WORKERS) --maxschedchunk 1 tests/kernel tests/lab --engine $(ENGINE) || status=$$?; \
	exit $$status

.PHONY: demo
demo: $(RUNNABLE) ## two Docker hosts, the example of README.md, and its ping; root
	@$(PYTHON) tests/lab/needs.py demo
	@$(RUN) -m tests.lab.demo --engine $(ENGINE)

.PHONY: deb
deb: $(RUNNABLE) ## builds the Debian package in dist/; needs micromamba; REVISION=1, MAINTAINER='NAME <ADDRESS>'
	@PYTHONPATH=.ci $(RUN) -m debian_package dist --revision "$(REVISION)" --maintainer "$(MAINTAINER)"

.PHONY: packaging
packaging: venv deb ## tests of the Debian package, the Ansible play, pipx and the move from Weave Net; root
	@$(PYTHON) tests/lab/needs.py packaging
	$(RUN) -m pip install --quiet --disable-pip-version-check -e '.[packaging]'
	$(PYTEST) tests/packaging --engine $(ENGINE)

.PHONY: bench
bench: venv needs ## measurements, as ratios to a baseline of the same run; root
	@for file in tests/bench/bench_*.py; do \
	    $(RUN) -m "tests.bench.$$(basename "$$file" .py)"; done

.PHONY: audit
audit: venv ## tells of known security holes in the packages that weave uses; asks PyPI
	$(RUN) -m pip install --quiet --disable-pip-version-check pip-audit
	$(RUN) -m pip_audit --strict --progress-spinner off --disable-pip --no-deps $(AUDIT_FLAGS) \
	    -r <($(RUN) -m pip --disable-pip-version-check freeze --exclude-editable)

.PHONY: fuzz
fuzz: venv ## feeds malformed bytes to every parser for SECONDS=600 each; PARSERS='gob dns' chooses
	$(RUN) -m pip install --quiet --disable-pip-version-check -e '.[fuzz]'
	$(RUN) -m tests.fuzz --seconds $(SECONDS) $(PARSERS)

.PHONY: completions
completions: venv ## writes the scripts in completions/ anew
	$(RUN) -m weave_cli.cli.completion completions

.PHONY: wrapper
wrapper: ## builds the proxy's entrypoint wrapper for both processors; needs Debian 12's compilers (make needs)
	for machine in x86_64 aarch64; do \
	    $$machine-linux-gnu-gcc -Os -Wall -Wextra -Werror -ffreestanding -nostdlib -static -fno-pie -s \
	        -fno-stack-protector -fno-asynchronous-unwind-tables -fno-unwind-tables -fno-ident \
	        -Wl,--build-id=none,-z,noexecstack,-z,noseparate-code $(WRAPPER_FLAGS) \
	        -o $(WRAPPER_DIRECTORY)/wrapper.$$machine weave_cli/proxy/wrapper/wrapper.c; done

.PHONY: reference
reference: venv ## writes docs/commands.md and docs/output.md anew
	$(RUN) -m tests.surface.reference

.PHONY: clean
clean: ## removes .venv and what tools left behind
	rm -rf $(VENV) build dist .mypy_cache .pytest_cache .ruff_cache .hypothesis
	find weave_cli tests .ci -name __pycache__ -type d -prune -exec rm -rf {} +
