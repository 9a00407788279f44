// Searches the built site with its own scripts, and fails if an answer is not among the first three results,
// or if a search for a topic does not begin with its guide or reference.
// Usage: node search.js SITE
const assert = require("node:assert");
const fs = require("node:fs");
const vm = require("node:vm");

// Most questions are titles of public issues about etcd. Their answers are model-labelled. The ranking and the pages
// were improved with these questions, so they detect regressions, but do not measure how well new ones are answered.
const ANSWERS = {
  // Exact error texts
  "Failed to defragment etcd member[127.0.0.1:2379] (context deadline exceeded)":
    "runbooks.html#clients-cannot-connect",
  'Backup timing out with "context deadline exceeded"': "runbooks.html#clients-cannot-connect",
  'watch stream return "permission denied" if token expired': "troubleshoot.html#authentication-and-permission-errors",
  "listen tcp 127.0.0.1:2380: bind: address already in use": "troubleshoot.html#a-member-cannot-be-added",
  "etcd data_dir permission denied": "runbooks.html#permission-denied-on-the-data-directory",
  "failed resolving host etcd-0.etcd:2380": "runbooks.html#network-partition",
  'ETCD data gets corrupted with error "walpb: crc mismatch"': "troubleshoot.html#messages-in-a-members-log",
  "etcdserver: mvcc: database space exceeded": "runbooks.html#rafterynospace",
  NOSPACE: "runbooks.html#rafterynospace",
  "database space exceeded": "quotas.html#when-a-prefix-is-full",
  // Other questions
  "etcd cluster continues to leader election": "runbooks.html#frequent-leader-elections",
  "Wal files are not purged automatically": "runbooks.html#rafteryvolumenearlyfull",
  "Etcd member stuck as learner during bootstrap": "runbooks.html#cannot-add-or-remove-a-member-or-a-learner-is-stuck",
  "etcd cannot join the cluster": "troubleshoot.html#a-member-cannot-be-added-removed-or-started",
  "rke2 not starting after IP address Change": "runbooks.html#a-members-ip-address-or-host-name-changes",
  "Periodically db sync latency on one node (spikes once-per hours)": "runbooks.html#high-request-latency",
  "SSL Peer Handshake fails because missing IP SANs": "troubleshoot.html#tls-errors",
  "Certificates expired, cluster down, any way to renew ?": "runbooks.html#rafterycertificateexpiring",
  "etcd Pending status (volume mount timed out)": "runbooks.html#a-pod-stays-pending-or-its-node-is-lost",
  "Is this project suitable for managing multiple \"app\" etcds? ": "many-clusters.html#run-many-clusters",
  "How to take backup/restore etcd cluster ": "guides/backup.html#continuous-backup",
  "Where to change the Default Client-Request, Heartbeat, Election timeouts? ": "healing.html#adaptive-timers",
  "How could I add some startup parameters in etcd cluster,like heartbeat ？ ": "raftcluster.html#options",
  "Pods and service not created ": "runbooks.html#the-operator-does-not",
  "Watchers limit ": "limits.html#number-of-keys-and-watchers",
  "How many keys can ETCD store at most ": "limits.html#number-of-keys-and-watchers",
  "Failed to bring up Etcd Plane: [etcd] Etcd Cluster is not healthy ": "runbooks.html#the-cluster-is-down",
  "etcd server DB out of sync undetected ": "runbooks.html#rafterydatacorrupt",
  "all keys disappear when a new host is added ": "runbooks.html#all-keys-or-recent-writes",
  "Why is etcd db continuous growing? ": "runbooks.html#the-database-keeps-growing",
  "not able to clear alarm in etcd 3.5.3 version by using etcdctl alarm disarm command ":
    "runbooks.html#rafterynospace",
  "Etcd don't start on node after upgrade ": "runbooks.html#a-member-crashes",
  "[bitnami/etcd] Chart 6.2.2 restore not able to find cluster members ": "snapshots.html#restore-a-snapshot",
  "getting connection refused error with etcd member add command ": "runbooks.html#clients-cannot-connect",
  "bug: no healthy etcd endpoint available ": "runbooks.html#the-cluster-is-down",
  "hitting etcd request size limit ": "limits.html#requests-and-data",
  "client watch doesn't work after restarting etcd server ": "runbooks.html#a-watch-is-cancelled",
  "Lease channel closed in Go client ": "runbooks.html#leases-expire",
  "etcd crashes at startup ": "runbooks.html#a-member-crashes",
  "etcd service start timeout ": "runbooks.html#a-new-cluster-does-not",
  "node won't come up after shutdown ": "runbooks.html#rafterymemberdown",
  "how to read values set by etcdctl with curl?": "json.html#put-get-and-watch",
  "How to show v3 debug-level logging": "monitor.html#log-level",
  "API to know the current leader of the cluster": "monitor.html#find-the-leader",
  "How to run etcd inside a docker image": "without-kubernetes.html#run-in-a-docker",
  "Is there anyway to increase the database size?": "change.html#increase-the-database-size",
  "etcd backup operator persistent volumes": "backup-in-kubernetes.html#back-up-to-a-persistent-volume",
  "support Multiple datacenter/region": "production-checklist.html#multiple-datacenters",
  "Replacing/New ETCD certificate": "certificates.html#replace-your-own",
  "How to force election?": "change.html#change-the-leader",
  "etcd go client fails when querying a cluster with a down node": "connect.html#client-failover",
  "Watcher becomes unresponsive but no events": "runbooks.html#a-watch-is-cancelled",
  "etcd restore from db backup of another cluster": "snapshots.html#restore-a-backup-of-another",
  "What memory limit should i set for etcd?": "install.html#choose-a-memory-limit",
  "Can anyone provide information on practical limits on distance between nodes?": "limits.html#network-latency",
  "Can we read keys with prefix by HTTP API?": "json.html#read-keys-by-prefix",
  "rejoin of fresh node causes Go panic": "without-kubernetes.html#replace-a-member",
  "point-in-time recovery": "backup.html#point-in-time-recovery",
  "migrate from etcd": "move-from-etcd.html#migrate-from-etcd",
  "accidentally deleted keys": "undo.html",
  "recover deleted key": "undo.html",
};

const FIRST = {
  upgrade: /guides\/upgrade/,
  snapshot: /guides\/snapshots|reference\/flags.html#raftery-snapshot/,
  backup: /guides\/backup/,
  tls: /guides\/certificates|reference\/.*#tls/,
  scale: /guides\/change/,
  helm: /charts\/raftery/,
  "how to upgrade a cluster": /guides\/upgrade/,
  "--max-txn-ops": /reference\/limits.html#transactions/,
  RafteryNoLeader: /#rafterynoleader/,
  etcd: /etcd/,
  upg: /guides\/upgrade/,
  migrati: /guides\/move-from-etcd/,
};

const site = process.argv[2];
const html = fs.readFileSync(`${site}/index.html`, "utf8");
const scripts = html.match(/(?<=<script src=")(elasticlunr|errors|links|rank)[^"]*/g) ?? [];
const page = vm.createContext({ search: {} });
page.window = page;
for (const name of [...scripts, ...fs.readdirSync(site).filter((file) => file.startsWith("searchindex"))]) {
  vm.runInContext(fs.readFileSync(`${site}/${name}`, "utf8"), page);
}

const index = page.elasticlunr.Index.load(page.search.index);
/** @type {(query: string) => string[]} */
const search = (query) => index.search(query, page.search.search_options).map(({ ref }) => page.search.doc_urls[ref]);

for (const [question, answer] of Object.entries(ANSWERS)) {
  const urls = search(question).slice(0, 3);
  assert(
    urls.some((url) => url.includes(answer)),
    `a search for "${question}" must find ${answer}, but finds ${urls.join(", ")}`,
  );
}
for (const [topic, expected] of Object.entries(FIRST)) {
  const [url = "nothing"] = search(topic);
  assert.match(url, expected, `a search for "${topic}" must begin with ${expected}, but begins with ${url}`);
}
for (const query of ["zzzzzz", "(*", "the"]) {
  assert.equal(search(query).length, 0, `a search for "${query}" must find nothing`);
}
