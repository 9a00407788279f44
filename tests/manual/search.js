// Searches the built site with its own scripts, and fails if an answer is not among the first three results.
// Usage: node search.js SITE
const assert = require("node:assert");
const fs = require("node:fs");
const vm = require("node:vm");

const ANSWERS = {
  "etcd cannot join the cluster": "troubleshoot.html#a-member-cannot-join",
  "etcd crashes at startup": "troubleshoot.html#a-member-crashes",
  "etcdserver: mvcc: database space exceeded": "runbooks.html#rafterynospace",
  "point-in-time recovery": "backup.html#point-in-time-recovery",
  "migrate from etcd": "move-from-etcd.html#migrate-from-etcd",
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
for (const [question, answer] of Object.entries(ANSWERS)) {
  /** @type {{ref: string}[]} */
  const results = index.search(question, page.search.search_options);
  const urls = results.slice(0, 3).map(({ ref }) => page.search.doc_urls[ref]);
  assert(
    urls.some((url) => url.includes(answer)),
    `a search for "${question}" must find ${answer}, but finds ${urls.join(", ")}`,
  );
}
