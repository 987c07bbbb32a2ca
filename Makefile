# Every target sets up what it needs and reuses what is there. `make demo` and `make test` work on a fresh machine.
# PYTHON and TORCH_BUILD override what the installer chooses: docs/guide/install.md.
VENV := .venv
BIN := $(VENV)/bin
OUT := out
INSTALL_LOG := $(VENV)/install.log
QUIETLY := > $(INSTALL_LOG) || { cat $(INSTALL_LOG); exit 1; }
ENVIRONMENTS ?= $(OUT)/environments
WORKERS ?= 3  # tests side by side on two cores: many wait for real processes
PYTEST = $(BIN)/python -m pytest --numprocesses=$(WORKERS) --dist=loadfile --no-loadscope-reorder
export PYTHONDONTWRITEBYTECODE =  # hundreds of processes start, and would compile all modules each time

# the programs of a virtual environment name their Python by its whole path
MOVED := $(shell python=$$(sed -n '1s/^..\([^ ]*python[^ ]*\)$$/\1/p' $(BIN)/ringrift 2>/dev/null); [ -z "$$python" ] || [ -e "$$python" ] || echo yes)
ifeq ($(MOVED)$(filter clean,$(MAKECMDGOALS)),yes)
$(error this folder was renamed or moved; remove $(VENV) and run make again)
endif

.PHONY: demo test test-slow test-fast test-costs test-mutants check kernels tools javascript-tools system-packages soak-packages bench learn soak soak-short settings-soak experiment-soak backup-soak quiet-soak rate-soak sync-soak hosts containers ddp night night-sim rent-soak laptop-soak environments fmt clean

demo: $(VENV)/run.stamp  ## three nodes on this machine until each has a champion, in a terminal until Ctrl-C; continues where it was stopped
	$(BIN)/ringrift-p2p up --nodes 3 --profile demo --until-champion --stay --minutes 60 --data-dir $(OUT)/demo

test: $(VENV)/dev.stamp  ## static checks and the fast tier of tests
	$(MAKE) --no-print-directory --jobs=3 check kernels tools
	$(PYTEST) --tier=fast

test-slow: $(VENV)/dev.stamp kernels tools  ## all other tests: real clusters, training, the browser, stored data
	$(PYTEST) --tier=slow

test-fast: $(VENV)/dev.stamp kernels  ## lint, and the unit tests of the fast tier
	$(BIN)/ruff check .
	$(PYTEST) --tier=fast tests/unit

test-costs: CALIBRATION = tests/unit/cli tests/unit/config tests/unit/registry  # scale with the host as the whole suite does
test-costs: $(VENV)/dev.stamp kernels tools  ## measure the test files in FILES, or all, and update the table that decides the tiers
	mkdir -p $(OUT)
	rm -f $(OUT)/costs.jsonl
	$(PYTEST) --cost-log=$(OUT)/costs.jsonl -k 'not every_file_is_measured and not tier_fits_its_budget' $(if $(FILES),$(FILES) $(CALIBRATION))
	$(BIN)/python -m tests.tiers.cost_table $(OUT)/costs.jsonl

test-mutants: SOURCES = managers p2p ringrift ringrift_core
test-mutants: MUTANTS = 300
test-mutants: SEED = 0
test-mutants: $(VENV)/dev.stamp kernels tools  ## plant random bugs in SOURCES, and list those that the fast tests in FILES, or all, miss
	@sh tests/mutation/sandbox.sh true
	$(PYTEST) --tier=fast --cov --cov-context=test --cov-report= $(FILES)
	sh tests/mutation/sandbox.sh $(BIN)/python -m pytest -p tests.mutation.plugin -p no:cacheprovider --fresh-processes \
		--tier=fast $(SOURCES:%=--mutate=%) --mutants=$(MUTANTS) --mutant-seed=$(SEED) $(FILES)

check: $(VENV)/dev.stamp javascript-tools  ## formatting, lint, types, import layers
	$(BIN)/ruff format --check .
	$(BIN)/ruff check .
	$(BIN)/mypy
	$(BIN)/lint-imports
	$(BIN)/python -m tests.tidy.javascript

kernels: $(VENV)/run.stamp  ## compile the rules, unless that was done
	$(BIN)/ringrift warmup

tools: javascript-tools $(if $(filter true,$(CI)),system-packages)  ## programs that some tests need, into .venv
	@sh tests/get_promtool.sh $(BIN)
	@sh tests/get_axe.sh $(BIN)
	@sh tests/get_web_servers.sh $(VENV)/web
	@sh tests/get_container_tools.sh $(VENV)/containers
	@sh tests/get_sshd.sh $(VENV)/sshd

javascript-tools: $(BIN)/python
	@sh tests/get_typescript.sh $(BIN)

system-packages:  ## as root: installs Chromium, Slurm and network tools with apt-get, for the tests that need them
	@sh tests/get_network_tools.sh
	@sh tests/get_chromium.sh
	@sh tests/get_slurm.sh

soak-packages:  ## as root: installs what only some soaks need, with apt-get
	@sh tests/get_network_tools.sh
	@which bwrap tini wirefilter debootstrap >/dev/null || { apt-get -q update && apt-get install -q -y --no-install-recommends bubblewrap tini vde-switch vde-wirefilter debootstrap; } || echo "some soaks need bwrap, tini, wirefilter or debootstrap, which could not be installed"

bench: $(VENV)/run.stamp  ## engine, shards, search, selfplay, training and the node with their bounds, as JSON
	$(BIN)/python benchmarks/engine.py
	$(BIN)/python benchmarks/shards.py
	$(BIN)/ringrift bench search --json
	$(BIN)/ringrift bench selfplay --json
	$(BIN)/ringrift bench train --json
	$(BIN)/python benchmarks/consensus_log.py
	$(BIN)/python -m benchmarks.node_http
	$(BIN)/python -m benchmarks.serve
	$(BIN)/python -m benchmarks.onnx_export
	$(BIN)/python -m benchmarks.gossip

learn: $(VENV)/run.stamp  ## how strong hex8_2p gets within 120 core-minutes, three seeds; may be stopped and goes on
	$(BIN)/ringrift warmup
	for seed in 1 2 3; do $(BIN)/python -m benchmarks.learn $(OUT)/learn/hex8_2p-$$seed --seed $$seed || exit 1; done

soak-short: $(VENV)/dev.stamp kernels tools $(if $(filter true,$(CI)),soak-packages)  ## every soak program in its short mode, or those in SOAKS; some need root
	$(BIN)/python -m pytest -vv $(or $(SOAKS:%='tests/soak/short_runs.py::test_soak[%]'),tests/soak/short_runs.py)

soak: $(VENV)/dev.stamp  ## property tests with far more games, hostile bytes, a node and its clients, the loop killed 50 times, nodes of a cluster that learns 100 times, all voters 20 times, nodes that hang, vanish, are slow or full
	RINGRIFT_TEST_SCALE=25 $(BIN)/python -m pytest tests/property
	RINGRIFT_TEST_SCALE=50 $(BIN)/python -m pytest tests/property/test_lying_member.py
	$(BIN)/python -c 'from tests.property.fuzzing.hostile_bytes import soak; soak(1_000_000, seed=1)'
	$(BIN)/python -m tests.sim.gossip_runs --seeds 1000
	$(BIN)/python -m tests.sim.large_cluster 1000 16
	$(BIN)/python -m tests.sim.gossip_runs --seeds 20 --nodes 1000 --scenario killed
	$(BIN)/python -m tests.sim.rental_runs --seeds 1000
	rm -rf $(OUT)/rented
	$(BIN)/python -m tests.soak.rented_cluster $(OUT)/rented
	$(BIN)/python -m tests.soak.node_soak --minutes 20
	RINGRIFT_TEST_SCALE=2 $(BIN)/python -m pytest tests/e2e/serving/test_serve.py -k guide
	RINGRIFT_TEST_SCALE=2 $(BIN)/python -m pytest tests/conformance/test_documents.py
	RINGRIFT_TEST_SCALE=10 $(BIN)/python -m pytest tests/e2e/training/test_run_curves.py tests/deploy/test_services.py
	RINGRIFT_TEST_SCALE=10 $(BIN)/python -m pytest tests/virtual/test_services.py
	$(BIN)/ringrift warmup
	rm -rf $(OUT)/killed-loop
	$(BIN)/python -m tests.killer loop $(OUT)/killed-loop --kills 50
	rm -rf $(OUT)/killed-cluster
	$(BIN)/python -m tests.killer cluster $(OUT)/killed-cluster --kills 100
	rm -rf $(OUT)/peer-lists $(OUT)/stopped-raft
	$(BIN)/python -m tests.soak.peer_lists $(OUT)/peer-lists
	$(BIN)/python -m tests.soak.stopped_raft $(OUT)/stopped-raft --minutes 10
	$(BIN)/python -m tests.soak.manager_methods
	RINGRIFT_TEST_SCALE=42 $(BIN)/python -m pytest tests/e2e/node/test_tls_bodies.py
	rm -rf $(OUT)/slurm
	$(BIN)/python -m tests.soak.slurm_loop $(CURDIR)/$(OUT)/slurm
	rm -rf $(OUT)/dashboard
	$(BIN)/python -m tests.soak.dashboard_cluster $(OUT)/dashboard/cluster
	$(BIN)/python -m tests.soak.dashboard_games $(OUT)/dashboard/games
	$(BIN)/python -m tests.soak.first_minutes $(OUT)/dashboard/first
	sh tests/get_web_servers.sh $(VENV)/web
	$(BIN)/python -m tests.soak.proxied_dashboard $(OUT)/dashboard/proxied
	$(BIN)/python -m tests.soak.planted_problems $(OUT)/dashboard/causes
	rm -rf $(OUT)/killed-voters
	$(BIN)/python -m tests.killer voters $(OUT)/killed-voters --kills 20 --writes 1000

backup-soak: $(VENV)/dev.stamp kernels  ## 100 backups while shards are merged and deleted; each is verified and restored
	rm -rf $(OUT)/backups
	$(BIN)/python -m tests.soak.backups $(OUT)/backups

quiet-soak: $(VENV)/dev.stamp kernels  ## three healthy nodes with backups, a webhook and `serve` raise no alarm in 30 minutes with a full restart
	rm -rf $(OUT)/quiet
	$(BIN)/python -m tests.soak.quiet_cluster $(OUT)/quiet --minutes 30

rate-soak: $(VENV)/dev.stamp kernels  ## an owner and two guests at 20,000 samples a second each for 20 minutes, and a synthetic day of shards
	rm -rf $(OUT)/rate
	$(BIN)/python -m tests.soak.full_rate $(OUT)/rate/cluster --minutes 20
	$(BIN)/python -m tests.soak.measurements.shard_day $(OUT)/rate/day

sync-soak: $(VENV)/dev.stamp kernels  ## as root: each sync strategy delivers nets to eight hosts; the default against an earlier commit
	rm -rf $(OUT)/sync
	$(BIN)/python -m tests.soak.sync_strategies $(OUT)/sync

experiment-soak: $(VENV)/dev.stamp  ## two experiments on three learning nodes, with leader kills; one on guests, one in Chromium
	rm -rf $(OUT)/experiments
	$(BIN)/python -m tests.soak.experiments $(OUT)/experiments/own
	$(BIN)/python -m tests.soak.experiment_guests $(OUT)/experiments/guests
	RINGRIFT_TEST_SCALE=10 $(BIN)/pytest tests/browser/test_experiments.py

settings-soak: $(VENV)/dev.stamp  ## five nodes with different local settings, 20 leader kills; measures how fast a change spreads
	rm -rf $(OUT)/settings
	$(BIN)/python -m tests.soak.settings_elections $(OUT)/settings

hosts: $(VENV)/dev.stamp tools soak-packages  ## as root: nodes of all kinds on a small internet of their own; some hours
	$(BIN)/ringrift warmup
	rm -rf $(OUT)/hosts
	$(BIN)/python -m tests.soak.servers $(OUT)/hosts/servers
	$(BIN)/python -m tests.soak.mixes $(OUT)/hosts/mixes
	RINGRIFT_TEST_SCALE=10 $(BIN)/python -m pytest tests/e2e/cluster/test_node_behind_nat.py
	sh tests/get_sshd.sh $(VENV)/sshd
	$(BIN)/python -m tests.soak.rollout $(OUT)/hosts/rollout
	$(BIN)/python -m tests.soak.debian $(CURDIR)/$(OUT)/hosts/debian
	$(BIN)/python -m tests.soak.rented_from_node $(OUT)/hosts/rented
	$(BIN)/python -m tests.soak.slurm_shared_disk $(OUT)/hosts/slurm
	$(BIN)/python -m tests.soak.ddp_nodes $(OUT)/hosts/ddp slurm
	$(BIN)/python -m tests.soak.ddp_faults $(OUT)/hosts/ddp
	$(BIN)/python -m tests.killer cluster $(OUT)/hosts/killed --hosts --kills 100

containers: $(VENV)/dev.stamp kernels tools soak-packages  ## as root: the Compose and Kubernetes files in namespaces, with late names and new addresses
	rm -rf $(OUT)/containers
	$(BIN)/python -m tests.soak.containers $(OUT)/containers

ddp: $(VENV)/dev.stamp kernels  ## as root, on two idle cores: two nodes train through torch.distributed; speed, weights, either one lost
	@sh tests/get_network_tools.sh
	rm -rf $(OUT)/ddp
	$(BIN)/python -m tests.soak.ddp_nodes $(OUT)/ddp speed host

night: $(VENV)/dev.stamp kernels soak-packages  ## as root: an owner rents three real nodes over slow links, loses one, sleeps, and gets two champions
	rm -rf $(OUT)/night
	$(BIN)/python -m tests.soak.rented_night $(OUT)/night

rent-soak: $(VENV)/dev.stamp kernels  ## `rent --budget` with real nodes: two faults end it cheaply, and gains add machines; CASES='NAME ...' selects
	rm -rf $(OUT)/rent-soak
	$(BIN)/python -m tests.soak.rented_budget $(OUT)/rent-soak $(if $(CASES),--cases $(CASES))

laptop-soak: $(VENV)/dev.stamp kernels tools soak-packages  ## as root: `rent --budget` behind NAT, through SSH tunnels that are cut and come back
	rm -rf $(OUT)/laptop-soak
	$(BIN)/python -m tests.soak.rented_from_laptop $(OUT)/laptop-soak

night-sim: $(VENV)/dev.stamp  ## simulated nights on 10, 100 and 1,000 rented GPUs
	$(BIN)/python -m tests.sim.night --all
	$(BIN)/python -m tests.sim.budget_nights

environments: $(VENV)/run.stamp  ## the demo's main steps on conda-forge's oldest supported Python, with the lowest dependencies
	$(BIN)/python -m tests.soak.environments $(ENVIRONMENTS)

fmt: $(VENV)/dev.stamp  ## format and fix what can be fixed
	$(BIN)/ruff format .
	$(BIN)/ruff check --fix .

clean:  ## remove the virtual environment and build files; trained data and results in out/ stay
	rm -rf $(VENV) build *.egg-info

$(BIN)/python:
	@deploy/install_programs.sh $(VENV)

$(VENV)/run.stamp: pyproject.toml constraints.txt | $(BIN)/python
	@echo "installing RingRift into $(VENV), which takes a few minutes; the log is $(INSTALL_LOG)"
	@deploy/install_programs.sh $(VENV) --editable . $(QUIETLY)
	@touch $@

$(VENV)/dev.stamp: pyproject.toml constraints.txt | $(BIN)/python
	@echo "installing RingRift and the test tools into $(VENV), which takes a few minutes; the log is $(INSTALL_LOG)"
	@deploy/install_programs.sh $(VENV) --editable '.[dev]' $(QUIETLY)
	@touch $(VENV)/run.stamp $@
