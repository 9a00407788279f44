#!/bin/bash
# Runs tests that take too long for `make test`, one after the other. CASE=NAME runs a single one.
# fuzz takes three hours, each of the others less than 90 minutes.
set -euo pipefail
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
cd "$ROOT"

# CASE TEST PATTERN DESCRIPTION: the long forms of tests. PATTERN must match the output of the test.
cases="
leaders    see_no_error_while_leaders           promised                64 clients write and read, leaders are killed and stopped
crashes    lost_while_members_are_killed        promised                a member restarts, then the leader is killed
starts     starts::                             promised                members are founded and restarted
founding   killed_while_founding                SEED                            nodes are killed during their first start
histories  anything_happens_to_anyone           operations:                     ten minutes of random faults, checked for linearizability
zones      linearizable_across_zones            operations:                     the same on links with delays of 1 to 14 ms
pauses     sleep_about_as_long                  operations:                     a hundred pauses, checked for linearizability
healthy    healthy_members                      verdicts,                       ten healthy minutes
mongodb    verify_agrees                        killed.*times|differences       MongoDB and leaders killed, connections cut
join       catches_up_while_clients_write       caught.up.in                    a member fetches 2 GB while clients write
reads      large_reads::                        promised                the largest reads and transactions beside small puts, and compared with etcd
disks      nothing_is_lost_on_full_disks        hash                            an hour on nearly full disks, members killed and replaced
steady     keys_that_come_and_go                figure:                 lasting keys beside 400,000 that come and go, and four times as many
lagging    watches_and_sessions_leave           promised                kube-apiserver and a Go session while one member's disk fills or hangs
slow-links slow_links::                         figure:                 greedy writers on narrow links, a distant and a lagging follower, connections that hang
leases     leases_survive                       promised                10,000 leases, 50 changes of leader
watcher    reads_nothing                        promised                a watcher that reads nothing for two minutes
watchers   idle_watchers                        promised                100,000 idle watchers, ten times
memory     members_with_a_memory_limit          figure:                 the worst requests on members limited to 512 MiB
answers    random_requests_are_answered         SEED                            random requests to Raftery and to etcd
users      requests_of_random_users             SEED|figure:            200,000 requests of random users to Raftery and to etcd
upgrade    upgraded_one_by_one                  figure:                 members are upgraded from the newest release under load, and back
upgrade-oldest c1f489c_are_upgraded             figure:                 the same from c1f489c
conversion members_of_e2a9e84                   figure:                 members of e2a9e84 are killed under load and converted, or mixed with new ones
snapshots  snapshots::round_trips::             figure:                 1,000 histories from etcd to Raftery and back, and 100 each with etcd 3.4 to 3.6
etcd-data  snapshots::directories::             figure:                 the data directories of etcd 3.4 to 3.7 are imported
etcd-users snapshots::users::                   figure:                 users and roles go from etcd 3.4 to 3.7 to Raftery, and back
snapshot-speed snapshots::speed::               figure:                 2,000 MB, or MEGABYTES, and a tenth go in and out, beside etcd
move       live_move::kubernetes::              figure:                 kube-apiserver and 1,000 MB, or MEGABYTES, move from a running etcd under 1,000 writes a second
move-faults live_move::interruptions::          test.result.*ok..[1-9]  moves between clusters of three are interrupted at each step
move-etcds live_move::contents::                figure:                 history, leases and users move from a running etcd 3.4 to 3.7
restores   backups::kills::                     figure:                 1,000 restores while backup processes, members and the S3 server are killed
large-deletes backups::following::              figure:                 a delete and an expiry of a million keys, and a delete of 100,000 in etcd, are backed up
move-setbacks live_move::setbacks::             test.result.*ok..[1-9]  a move goes on after a delete of 100,000 keys, and after outages of both clusters
backup-etcds backups::etcd::                    figure:                 backups of etcd 3.4 to 3.7 are restored into etcd and into Raftery
buckets    backups::stores::                    test.result.*ok..[1-9]  backups in a directory, MinIO, Azurite and SeaweedFS; an outage of 50 s
patroni    patroni_fails_over                   figure:                 Patroni and two PostgreSQL servers: our leader is killed ten times, then the primary
logins     logins::                             promised|figure:        5,000 logins at once, a flood of wrong passwords, 200 declared users
etcdctl    etcdctl_prints                       1.passed                        etcdctl, with its own test of performance
"
cargo_tests=(cargo test --locked --workspace --no-fail-fast)
processes=("${cargo_tests[@]}" --test processes)

# long_form NAME: runs one of the cases above.
long_form() {
  local name test pattern description
  read -r name test pattern description <<< "$(grep "^$1 " <<< "$cases")"
  RAFTERY_SOAK=1 step "$description" "${processes[@]}" -- --test-threads=1 --show-output --include-ignored "$test"
  grep -E "$pattern" "$STEP_LOG" | tail -n 12 || die "$name: the test didn't run"
}

# Simulates new seeds for an hour, or for FOR=seconds.
simulator() {
  FOR=${FOR:-3600} step "simulator, new seeds" hack/sim.sh
  tail -n 20 "$STEP_LOG"
}

# Simulates 1,000 hours of sound clusters, or HOURS, in which no member may be blamed.
sound-hours() {
  step "simulator, hours of sound clusters" "$(hack/build.sh sim)/sim" --hours "${HOURS:-1000}"
  tail -n 1 "$STEP_LOG"
}

# Sends random messages and snapshots as a peer and random requests as a client, each for an hour or for
# FOR=seconds.
fuzz() {
  local test
  for test in fuzz: store:forged; do
    RAFTERY_FUZZ_SECONDS=${FOR:-3600} step "random input: $test" "${cargo_tests[@]}" --test "${test%:*}" -- --show-output "${test#*:}"
    grep '^figure: ' "$STEP_LOG" || die "$test: the test didn't run"
  done
  RAFTERY_FUZZ_SECONDS=${FOR:-3600} step "random requests" "${cargo_tests[@]}" --lib -- --show-output no_request_harms
  grep '^figure: ' "$STEP_LOG" || die "the test with random requests didn't run"
}

# Gives the reader of etcd's files damaged ones, for an hour or for FOR=seconds.
fuzz-files() {
  RAFTERY_FUZZ_SECONDS=${FOR:-3600} step "damaged files of etcd" "${cargo_tests[@]}" --lib -- --show-output no_damaged_file_makes
  grep '^figure: ' "$STEP_LOG" || die "fuzz-files: the test didn't run"
}

# Feeds random documents to the decoder of the JSON gateway, for an hour or for FOR=seconds.
fuzz-json() {
  RAFTERY_FUZZ_SECONDS=${FOR:-3600} step "random JSON" "${cargo_tests[@]}" --lib -- --show-output no_json_document_harms
  grep '^figure: ' "$STEP_LOG" || die "fuzz-json: the test didn't run"
}

# Runs the operator's planner against a model of Kubernetes with random faults.
walks() {
  RAFTERY_WALK_STEPS=10000000 step "ten million steps of random walks" "${cargo_tests[@]}" --test walks -- --show-output
  grep '^figure: ' "$STEP_LOG" || die "walks: the test didn't run"
}

backup-walks() {
  RAFTERY_WALKS=100000 step "100,000 walks through a backup's life" "${cargo_tests[@]}" --test backup_walks -- --show-output
  grep '^figure: ' "$STEP_LOG" || die "backup-walks: the test didn't run"
}

# Simulates how blank nodes agree on founders, with twenty times as many seeds.
founders() {
  RAFTERY_SOAK=1 step "simulated first starts" "${cargo_tests[@]}" --bin raftery-node -- simulation_test
  grep -E 'ok\. [1-9][0-9]* passed' "$STEP_LOG" || die "founders: the tests didn't run"
}

# Measures the operator with 200 RaftClusters, and gives them all a bad image. The tests start their own control plane.
fleet() {
  PROFILE=release step "building the operator as for a release" hack/build.sh --static raftery-operator
  RAFTERY_MEASURED_OPERATOR=$RAFTERY_BIN_DIR/release/static/raftery-operator RAFTERY_SOAK=1 step "200 RaftClusters with stand-ins for their pods" \
    "${cargo_tests[@]}" --test kubernetes -- --include-ignored --test-threads=1 --nocapture fleet::
  grep -o 'figure: .*' "$STEP_LOG" || die "fleet: the tests didn't run"
}

# load_store STORE: puts the load of 5,000 pods and 500 nodes on a new Kubernetes with this store. Then kills a
# member of the store every 20 seconds, KILLS times.
load_store() {
  local devcluster=$RAFTERY_DEVCLUSTER
  step "starting a cluster with the store $1" env STORE="$1" "$devcluster/up"
  CARGO_NET_OFFLINE=true RAFTERY_SOAK=1 step "5,000 pods and 500 nodes on $1" \
    "$devcluster/run" "${cargo_tests[@]}" --test kubernetes -- --nocapture keeps_all_objects
  grep -o 'figure: .*' "$STEP_LOG" || die "the test didn't run"
  "$devcluster/down"
}

# Compares Raftery and etcd as the store of Kubernetes.
store() {
  local store
  for store in etcd-3 raftery raftery etcd-3; do KILLS=0 load_store "$store"; done
}

# Kills members of the store of Kubernetes for an hour, or for FOR=seconds.
store-kills() { KILLS=$((${FOR:-3600} / 20)) load_store raftery; }

# Moves a running Kubernetes from three members of etcd to Raftery.
store-move() {
  local devcluster=$RAFTERY_DEVCLUSTER
  step "building the tests" hack/nextest.sh --no-run --test kubernetes
  "$devcluster/down"
  step "starting a cluster with the store etcd-3" env STORE=etcd-3 "$devcluster/up"
  CARGO_NET_OFFLINE=true step "raftery-node starts with etcd's flags" \
    "$devcluster/run" "${cargo_tests[@]}" --test kubernetes -- --ignored --nocapture store::from_etcd::
  grep -o 'figure: .*' "$STEP_LOG" || die "the test didn't run"
  "$devcluster/down"
}

# all_kubernetes_tests STORE: runs all tests with a real Kubernetes that keeps its objects in this store.
all_kubernetes_tests() {
  local devcluster=$RAFTERY_DEVCLUSTER
  step "building images" hack/image.sh
  step "starting a cluster with the store $1" env STORE="$1" "$devcluster/up" "${TEST_IMAGES[@]}"
  step "building the tests" hack/nextest.sh --no-run --test kubernetes
  CARGO_NET_OFFLINE=true step "Kubernetes on $1" \
    "$devcluster/run" hack/nextest.sh --test kubernetes --profile kubernetes --ignore-default-filter
  "$devcluster/down"
}

# The newest Kubernetes, on Raftery.
kubernetes() { KUBERNETES=newest all_kubernetes_tests raftery; }

# If a test fails on Raftery but not here, the store is the cause.
kubernetes-etcd() { all_kubernetes_tests etcd; }

# some_kubernetes_tests FILTER [ARCHIVE...]: runs tests, ignored ones too, on a new cluster with the product's images
# and these archives.
some_kubernetes_tests() {
  local devcluster=$RAFTERY_DEVCLUSTER
  step "building images" hack/image.sh product
  step "building the tests" hack/nextest.sh --no-run --test kubernetes
  "$devcluster/down"
  step "starting a cluster" "$devcluster/up" "$IMAGES_DIR"/raftery-{node,operator}.tar "${@:2}"
  CARGO_NET_OFFLINE=true step "tests with Kubernetes" "$devcluster/run" \
    hack/nextest.sh --test kubernetes --profile kubernetes --run-ignored all --success-output final --filterset "$1"
  grep -E '^ +PASS ' "$STEP_LOG" | sort -u
  grep -o 'figure: .*' "$STEP_LOG" | sort -u || true
  "$devcluster/down"
}

# Clusters are founded and heal on other networks. The first test of each case shows that the network is as intended.
healing='test(frozen_and_emptied_members)'
ipv6() { IP_FAMILY=ipv6 some_kubernetes_tests "test(networks::members_serve) or $healing"; }
dual-stack() { IP_FAMILY=dual some_kubernetes_tests "test(networks::members_serve) or $healing"; }
dns-cache() { DNS_CACHE=30 some_kubernetes_tests "test(networks::dns_remembers) or $healing"; }

growing-volumes() { some_kubernetes_tests 'test(/^growth::/)'; }
drains() { some_kubernetes_tests 'test(/^drains::/)'; }

# The examples run with enforced NetworkPolicies, cert-manager and the Prometheus Operator.
neighbours() {
  command -v ipset > /dev/null || die "the case neighbours needs the program ipset; install the package of that name"
  step "installing MinIO" hack/tools/conda.sh minio
  step "building kube-router, cert-manager and the Prometheus Operator" hack/neighbours/build.sh
  some_kubernetes_tests 'test(/^neighbours::/)'
}

# tests_with_release COMMIT FILTER: runs tests that install the chart and the images of an earlier release.
tests_with_release() {
  local commit=$1 release
  step "building the release $commit" hack/released-operator.sh "$commit"
  release=$(tail -n 1 "$STEP_LOG")
  step "building MongoDB's image" hack/image.sh mongodb-any-kernel
  RAFTERY_RELEASE=$release some_kubernetes_tests "$2" "$release"/images/*.tar "$IMAGES_DIR/mongodb-any-kernel.tar"
}

# Upgrades the operator and the chart of c1f489c, or of RELEASE=COMMIT, while their examples run.
operator-upgrade() { tests_with_release "${RELEASE:-c1f489c}" 'test(/^released::/)'; }

# Upgrades the operator of 55d917de under a running backup, and then the members.
backup-upgrade() { tests_with_release 55d917de 'test(/^backup::upgrade::/)'; }

# Upgrades the chart of e2a9e84, and takes its running example over.
takeover() { tests_with_release e2a9e84 'test(/^takeover::/)'; }

# A namespace with 1,000 MB is deleted, and its manifest is applied again. Two namespaces share a URL, a cluster stops
# while its backup fails, and a new Kubernetes restores from the bucket of an earlier one.
disaster() {
  step "installing MinIO" hack/tools/conda.sh minio
  RAFTERY_SOAK=1 some_kubernetes_tests 'test(backup::the_same_manifest)'
  local -x RAFTERY_KEPT_BUCKET=$CHECKOUT_CACHE/kept-bucket
  rm -rf "$RAFTERY_KEPT_BUCKET"
  mkdir -p "$RAFTERY_KEPT_BUCKET"
  some_kubernetes_tests 'test(/^backup::.*(two_namespaces|a_failing_backup|leaves_only_its_bucket)/)'
  some_kubernetes_tests 'test(a_new_kubernetes_restores)'
  rm -rf "$RAFTERY_KEPT_BUCKET"
}

# Restores in place. One of the tests kills the operator, so each runs alone.
restore-in-place() {
  step "installing MinIO" hack/tools/conda.sh minio
  NEXTEST_TEST_THREADS=1 some_kubernetes_tests 'test(/^backup::in_place::/)'
}

mongodb-volume() {
  RAFTERY_SOAK=1 step "MongoDB's volume is fed three times its size" "${cargo_tests[@]}" --test mongodb -- --ignored --show-output volume::
  grep '^figure: ' "$STEP_LOG" || die "mongodb-volume: the test didn't run"
}

# Faults of a real cluster last until Prometheus fires their alerts.
alerts() {
  RAFTERY_SOAK=1 step "alerts fire from real faults" tests/monitoring/scrape.sh
  grep '^figure: ' "$STEP_LOG"
}

# The tests with processes run on the node of a real release.
optimized() {
  step "building the node as for a release" hack/optimized-node.sh
  install "$(hack/optimized-node.sh)" "$RAFTERY_BIN_DIR/"
  step "installing the Python client" hack/tools/python-client.sh
  step "installing MinIO" hack/tools/conda.sh minio
  step "tests with processes" hack/nextest.sh --test processes --profile processes
  step "building the usual node again" hack/build.sh
}

cargo-install() { step "cargo install --git" tests/release/cargo-install.sh; }
dockerfile() { step "the Dockerfile, and its images under the operator" tests/machines/dockerfile.sh; }
macos() { step "cargo check for macOS, and krew" tests/machines/macos.sh; }

others="simulator sound-hours fuzz fuzz-files fuzz-json walks backup-walks founders fleet kubernetes kubernetes-etcd store store-kills cargo-install"
others+=" mongodb-volume ipv6 dual-stack dns-cache operator-upgrade backup-upgrade takeover disaster store-move alerts optimized"
others+=" restore-in-place growing-volumes drains neighbours dockerfile macos"
others+=" guest arm64"
others+=" sudo-demo"
others+=" minimal-debian workflows"
names="$(awk 'NF { print $1 }' <<< "$cases") $others"
chosen=${CASE:-$names}
for name in $chosen; do
  grep -qxF -- "$name" <(printf '%s\n' $names) || die "unknown case $name; expected one of:" $names
done

start_log soak
# Use a separate development cluster, so that the one of `make demo` is neither used nor removed.
export RAFTERY_DEVCLUSTER_NAME=soak
trap 'stop_step; "$RAFTERY_DEVCLUSTER/down"' EXIT
own_target
prepare_host
step "building etcdctl and other Go programs" hack/tools/build.sh
step "installing MongoDB" hack/tools/mongodb.sh
step "building node and tools" hack/build.sh
step "building the tests" "${processes[@]}" --no-run
for name in $chosen; do
  case $name in
    simulator | sound-hours | fuzz* | walks | backup-walks | founders | fleet | kubernetes* | store* | cargo-install) "$name" ;;
    mongodb-volume | ipv6 | dual-stack | dns-cache | operator-upgrade | backup-upgrade | takeover | disaster | alerts | optimized) "$name" ;;
    minimal-debian | workflows) step "without root: $name" "tests/machines/$name.sh"; grep -E '^(figure|ok|skipped): ' "$STEP_LOG" ;;
    restore-in-place | growing-volumes | drains | neighbours | dockerfile | macos) "$name" ;;
    sudo-demo) step "make demo as a user with sudo" tests/machines/sudo-demo.sh ;;
    guest | arm64) step "on an emulated machine: $name" "tests/machines/$name.sh"; grep -E "^ok: |^skipped: |Summary" "$STEP_LOG" ;;
    snapshots | backup-etcds | etcd-data | etcd-users | move-etcds)
      step "providing etcd 3.4, 3.5 and 3.6" hack/tools/older-etcds.sh
      long_form "$name"
      ;;
    buckets)
      step "installing Azurite" hack/tools/azurite.sh
      step "installing SeaweedFS" hack/tools/conda.sh seaweedfs
      long_form "$name"
      ;;
    patroni)
      step "installing Patroni and PostgreSQL" hack/tools/patroni.sh
      RAFTERY_PATRONI=$(tail -n 1 "$STEP_LOG") long_form "$name"
      ;;
    # Otherwise the freed memory that the allocator keeps would hide the member's own.
    steady) MIMALLOC_PURGE_DELAY=0 long_form "$name" ;;
    *) long_form "$name" ;;
  esac
done
say "all passed after $(((SECONDS - STEPS_BEGAN) / 60)) min"
