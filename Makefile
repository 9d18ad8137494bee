# One target for each task of a developer or a new user; `make` alone lists them.
# The virtual environment is created once, and updated when pyproject.toml or constraints.txt changes.

PYTHON ?= $(shell for p in python3 python3.13 python3.12 python3.11; do \
  $$p -c 'import sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null && echo $$p && break; done)
VENV := .venv
BIN := $(VENV)/bin
INSTALLED := $(VENV)/.installed
DEVELOPED := $(VENV)/.developed
LINK := build/typing/quorate
# Folders, files or ids of tests; all if empty.
TESTS ?=
# Number of parallel tests. Most of them wait for processes rather than for the processor.
JOBS ?= 4
# REPEAT=late runs a test or a seed of chaos once more if it only missed a deadline.
REPEAT ?=
REPEATING := $(if $(REPEAT),--repeat-$(REPEAT))
SUITE = $(BIN)/python -m harness.suite $(REPEATING) --dist loadscope --no-loadscope-reorder --max-worker-restart 0
NOT_NIGHTLY := not thorough and not clients and not containers
BENCH ?=
# For chaos: the seed of the first run (random if empty), seconds of faults per run, number of runs, 1, 3 or 5 nodes,
# and further options, such as MORE="--upgrade-from 0.1.0".
SEED ?=
SECONDS ?= 45
RUNS ?= 3
NODES ?= 0
MORE ?=
# AUDIT=--allow-unchecked is for a package index without advisories.
AUDIT ?=
# Duration of fuzzing.
MINUTES ?= 10
CHAOS = GRPC_ENABLE_FORK_SUPPORT=0 $(BIN)/python -m harness.chaos $(if $(SEED),--seed $(SEED)) --nodes $(NODES) $(REPEATING) $(MORE)

# A node is five Python processes: without compiled modules each of them compiles the whole source anew.
unexport PYTHONDONTWRITEBYTECODE

# A virtual environment contains its own path, so it is created again after a move.
MADE_IN := $(shell cat $(INSTALLED) 2>/dev/null)
ifneq ($(MADE_IN),)
ifneq ($(MADE_IN),$(CURDIR))
$(info this checkout was moved from $(MADE_IN); its virtual environment is created again)
$(shell rm -rf $(VENV))
endif
endif

.PHONY: help run cluster down test test-all test-long retest clients upstream kubernetes chart-proof containers etcd constraints chaos chaos-long sim sim-nightly sim-backups crash-images bit-flips fuzz bench lint types imports audit docs references dist format proto proto-check vendor scripts-rewrite dev check clean

help: ## list the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-16s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

run: $(INSTALLED) ## start one node in the background and print its address
	@$(BIN)/python deploy/local.py run

cluster: $(INSTALLED) ## start three nodes on this machine: client ports 2379, 22379 and 32379
	@$(BIN)/python deploy/local.py cluster

down: $(INSTALLED) ## stop the nodes of run or cluster
	@$(BIN)/python deploy/local.py down

test: $(DEVELOPED) ## run the quick tests; TESTS=tests/cluster runs these instead, quick or slow
	$(SUITE) -n $(JOBS) -m "$(NOT_NIGHTLY)$(if $(TESTS),, and not slow)" $(TESTS)

test-all: etcd test ## run the quick tests, then the slow ones: real clusters, clients, the comparison with etcd
	$(if $(TESTS),,$(SUITE) -n $(JOBS) -m "$(NOT_NIGHTLY) and slow")

test-long: $(DEVELOPED) etcd ## run the long variants that test-all leaves out
	$(SUITE) -n $(JOBS) -m "thorough and not clients" $(TESTS)

retest: $(DEVELOPED) ## run the tests that failed last time, one at a time; fails if none is recorded
	$(SUITE) --last-failed --last-failed-no-failures none $(TESTS)

clients: $(DEVELOPED) etcd ## run the long tests with third-party clients, also under failures; Patroni needs root
	$(SUITE) -o faulthandler_timeout=0 -m clients $(TESTS)

upstream: $(DEVELOPED) etcd ## run etcd's suites common, e2e and robustness against Quorate; TESTS= is a pattern of names; needs Go
	$(BIN)/python -m harness.upstream $(if $(TESTS),'$(TESTS)') $(MORE)

kubernetes: $(DEVELOPED) etcd ## run a real control plane on three members: moves, kills, a restore, an upgrade; needs kubeadm and Kubernetes' servers on PATH
	$(BIN)/python -m harness.kubernetes $(MORE)

chart-proof: $(DEVELOPED) ## install, scale, damage and restore the Helm chart in the cluster of kubectl; IMAGE=name:tag must be there
	$(BIN)/python -m harness.chart --image '$(IMAGE)' $(MORE)

containers: $(DEVELOPED) ## build the image and test the compose files; needs a Docker engine
	$(SUITE) -o faulthandler_timeout=0 -m containers $(TESTS)

etcd: ## build the etcd that the tests compare with, once; needs Go
	@$(PYTHON) -m harness.programs.reference

chaos: $(DEVELOPED) ## run real clusters under many faults at once and check the clients' histories; SEED=, SECONDS=, RUNS=, NODES=
	$(CHAOS) --seconds $(SECONDS) --runs $(RUNS)

chaos-long: $(DEVELOPED) ## the same for two hours, two minutes per run; appends figures to build/chaos/figures.jsonl
	$(CHAOS) --seconds 120 --hours 2

sim: $(DEVELOPED) ## simulate whole clusters under faults: SEEDS=300; SEED=n replays and shrinks one, JOBS=n processes
	$(BIN)/python -m harness.simulation.whole $(if $(SEED),--seed $(SEED),--seeds $(or $(SEEDS),300) --jobs $(or $(JOBS),2))

sim-nightly: $(DEVELOPED) ## the same with 10,000 seeds; FIRST=n is the first one; continues after an interruption
	$(BIN)/python -m harness.simulation.whole --seeds 10000 --first $(or $(FIRST),0) --jobs $(or $(JOBS),2) --figures build/sim.jsonl

sim-backups: $(DEVELOPED) ## simulate the continuous backup under faults: HOURS=20 of simulated time; SEED=n is the first one
	$(BIN)/python -m tests.backup.simulation $(or $(HOURS),20) $(SEED)

crash-images: $(DEVELOPED) ## recover 60,000 disk images from power cuts and failing disks; SEED=n for others
	QUORATE_CRASH_IMAGES=50000 QUORATE_FAILING_PLACES=100000 $(if $(SEED),QUORATE_SEED=$(SEED)) $(BIN)/python -m pytest --timeout 0 -s tests/crashes/test_log.py tests/crashes/test_database.py tests/crashes/test_failing_database.py

bit-flips: $(DEVELOPED) ## flip 6,000 bits in the files of a member, one at a time, and damage members of a real cluster
	QUORATE_FLIPS=6000 $(if $(SEED),QUORATE_SEED=$(SEED)) $(BIN)/python -m pytest --timeout 0 -s tests/crashes/test_flips.py tests/cluster/disks/test_healing.py

fuzz: $(DEVELOPED) ## random and mutated bytes for all readers of foreign input; MINUTES=, TARGET=, SEED=
	$(BIN)/python -m harness.fuzzing --minutes $(MINUTES) $(if $(TARGET),--target $(TARGET)) $(if $(SEED),--seed $(SEED))

bench: $(DEVELOPED) ## measure against real etcd, side by side; BENCH=--quick for a short round
	$(BIN)/python -m bench $(BENCH)

check: lint types imports proto-check docs audit test ## lint, types, imports, generated code, the manual, audit and the quick tests

lint: $(DEVELOPED) ## check style and formatting without changes
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .

types: $(DEVELOPED) ## check static types
	$(BIN)/mypy

imports: $(DEVELOPED) ## check which part imports which
	PYTHONPATH=build/typing $(BIN)/lint-imports

audit: $(DEVELOPED) ## compare installed packages with published vulnerabilities; fails if it gets no advisories
	$(BIN)/python .ci/audit $(AUDIT)

docs: $(DEVELOPED) ## build the manual as a site in build/site, for a web server; fails on a broken link
	$(BIN)/mkdocs build

references: $(DEVELOPED) ## write the manual's references of flags, commands and metrics from the code
	$(BIN)/python -m harness.manual.references

dist: | $(VENV)/bin/python ## build the wheels of the server and of the client alone into dist
	rm -rf build/lib
	$(BIN)/python -m pip wheel --quiet --disable-pip-version-check --no-deps --wheel-dir dist . ./packaging/client

format: $(DEVELOPED) ## format the code and apply automatic fixes
	$(BIN)/ruff check --fix .
	$(BIN)/ruff format .

proto: $(DEVELOPED) ## generate code from the .proto files
	$(BIN)/python -m harness.generators.protobuf

proto-check: $(DEVELOPED) ## check that the generated code matches the .proto files
	$(BIN)/python -m harness.generators.protobuf --check

vendor: ## download the console's libraries and Kubernetes' field names at their pinned versions; needs npm and Go
	.ci/vendor
	.ci/kubernetes-fields

scripts-rewrite: $(DEVELOPED) ## update the expected output of the Raft transcripts; explain the difference
	REWRITE=1 $(BIN)/python -m pytest tests/consensus/raft

constraints: ## pin the newest allowed versions of all dependencies in constraints.txt; run .ci/run afterwards
	$(PYTHON) -m venv --clear build/newest
	build/newest/bin/python -m pip install --quiet --disable-pip-version-check --editable '.[dev]'
	{ echo '# The tested versions of all dependencies. `make constraints` writes this file.'; \
	  build/newest/bin/python -m pip freeze --exclude-editable --exclude setuptools; } > constraints.txt

dev: $(DEVELOPED) ## install all tools for development

clean: ## remove the environment and all build results; data directories stay
	@test -z "$(PYTHON)" || $(PYTHON) deploy/local.py idle
	rm -rf $(VENV) build dist .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache

$(VENV)/bin/python:
	@test -n "$(PYTHON)" || { echo "Python 3.11 or newer is needed"; exit 1; }
	@$(PYTHON) -m venv $(VENV) || { echo "on Debian: apt-get install python3-venv"; rm -rf $(VENV); exit 1; }

$(INSTALLED): pyproject.toml constraints.txt | $(VENV)/bin/python
	@echo "installing Quorate into $(VENV); this takes half a minute, the first time only"
	@$(BIN)/python -m pip install --quiet --disable-pip-version-check --constraint constraints.txt --editable .
	@echo "$(CURDIR)" > $@

$(DEVELOPED): pyproject.toml $(INSTALLED) | $(LINK)
	$(BIN)/python -m pip install --quiet --disable-pip-version-check --constraint constraints.txt --no-compile --editable '.[dev]'
	@touch $@

$(LINK):
	@mkdir -p $(@D) && ln -sfn ../../services $@
