# Build outputs go below RAFTERY_CACHE (default ~/.cache/raftery). Only `make dist` writes into the checkout.
SHELL := /bin/bash
.DEFAULT_GOAL := help
# Targets share the build and its outputs: in `make -j dist push`, push must wait.
.NOTPARALLEL:
.PHONY: help run demo demo-down check test test-all test-unit sim mutants soak bench promises faults verify advisories fix crds docs image dist push devcluster-up devcluster-down

help: ## list all commands
	@echo "Raftery: an etcd-compatible Raft cluster for Kubernetes that judges its own members."
	@echo
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-16s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)
	@echo
	@echo "Start with 'make run', which needs no root. 'make demo' runs a real Kubernetes cluster in"
	@echo "namespaces of its own, through sudo, after saying what it will change. Afterwards, use"
	@echo "'hack/devcluster/run CMD' to run kubectl, helm, etcdctl or a shell inside the cluster's network."
	@echo "Set RAFTERY_USE_KUBECONFIG=1 to use the cluster of KUBECONFIG instead."

run: ## build and start the playground: three members and the console; ARGS=--help lists its options
	@exec hack/run.sh $(ARGS)

demo: ## run a RaftCluster on a real Kubernetes and watch a failed member being replaced
	@hack/demo.sh

demo-down: devcluster-down ## remove the cluster that demo started

check: ## for each commit: formatting, lints, and the quick tests of what has changed; BASE=COMMIT compares with it
	@BASE="$(BASE)" hack/check.sh

test: ## before each push: test every part of the product, without root; 3 to 7 minutes on two cores once it is built
	@hack/test.sh

test-all: ## run all tests of CI, also those on Kubernetes, which use sudo; the same as DEPTH=full make test
	@DEPTH=$(if $(filter rest,$(DEPTH)),rest,full) hack/test.sh

test-unit: ## run only the unit tests and short simulations; DEPTH=full adds the long ones
	@hack/test.sh unit

sim: ## simulate clusters with faults, with new seeds for FOR=180 seconds; SEED=n repeats one run
	@SEED=$(SEED) EVENTS=$(EVENTS) FOR=$(FOR) hack/sim.sh

mutants: ## check that the simulator detects deliberate defects; DEFECT=VoteTwice tests one of them
	@hack/mutants.sh

soak: ## run the long tests, for hours; CASE=disks runs one case of tests/table.toml, BUDGET=120 the stalest within 120 minutes
	@CASE="$(CASE)" FOR=$(FOR) BUDGET=$(BUDGET) hack/soak.sh

bench: ## compare Raftery and etcd in one run, for about an hour after the build; writes all published figures
	@hack/bench.sh

promises: ## measure the promised times and sizes on a quiet machine; fails if one is missed
	@hack/promises.sh

faults: ## compare Raftery and etcd under the published faults, and print the results; CASE=leader-killed TIMES=10
	@hack/bench.sh measure --case $${CASE:-leader-killed,leader-frozen,slow-disk,loss,greedy-small,greedy-large-narrow} --rounds $(or $(TIMES),3)

verify: ## check formatting, lints, generated files, licences and the chart; changes nothing
	@hack/verify.sh

advisories: ## check the Rust dependencies for known vulnerabilities; needs access to github.com
	@hack/deny.sh advisories

fix: crds ## fix formatting and regenerate files that verify checks
	@. hack/lib.sh && provide go && cargo fmt --all && gofmt -w hack/tools hack/devcluster hack/cycles bench/load
	@. hack/lib.sh && provide python && config=$$(table nextest) && say "$$config" > .config/nextest.toml
	@. hack/lib.sh && hack/flags.py
	@web=$$(hack/tools/conda.sh web-linters) && for project in console hack/docs; do (cd $$project && "$$web/biome" check --write) || exit; done

crds: ## generate the CRDs in crds/ and in the chart from the Rust types
	@hack/crds.sh

docs: ## build the manual as a searchable site, and print where it is
	@hack/docs.sh

image: ## build both images as docker archives, without Docker or a registry
	@hack/preflight.sh build && hack/image.sh product

dist: ## build a release into DIST=dist, with images named after REGISTRY=registry.example/team; PROFDATA=FILE reuses a profile
	@hack/dist.sh

push: ## push the images of make dist to REGISTRY=registry.example/team
	@hack/push.sh

devcluster-up: ## start the development cluster; its Kubernetes runs on Raftery, or with STORE=etcd on etcd
	@hack/devcluster/up

devcluster-down: ## remove the development cluster and everything it created
	@hack/devcluster/down
