#!/bin/bash
# kubeadm.sh [new] [migration]: follows docs/guides/kubeadm.md with the real kubeadm, on machines of a development cluster
# of its own. A client writes and reads through the API servers all the time. By default, both parts run:
#
#   new        init, two joins, an upgrade, the loss and return of a host, and the reset and rejoin of another
#   migration  a cluster with etcd: one host switches by mistake and returns, all migrate, and all roll back
#
# PROGRAMS names a directory with a static raftery-node and raftery. By default, hack/build.sh builds them.
# There is no registry, so kubeadm skips the preflight checks of init and join, and the addons CoreDNS and kube-proxy.
set -euo pipefail
export RAFTERY_DEVCLUSTER_NAME=kubeadm
unset RAFTERY_DEVCLUSTER_STATE
# shellcheck source=tests/release/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
# shellcheck source=hack/devcluster/env.sh
. "$ROOT/hack/devcluster/env.sh"

FILES=$ROOT/tests/release/kubeadm
IMAGE=$(release_image localhost kubeadm)
REPOSITORY=${IMAGE%/etcd:*} TAG=${IMAGE#*:}
# The same program under the tag of a later release.
NEXT_TAG=${TAG%"$VERSION"}$((${VERSION%%.*} + 1)).0.0
# The longest time without a successful write and read while a majority runs. The client's timeouts on a busy machine
# account for most of it.
PAUSE_SECONDS_MAX=30
has_machines=false

clean_up() {
  $has_machines || return 0
  if [ "$1" != 0 ]; then
    # shellcheck disable=SC2016
    as_root bash -c 'tail --verbose --lines=12 "$0"/n?/log/kubelet.log "$0"/n?/var/log/pods/*_etcd-*/etcd/*.log' "$STATE" | cut -c1-400 >&2
  fi
  rm -f "$WORK/record"
  "$RAFTERY_DEVCLUSTER/down"
}

announce() { printf '[%4ds] %s\n' "$SECONDS" "$*"; }

# patiently WHAT COMMAND...: like `eventually`, but waits for six minutes and polls less often.
patiently() {
  local deadline=$((SECONDS + 360))
  until "${@:2}" > "$WORK/attempt" 2>&1; do
    ((SECONDS < deadline)) || die "waited in vain until $1. The last attempt said: $(cat "$WORK/attempt")"
    sleep 5
  done
}

# guide NAME: prints a code block of the guide, with the registry, the version and the hosts of this test.
guide() {
  awk -v mark="<!-- test: block $1 -->" '$0 == mark { getline; inside = 1; next } /^```/ { inside = 0 } inside' "$ROOT/docs/guides/kubeadm.md" |
    sed -E "s#registry\.example/team#localhost#; s#-raftery\.[0-9.]+#-raftery.$VERSION#; s#host([1-3])=https://10\.0\.0\.[1-3]#n\1=https://$NODE_NET.1\1#g" |
    grep . || die "the guide has no block $1"
}

# on HOST SCRIPT: runs shell commands on a host, with the variables of the guide.
on() { "$RAFTERY_DEVCLUSTER/node" exec "$1" timeout 900 bash -euo pipefail -c "$(guide variables)"$'\n'"$2"; }

# follow BLOCK HOST...: runs a block of the guide on one host after the other.
follow() {
  local host script
  script=$(guide "$1")
  for host in "${@:2}"; do on "$host" "$script" >> "$WORK/commands.log" 2>&1 || die "the guide's block $1 fails on $host"; done
}

# edit_configuration SED-SCRIPT: edits the ConfigMap with the command of the guide.
edit_configuration() {
  on n1 'cat > edit.sed' <<< "$1"
  on n1 "KUBE_EDITOR='sed -i -f /tmp/edit.sed' $(guide edit)" | grep -q ' edited$' || die "the ConfigMap has not changed"
}

build_images() {
  local programs name architecture program loader
  programs=${PROGRAMS:-$("$ROOT/hack/build.sh" --static raftery-node raftery)}
  architecture=$(architecture)
  "$ROOT/hack/tools/build.sh" > /dev/null
  KUBERNETES_VERSION=$(kube-apiserver --version | cut -d ' ' -f 2)
  ETCD_TAG=$(etcd --version | sed -n 's/^etcd Version: //p')-0
  mkdir -p "$WORK"/files/out/{data,licenses} "$WORK/images"
  for name in raftery-node raftery; do strip -o "$WORK/files/out/$name" "$programs/$name"; done
  cp "$ROOT/LICENSE" "$WORK/files/out"
  touch "$WORK/files/out/ca-certificates.crt"
  "$ROOT/hack/scratch-image.sh" kubeadm "$WORK/files" "$IMAGE" "$architecture" "$WORK/images/raftery.tar" "VERSION=$VERSION"
  for name in kube-{apiserver,controller-manager,scheduler}":$KUBERNETES_VERSION" "etcd:$ETCD_TAG"; do
    program=$RAFTERY_TOOLS/${name%:*}
    rm -r "$WORK/files"
    install -D "$program" "$WORK/files/root/usr/local/bin/${name%:*}"
    # The programs of conda-forge use no library, but need the dynamic loader.
    loader=$(readelf --program-headers "$program" 2> /dev/null | sed -n 's/.*interpreter: \(.*\)]/\1/p')
    [ -z "$loader" ] || install -D "$loader" "$WORK/files/root$loader"
    DOCKERFILE=$FILES/Dockerfile "$ROOT/hack/scratch-image.sh" program "$WORK/files" "localhost/kubernetes/$name" "$architecture" \
      "$WORK/images/${name%:*}.tar"
  done
  rm -r "$WORK/files"
}

# An API server has a connection to its store for each resource, and another for /readyz. After an outage of the store,
# each reconnects with its own backoff.
api_is_ready() {
  local get
  get="kubectl --server=https://$(node_ip "$1"):6443 --request-timeout=20s get"
  on "$1" "$get --raw=/readyz; $get --raw=/api/v1/namespaces/default/configmaps > /dev/null"
}

# runs_image HOST IMAGE: succeeds if the member's pod is ready, and runs this image.
runs_image() {
  local found
  found=$(on "$1" "kubectl --namespace=kube-system --request-timeout=20s get pod etcd-$1 \
    --output=jsonpath='{.spec.containers[0].image} {.status.containerStatuses[0].ready}'")
  say "$found"
  [ "$found" = "$2 true" ]
}

# has_members HOST MEMBER...: succeeds if the host's member lists exactly these voters.
has_members() {
  local host
  diff <(for host in "${@:2}"; do say "started, $host, https://$(node_ip "$host"):2380, https://$(node_ip "$host"):2379, false"; done) \
    <(on "$1" 'etcdctl --command-timeout=20s member list' | cut -d ' ' -f 2- | sort)
}

# leader HOST: prints the leader, as this host's member knows it.
leader() {
  local id
  id=$(on "$1" 'etcdctl --command-timeout=20s endpoint status --write-out=fields' | sed -n 's/^"Leader" : //p')
  on "$1" 'etcdctl --command-timeout=20s member list' | awk -F ', ' -v id="$(printf %x "$id")" '$1 == id { print $3 }' | grep .
}

# server_is raftery|etcd HOST...: tells the two apart by their metrics.
server_is() {
  local host metrics found
  for host in "${@:2}"; do
    metrics=$(on "$host" "exec 3<> /dev/tcp/127.0.0.1/2381; printf 'GET /metrics HTTP/1.0\r\n\r\n' >&3; cat <&3")
    case $metrics in
      *$'\nraftery_cluster_version '*) found=raftery ;;
      *$'\ngo_goroutines '*) found=etcd ;;
      *) found="an unknown server" ;;
    esac
    [ "$found" = "$1" ] || die "$host runs $found instead of $1"
  done
}

addresses() { for host in "$@"; do node_ip "$host"; done; }

start_client() {
  local servers
  # shellcheck disable=SC2086
  mapfile -t servers < <(addresses $NODES)
  on n1 'cat /etc/kubernetes/admin.conf' > "$WORK/kubeconfig"
  : > "$WORK/record"
  "$RAFTERY_DEVCLUSTER/run" python3 "$FILES/client.py" write "$WORK"/{kubeconfig,record} "${servers[@]}" > "$WORK/client.log" 2>&1 &
  PROCESSES=($!)
  await_writes
  checked=$(wc -l < "$WORK/record")
}

has_written() { (($(wc -l < "$WORK/record") >= $1)) || ! kill -0 "${PROCESSES[0]}"; }

await_writes() {
  patiently "the client writes" has_written $(($(wc -l < "$WORK/record") + 4))
  kill -0 "${PROCESSES[0]}" 2> /dev/null || die "the client has failed: $(tail -n 1 "$WORK/client.log")"
}

# check STEP MEMBERS [RUNNING]: checks the member list and all acknowledged writes on each running host, by default on
# all members. Fails if the client has paused for too long since the previous check, unless DOWNTIME is set.
check() {
  local members running host servers writes pause
  read -ra members <<< "$2"
  read -ra running <<< "${3:-$2}"
  for host in "${running[@]}"; do
    patiently "$host lists the members $2" has_members "$host" "${members[@]}"
    patiently "the API server of $host is ready" api_is_ready "$host"
  done
  await_writes
  cp "$WORK/record" "$WORK/written"
  mapfile -t servers < <(addresses "${running[@]}")
  "$RAFTERY_DEVCLUSTER/run" python3 "$FILES/client.py" verify "$WORK"/{kubeconfig,written} "${servers[@]}"
  read -r writes pause < <(tail -n "+$checked" "$WORK/written" |
    awk 'NR > 1 && $1 - last > pause { pause = $1 - last } { last = $1 } END { printf "%d %.1f\n", NR - 1, pause }')
  checked=$((checked + writes))
  say "figure: $1: members $2; $writes writes, none lost; longest pause $pause s"
  [ -n "${DOWNTIME:-}" ] || ((${pause%.*} < PAUSE_SECONDS_MAX)) || die "$1: the API was unavailable for $pause s"
}

# join HOST THROUGH
join() {
  local command
  command=$(on "$2" "kubeadm token create --print-join-command --certificate-key=$CERTIFICATE_KEY")
  on "$1" "$command --skip-phases=preflight" >> "$WORK/commands.log" 2>&1 || die "$1 cannot join"
}

# create_cluster raftery|etcd: starts the machines, and installs Kubernetes on all three.
create_cluster() {
  local host image=$IMAGE joined=n1 settings
  announce "kubeadm $KUBERNETES_VERSION creates a cluster with $1"
  [ ! -e "$STATE" ] || die "another run has machines; remove them with: RAFTERY_DEVCLUSTER_NAME=kubeadm hack/devcluster/down"
  has_machines=true
  "$RAFTERY_DEVCLUSTER/up-bare" "$WORK"/images/*.tar
  CERTIFICATE_KEY=$(on n1 'kubeadm certs certificate-key')
  settings=$(guide configuration)
  if [ "$1" = etcd ]; then
    image=localhost/kubernetes/etcd:$ETCD_TAG
    settings=$(sed "/imageRepository:/d; s/imageTag: .*/imageTag: $ETCD_TAG/" <<< "$settings")
  fi
  sed "s/@KUBERNETES@/$KUBERNETES_VERSION/; s/@CERTIFICATE_KEY@/$CERTIFICATE_KEY/" - "$FILES/settings.yaml" <<< "$settings" |
    on n1 'cat > kubeadm.yaml'
  follow init n1
  start_client
  check "init with $1" n1
  for host in n2 n3; do
    patiently "the pod of ${joined##* } is ready" runs_image "${joined##* }" "$image"
    join $host n1
    joined+=" $host"
    check "join of $host" "$joined"
  done
  patiently "the pod of n3 is ready" runs_image n3 "$image"
  server_is "$1" n1 n2 n3
}

remove_cluster() {
  rm "$WORK/record"
  wait "${PROCESSES[0]}" || die "the client has failed: $(tail -n 1 "$WORK/client.log")"
  PROCESSES=()
  "$RAFTERY_DEVCLUSTER/down"
  has_machines=false
}

upgrade() {
  local host restarts
  restarts=$(on n1 "kubectl --namespace=kube-system get pods --selector=component=etcd --output=jsonpath='{..restartCount}'")
  [ "$restarts" = "0 0 0" ] || die "kubelet has restarted members during init and join: $restarts"
  announce "upgrading to $NEXT_TAG"
  edit_configuration "s/imageTag: $TAG/imageTag: $NEXT_TAG/"
  for host in $NODES; do
    "$RAFTERY_DEVCLUSTER/node" tag "$host" "$REPOSITORY/etcd:"{"$TAG","$NEXT_TAG"} > /dev/null
    follow upgrade "$host"
    patiently "$host runs the new tag" runs_image "$host" "$REPOSITORY/etcd:$NEXT_TAG"
  done
  check "upgrade of each host" "$NODES"

  announce "rolling n1 back to $TAG"
  edit_configuration "s/imageTag: $NEXT_TAG/imageTag: $TAG/"
  follow upgrade n1
  on n1 "grep -q 'image: .*:$NEXT_TAG' /etc/kubernetes/manifests/etcd.yaml" || die "kubeadm installs an older tag, which the guide denies"
  on n1 "cd /etc/kubernetes; sed 's/:$NEXT_TAG/:$TAG/' manifests/etcd.yaml > etcd.yaml; mv etcd.yaml manifests"
  patiently "n1 runs the old tag" runs_image n1 "$IMAGE"
  check "rollback of n1" "$NODES"
}

# without HOST: prints the other hosts.
without() { xargs <<< "${NODES/$1/}"; }

lose_and_reset_hosts() {
  local lost reset others
  lost=$(leader n1)
  announce "losing $lost, which leads"
  # Without its link, the host cannot even refuse connections.
  "$RAFTERY_DEVCLUSTER/node" down "$lost"
  "$RAFTERY_DEVCLUSTER/node" kill "$lost"
  check "loss of the leader $lost" "$NODES" "$(without "$lost")"
  "$RAFTERY_DEVCLUSTER/node" up "$lost"
  "$RAFTERY_DEVCLUSTER/node" start "$lost"
  check "return of $lost" "$NODES"

  # The member that kubeadm removes is the leader, unless the leadership has returned to the lost host.
  reset=$(leader n1)
  if [ "$reset" = "$lost" ]; then reset=$(without "$lost" | cut -d ' ' -f 1); fi
  others=$(without "$reset")
  announce "resetting $reset while $(leader n1) leads"
  on "$reset" 'kubeadm reset --force' >> "$WORK/commands.log" 2>&1 || die "kubeadm cannot reset $reset"
  [ -z "$(on "$reset" 'ls -A /var/lib/etcd')" ] || die "the reset has left files in the data directory of $reset"
  check "reset of $reset" "$others"
  on "$lost" "kubectl delete node $reset" > /dev/null
  join "$reset" "$lost"
  check "second join of $reset" "$NODES"
}

data_directory() { on "$1" 'cd /var/lib/etcd; find . -printf "%p %y %m %T@\n" | sort; find . -type f -exec sha256sum {} + | sort'; }

switch_one_host() {
  local before
  announce "switching only n3 to Raftery"
  follow stop-member n3
  before=$(data_directory n3)
  on n3 "cd /etc/kubernetes; sed 's|image: .*|image: $IMAGE|' etcd.yaml > manifests/etcd.yaml"
  patiently "Raftery refuses etcd's data" on n3 "grep -e '--import-in-place is off' /var/log/pods/*_etcd-*/etcd/*.log"
  check "only n3 has Raftery's image" "$NODES" "n1 n2"
  diff <(say "$before") <(data_directory n3) || die "Raftery has changed etcd's data directory"
  on n3 'cd /etc/kubernetes; mv etcd.yaml manifests'
  check "n3 has etcd's image again" "$NODES"
  server_is etcd n3
}

# Prints the hashes and revisions at the end of the commands' log, and fails unless all three members agree.
last_hash() {
  local hashes
  hashes=$(tail -n 3 "$WORK/commands.log" | cut -d ' ' -f 2- | uniq -c)
  [[ $hashes =~ ^\ +3\ ([0-9]+,\ [0-9]+)$ ]] || die "the members have different hashes: $hashes"
  say "${BASH_REMATCH[1]}"
}

# switch_all_hosts raftery|etcd: runs steps 1 to 6 of the migration, or the rollback.
switch_all_hosts() {
  local before after host
  announce "switching all hosts to $1"
  follow stop-api n1 n2 n3
  follow snapshot n1
  before=$(last_hash)
  follow stop-member n1 n2 n3
  if [ "$1" = raftery ]; then
    follow import n1 n2 n3
  else
    for host in n2 n3; do on n1 'cat /var/lib/snapshot.db' | on $host 'cat > /var/lib/snapshot.db'; done
    follow restore n1 n2 n3
  fi
  follow hash n1
  after=$(last_hash)
  [ "$after" = "$before" ] || die "the hash and the revision have changed from $before to $after"
  follow start-api n1 n2 n3
  server_is "$1" n1 n2 n3
  DOWNTIME=expected check "switch of all hosts to $1, with equal hashes" "$NODES"
}

migrate() {
  switch_all_hosts raftery
  edit_configuration "s|^\( *\)imageTag: .*|\1imageRepository: $REPOSITORY\n\1imageTag: $TAG|"
  # kubeadm writes a manifest without --import-in-place, in which the member is alone in --initial-cluster.
  follow upgrade n2
  on n2 '! grep import-in-place /etc/kubernetes/manifests/etcd.yaml' || die "kubeadm has not replaced the manifest of n2"
  check "kubeadm upgrade of n2 after the migration" "$NODES"
  server_is raftery n2
}

roll_back() {
  switch_all_hosts etcd
  edit_configuration "\|imageRepository: $REPOSITORY|d; s/imageTag: .*/imageTag: $ETCD_TAG/"
}

[ $# -gt 0 ] || set -- new migration
for part in "$@"; do [[ $part = new || $part = migration ]] || die "usage: kubeadm.sh [new] [migration]"; done
prepare_host cluster
provide python
build_images
for part in "$@"; do
  if [ "$part" = new ]; then
    create_cluster raftery
    upgrade
    lose_and_reset_hosts
  else
    create_cluster etcd
    switch_one_host
    migrate
    roll_back
  fi
  remove_cluster
done
say "figure: $SECONDS s in all"
