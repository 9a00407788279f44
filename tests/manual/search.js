// Searches the built site with its own scripts, and fails if an answer is not among the first three results,
// or if a search for a topic does not begin with its guide or reference.
// Usage: node search.js SITE
const assert = require("node:assert");
const fs = require("node:fs");
const vm = require("node:vm");

const ANSWERS = {
  "etcd runs into a crashloop and couldn't recover": "troubleshoot.html#a-member-crashes",
  "etcd cannot join the cluster": "troubleshoot.html#a-member-cannot-join",
  "etcd crashes at startup": "troubleshoot.html#a-member-crashes",
  "etcdserver: mvcc: database space exceeded": "runbooks.html#rafterynospace",
  "listen tcp 127.0.0.1:2380: bind: address already in use": "troubleshoot.html#a-member-cannot-start",
  "node won't come up after shutdown": "troubleshoot.html#a-member-fails-to-start",
  "etcd 3.5.2 uses a lot of RAM": "troubleshoot.html#high-memory-usage",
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
