# All build outputs go below RAFTERY_CACHE (default ~/.cache/raftery), none into the checkout.
SHELL := /bin/bash
.DEFAULT_GOAL := help
.PHONY: help demo demo-down test sim mutants soak bench faults verify advisories fix crds image devcluster-up devcluster-down

help: ## list all commands
	@echo "Raftery: an etcd-compatible Raft cluster for Kubernetes that judges its own members."
	@echo
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-16s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)
	@echo
	@echo "Start with 'make demo', as root on Linux. It runs a real Kubernetes cluster in namespaces of"
	@echo "its own, and reports missing requirements and how to install them. Afterwards, use"
	@echo "'hack/devcluster/run CMD' to run kubectl, helm, etcdctl or a shell inside the cluster's network."
	@echo "Set RAFTERY_USE_KUBECONFIG=1 to use the cluster of KUBECONFIG instead."

demo: ## run a RaftCluster on a real Kubernetes and watch a failed member being replaced
	@hack/demo.sh

demo-down: devcluster-down ## remove the cluster that demo started

test: ## run all tests, from unit tests to a real Kubernetes, and print their number
	@hack/test.sh

sim: ## simulate clusters with faults, with new seeds for FOR=180 seconds; SEED=n repeats one run
	@SEED=$(SEED) EVENTS=$(EVENTS) FOR=$(FOR) hack/sim.sh

mutants: ## check that the simulator detects deliberate defects; DEFECT=VoteTwice tests one of them
	@hack/mutants.sh

soak: ## run the long tests, for hours; CASE=disks runs one of them (see hack/soak.sh)
	@CASE="$(CASE)" FOR=$(FOR) hack/soak.sh

bench: ## compare the performance of Raftery and etcd, for an hour; writes docs/benchmarks.md
	@hack/bench.sh

faults: ## compare Raftery and etcd under faults, for hours; writes docs/faults.md; CASE=leader-killed TIMES=100
	@hack/bench.sh faults --write-docs docs $(if $(CASE),--case $(CASE)) $(if $(TIMES),--times $(TIMES))

verify: ## check formatting, lints, generated files, licences and the chart; changes nothing
	@hack/verify.sh

advisories: ## check the Rust dependencies for known vulnerabilities; needs access to github.com
	@hack/deny.sh advisories

fix: crds ## fix formatting and regenerate files that verify checks
	@. hack/lib.sh && cargo fmt --all && gofmt -w hack/tools hack/devcluster hack/cycles

crds: ## generate the CRD in crds/ and in the chart from the Rust types
	@hack/crds.sh

image: ## build both images as docker archives, without Docker or a registry
	@hack/preflight.sh && hack/build.sh && hack/image.sh product

devcluster-up: ## start the development cluster; its Kubernetes runs on Raftery, or with STORE=etcd on etcd
	@hack/devcluster/up

devcluster-down: ## remove the development cluster and everything it created
	@hack/devcluster/down
