// Searches the built site with its own scripts, and fails if an answer is not among the first three results,
// or if a search for a topic does not begin with its guide or reference.
// Usage: node search.js SITE
const assert = require("node:assert");
const fs = require("node:fs");
const vm = require("node:vm");

// Most questions are titles of public issues about etcd. Their answers are model-labelled. The ranking was tuned on
// these questions, so they detect regressions, but do not measure how well it answers new ones.
const ANSWERS = {
  "etcd cluster is down without clear reason even restart will not help": "troubleshoot.html#the-cluster-is-down",
  "Failed to bring up Etcd Plane: [etcd] Etcd Cluster is not healthy": "troubleshoot.html#the-cluster-is-down",
  "Cannot setup 3 node etcd cluster": "troubleshoot.html#a-new-cluster-does-not",
  "etcd cluster continues to leader election": "troubleshoot.html#frequent-leader",
  "etcd server DB out of sync undetected": "troubleshoot.html#inconsistent-data",
  "Stale reads caused by process pausing": "troubleshoot.html#a-read-returns-stale",
  "all keys disappear when a new host is added": "troubleshoot.html#data-loss",
  "Why is etcd db continuous growing?": "troubleshoot.html#the-database-size",
  "not able to clear alarm in etcd 3.5.3 version by using etcdctl alarm disarm command":
    "troubleshoot.html#database-space-exceeded",
  "Failed to defragment etcd member[127.0.0.1:2379] (context deadline exceeded)":
    "troubleshoot.html#compaction-or-defrag",
  "Wal files are not purged automatically": "troubleshoot.html#the-disk-is-full",
  "Etcd don't start on node after upgrade": "troubleshoot.html#an-upgrade-fails",
  "[bitnami/etcd] Chart 6.2.2 restore not able to find cluster members": "troubleshoot.html#restoring-a-snapshot",
  'Backup timing out with "context deadline exceeded"': "troubleshoot.html#taking-a-backup",
  "getting connection refused error with etcd member add command": "troubleshoot.html#cannot-add-or-remove",
  "Etcd member stuck as learner during bootstrap": "troubleshoot.html#a-new-member-is-stuck",
  "[bitnami/etcd] Race condition when increasing replicas from 1 to 3": "troubleshoot.html#scaling",
  "etcd cannot join the cluster": "troubleshoot.html#a-member-cannot-join",
  "rke2 not starting after IP address Change": "troubleshoot.html#a-members-ip",
  "bug: no healthy etcd endpoint available": "troubleshoot.html#clients-cannot-connect",
  "Periodically db sync latency on one node (spikes once-per hours)": "troubleshoot.html#high-latency",
  "hitting etcd request size limit": "troubleshoot.html#a-request-or-response",
  "SSL Peer Handshake fails because missing IP SANs": "troubleshoot.html#tls-handshake",
  "etcd traffic broken because of invalid cerificates": "troubleshoot.html#tls-handshake",
  "Certificates expired, cluster down, any way to renew ?": "troubleshoot.html#a-certificate-has-expired",
  'watch stream return "permission denied" if token expired': "troubleshoot.html#invalid-auth-token",
  "client watch doesn't work after restarting etcd server": "troubleshoot.html#a-watch-is-cancelled",
  "Lease channel closed in Go client": "troubleshoot.html#leases-expire",
  "Problem with one etcd member": "troubleshoot.html#one-member-is-down",
  "etcd runs into a crashloop and couldn't recover": "troubleshoot.html#a-member-crashes",
  "etcd crashes at startup": "troubleshoot.html#a-member-crashes",
  "listen tcp 127.0.0.1:2380: bind: address already in use": "troubleshoot.html#a-member-cannot-start",
  "etcd data_dir permission denied": "troubleshoot.html#permission-denied-on",
  "etcd service start timeout": "troubleshoot.html#startup-hangs",
  "node won't come up after shutdown": "troubleshoot.html#a-member-fails-to-start",
  "Single node etcd cluster cannot recovery from restart": "troubleshoot.html#a-single-member",
  "etcd 3.5.2 uses a lot of RAM": "troubleshoot.html#high-memory-usage",
  "3.4.15 etcd fails to come up after it restarts due to OOM": "troubleshoot.html#high-memory-usage",
  "failed resolving host etcd-0.etcd:2380": "troubleshoot.html#dns-lookup",
  "etcd Pending status (volume mount timed out)": "troubleshoot.html#a-pod-stays-pending",
  'ETCD data gets corrupted with error "walpb: crc mismatch"': "troubleshoot.html#corrupted-wal",
  "etcdserver: mvcc: database space exceeded": "runbooks.html#rafterynospace",
  NOSPACE: "runbooks.html#rafterynospace",
  "point-in-time recovery": "backup.html#point-in-time-recovery",
  "migrate from etcd": "move-from-etcd.html#migrate-from-etcd",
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
  raftery_caught_up: /reference\/metrics/,
  RafteryNoLeader: /#rafterynoleader/,
  upg: /guides\/upgrade/,
  migrati: /guides\/move-from-etcd/,
};

const site = process.argv[2];
const html = fs.readFileSync(`${site}/index.html`, "utf8");
const scripts = html.match(/(?<=<script src=")(elasticlunr|rank)[^"]*/g) ?? [];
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
