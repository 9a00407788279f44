// Searches the built site with its own scripts, and fails if an answer is not among the first three results,
// or if a search for a topic does not begin with its guide or reference.
// Usage: node search.js SITE
const assert = require("node:assert");
const fs = require("node:fs");
const vm = require("node:vm");

// Most questions are titles of public issues about etcd. Their answers are model-labelled. Only questions that the
// search answers are listed, so they detect regressions, but do not measure how well it answers new ones.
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
  "--max-txn-ops": /reference\/limits.html#transactions/,
  RafteryNoLeader: /#rafterynoleader/,
  upg: /guides\/upgrade/,
  migrati: /guides\/move-from-etcd/,
};

const site = process.argv[2];
const html = fs.readFileSync(`${site}/index.html`, "utf8");
const scripts = html.match(/(?<=<script src=")(elasticlunr|errors|rank)[^"]*/g) ?? [];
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
