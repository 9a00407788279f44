#!/bin/bash
# Process 1 of a machine: the control plane (cp) or a node (n1, n2, n3). `node start` runs it in new
# namespaces, and all its mounts and processes end with it. Environment: DC_ID STATE TOOLS IN_STATE
# IN_TOOLS HIERARCHIES CP_IP ADVERTISED_IP PODS SERVICES NODE_IP NODE_IPS
set -eu
name=$1
dir=$IN_STATE/$name
pki=$IN_STATE/pki

echo "$name" > /proc/sys/kernel/hostname
# Join the machine's cgroups first. They are used to freeze and kill all its processes.
for h in $HIERARCHIES; do echo 0 > "$h/$DC_ID/$name/sys/cgroup.procs"; done

# Mount a private /run (sockets, CNI's namespaces, locks), in which the state directory and the
# programs have fixed, short paths. Prepare it elsewhere and move it, because either directory may
# be in /run or /tmp.
run=$STATE/$name/run
mkdir -p "$run"
mount -t tmpfs -o mode=755 tmpfs "$run"
mkdir -p "$run/devcluster/state" "$run/devcluster/tools"
mount --bind "$STATE" "$run/devcluster/state"
mount --bind "$TOOLS" "$run/devcluster/tools"
mount --no-mtab --move "$run" /run
cd /run
export PATH=$IN_TOOLS:$PATH

# Kubernetes writes to fixed paths. Mount private directories there.
for d in /tmp /var/lib /var/log; do mount -t tmpfs -o mode=755 tmpfs $d; done
chmod 1777 /tmp
if [ "$(cat "$IN_STATE/store")" = none ]; then is_bare=true; else is_bare=false; fi
if $is_bare; then
  # The host may lack /etc/kubernetes, and must not get it. So /etc has a private layer in memory.
  mkdir -p /run/etc/{upper,work} "$dir"/{etc/kubernetes/manifests,var/lib}
  mount -t overlay overlay /etc -o lowerdir=/etc,upperdir=/run/etc/upper,workdir=/run/etc/work
  mkdir -p /etc/kubernetes
  mount --bind "$dir/etc/kubernetes" /etc/kubernetes
  mount --bind "$dir/var/lib" /var/lib
  cp --remove-destination "$IN_STATE"/{resolv,nsswitch}.conf /etc
  # A name with several addresses replaces a load balancer. A node's own API server comes last, because it accepts
  # connections while it still waits for its store.
  rm -f /etc/hosts
  {
    echo "127.0.0.1 localhost"
    for address in $NODE_IPS; do [ "$address" = "$NODE_IP" ] || echo "$address kubernetes.example"; done
    [ -z "$NODE_IP" ] || echo "$NODE_IP kubernetes.example"
  } > /etc/hosts
fi
for d in lib/containerd lib/kubelet lib/cni lib/volumes log/pods log/containers; do
  mkdir -p "$dir/var/$d" "/var/$d"
  mount --bind "$dir/var/$d" "/var/$d"
done

# Runs a program as long as the machine runs. Restarts it after a second whenever it exits,
# unless `node stop` has stopped it.
supervise() { # name command...
  local service=$1
  shift
  while :; do
    "$@" >> "$dir/log/$service.log" 2>&1 &
    echo $! > "$dir/$service.pid"
    wait $! || true
    if [ -e "$dir/$service.held" ]; then touch "$dir/$service.stopped"; else sleep 1; fi
    while [ -e "$dir/$service.held" ]; do sleep 0.1; done
  done &
}

# Runs a member of the store. The program is chosen at each start, because `node use-raftery` changes it.
store_member() {
  if [ "$(cat "$IN_STATE/store")" = raftery ]; then exec "$IN_STATE/raftery-node" "$@"; else exec etcd "$@"; fi
}

# Starts the members of the API server's store, as `up` describes them. Sets `servers` to their URLs.
store() {
  local ports="2379 12379 22379" members= flags= port
  # Three members of etcd are compared with Raftery, so they must sync their writes as Raftery does.
  if [ "$(cat "$IN_STATE/store")" = etcd ]; then ports=2379 flags=--unsafe-no-fsync; fi
  servers=
  for port in $ports; do
    members+=${members:+,}store-$port=https://127.0.0.1:$((port + 1))
    servers+=${servers:+,}https://127.0.0.1:$port
  done
  for port in $ports; do
    supervise "store-$port" store_member --name "store-$port" --data-dir "$dir/store-$port" \
      $flags --log-level warn --initial-cluster "$members" \
      --cert-file "$pki/store-server.crt" --key-file "$pki/store-server.key" \
      --client-cert-auth --trusted-ca-file "$pki/store-ca.crt" \
      --peer-cert-file "$pki/store-peer.crt" --peer-key-file "$pki/store-peer.key" \
      --peer-client-cert-auth --peer-trusted-ca-file "$pki/store-peer-ca.crt" \
      --listen-client-urls "https://127.0.0.1:$port" --advertise-client-urls "https://127.0.0.1:$port" \
      --listen-peer-urls "https://127.0.0.1:$((port + 1))" \
      --initial-advertise-peer-urls "https://127.0.0.1:$((port + 1))"
  done
}

control_plane() {
  local users=$IN_STATE/users component servers
  store
  # Evict pods from a lost node after ten seconds instead of five minutes, so that tests needn't
  # wait.
  supervise apiserver kube-apiserver --etcd-servers="$servers" --etcd-cafile="$pki/store-ca.crt" \
    --etcd-certfile="$pki/store-client.crt" --etcd-keyfile="$pki/store-client.key" \
    --bind-address=0.0.0.0 --advertise-address="$ADVERTISED_IP" --secure-port=6443 \
    --tls-cert-file="$pki/apiserver.crt" --tls-private-key-file="$pki/apiserver.key" \
    --service-cluster-ip-range="$SERVICES" --service-account-issuer=https://kubernetes.default.svc \
    --service-account-key-file="$pki/sa.pub" --service-account-signing-key-file="$pki/sa.key" \
    --token-auth-file="$pki/tokens.csv" --authorization-mode=Node,RBAC --allow-privileged=true \
    --kubelet-preferred-address-types=InternalIP \
    --default-not-ready-toleration-seconds=10 --default-unreachable-toleration-seconds=10
  # The other components exit immediately if their roles don't exist yet.
  until KUBECONFIG=$users/admin kubectl get --raw /readyz > /dev/null 2>&1; do sleep 0.1; done
  supervise controller-manager kube-controller-manager \
    --{kubeconfig,authentication-kubeconfig,authorization-kubeconfig}="$users/controller-manager" \
    --use-service-account-credentials --service-account-private-key-file="$pki/sa.key" \
    --root-ca-file="$pki/ca.crt" --leader-elect=false --flex-volume-plugin-dir=/var/lib/kubelet/volume-plugins \
    --cluster-cidr="$PODS" --kube-api-qps=100 --kube-api-burst=200 \
    --node-monitor-period=1s --node-monitor-grace-period="$(cat "$IN_STATE/lost-after")s" --node-eviction-rate=10
  supervise scheduler kube-scheduler --leader-elect=false --kube-api-qps=100 --kube-api-burst=200 \
    --{kubeconfig,authentication-kubeconfig,authorization-kubeconfig}="$users/scheduler"
  # Makes ClusterIPs available to the API server's webhooks and to everything else in this
  # namespace. kube-proxy waits for a Node with its own name, which cp doesn't have, so it uses the
  # first node's name.
  supervise kube-proxy kube-proxy --config="$dir/config/kube-proxy.yaml" --hostname-override=n1
  supervise coredns coredns -conf "$dir/config/Corefile"
  supervise provisioner "$IN_STATE/provisioner" "https://$CP_IP:6443" "$IN_STATE"
}

# Runs kubelet like the systemd unit that comes with kubeadm, as soon as kubeadm has configured it.
kubeadm_kubelet() {
  until [ -e /var/lib/kubelet/config.yaml ]; do sleep 1; done
  # shellcheck source=/dev/null
  . /var/lib/kubelet/kubeadm-flags.env
  # shellcheck disable=SC2086
  exec kubelet --config=/var/lib/kubelet/config.yaml --kubeconfig=/etc/kubernetes/kubelet.conf \
    --bootstrap-kubeconfig=/etc/kubernetes/bootstrap-kubelet.conf --cgroup-root="/$DC_ID/$name" $KUBELET_KUBEADM_ARGS
}

node() {
  supervise containerd containerd -c "$dir/config/containerd.toml"
  if $is_bare; then
    supervise kubelet kubeadm_kubelet
    return
  fi
  supervise kubelet kubelet --config="$dir/config/kubelet.yaml" \
    --kubeconfig="$IN_STATE/users/$name" --hostname-override="$name" --node-ip="$NODE_IP"
  supervise kube-proxy kube-proxy --config="$dir/config/kube-proxy.yaml" --hostname-override="$name"
}

if [ "$name" = cp ]; then
  if $is_bare; then sleep infinity; else control_plane; fi
else
  # kubelet requires these kernel settings, which apply to the whole host. Show it the expected
  # values without changing the host's.
  while read -r setting value; do
    echo "$value" > "/run/sysctl.${setting//\//.}"
    mount --bind "/run/sysctl.${setting//\//.}" "/proc/sys/$setting"
  done << 'SETTINGS'
vm/overcommit_memory 1
vm/panic_on_oom 0
kernel/panic 10
kernel/panic_on_oops 1
kernel/keys/root_maxkeys 1000000
kernel/keys/root_maxbytes 25000000
SETTINGS
  node
fi
wait
