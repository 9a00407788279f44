// Replaces the ranking of the site's search with BM25, so that a pasted error or the title of an incident finds its
// answer. mdBook's own ranking prefers long sections, knows no synonyms, and splits words only at spaces and hyphens.
(() => {
  /** @typedef {{title: string, breadcrumbs: string, body: string}} Section */
  /** @typedef {{ref: string, doc: Section, url: string, counts: Map<string, number>}} Entry */
  /** @typedef {{stemmer(word: string): string, stopWordFilter(word: string): unknown, Index: Function}} Library */
  /** @type {{search: {doc_urls: string[]}, elasticlunr: Library}} */
  const site = /** @type {any} */ (window);
  const { stemmer, stopWordFilter, Index } = site.elasticlunr;

  // The parameters k1 and b of BM25, and the number of terms in a section of ordinary length.
  const SATURATION = 4;
  const LENGTH_PENALTY = 0.5;
  const TYPICAL_LENGTH = 200;
  const WEIGHT = { heading: 9, synonym: 0.7, pair: 0.4, noise: 0.25, incident: 1.8, runbook: 1.4, reference: 1.5 };

  /** Stems that say little about a question, because most questions have them, or they are numbers or IDs. */
  const NOISE =
    /^(etcd\w*|raft(eri)?|cluster|server|error|issu|problem|bug|help|rpc|desc|work|expect|reason|under|test|state|control|plane|kubernet|v?\d+|[\da-f]{12,})$/;
  const NEGATION = /\b(can ?not|unable|(could|do|does|did|will) not|\w+n['’]t|(ca|wo|do|does|did)nt)\b/gi;
  const FAULT =
    /\b(no(t|space)?|cannot|unable|too|stuck|lost|down|full|slow|high)\b|fail|error|crash|\boom|unhealth|n['’]t/i;
  const NAME = /(?<=--)[a-z-]+|\b[a-z]+(_[a-z]+)+/g;
  const SYNONYMS = [
    "member node peer pod instance machine master replica follower",
    "crash crashloop panic fatal die died dead killed segfault exit terminate",
    "hang stuck forever block freeze frozen unresponsive stall timeout",
    "cannot fail failure broken break",
    "down unavailable outage unhealthy stop",
    "overload load pressure stress",
    "defrag defragment fragmentation compact",
    "quorum majority half",
    "start startup boot",
    "bootstrap setup form",
    "restart reboot shutdown",
    "slow latency performance delay spike",
    "disk io iowait ssd fsync fdatasync",
    "database db",
    "directory dir",
    "full enospc space",
    "increase grow growth large big huge",
    "memory ram oom oomkilled",
    "corrupt damaged",
    "inconsistent different diverge mismatch consistent",
    "lost lose loss missing disappear gone",
    "lag behind",
    "upgrade update",
    "downgrade rollback",
    "frequent constantly repeatedly intermittent flapping unstable",
    "leader leadership",
    "connect disconnect reconnect dial unreachable",
    "tls ssl x509",
    "certificate cert",
    "authentication auth login",
    "health healthy unhealthy readiness liveness",
    "watch watcher",
    "lease ttl keepalive",
    "expire revoke",
    "recover recovery unrecoverable",
    "join rejoin",
  ].map((group) => group.split(" ").map(stemmer));

  /**
   * Returns the stems of a text. A name such as RafteryNoLeader yields itself and its parts.
   * @param {string} text
   */
  const stems = (text) =>
    (
      text
        .replace(NEGATION, "cannot")
        .replace(/\btime[ds]? out\b/gi, "timeout")
        .match(/[a-z\d]+/gi) ?? []
    )
      .flatMap((word) => [...new Set([word, ...word.split(/(?<=[a-z])(?=[A-Z])/)])])
      .map((word) => word.toLowerCase())
      .filter((word) => word === "no" || word === "cannot" || stopWordFilter(word))
      .map(stemmer);

  /**
   * Returns the stems of a text, each pair of adjacent stems, and the whole names of flags and metrics.
   * @param {string} text
   */
  function terms(text) {
    const words = stems(text);
    const names = text.match(NAME) ?? [];
    return [...words, ...words.slice(1).map((word, i) => `${words[i]} ${word}`), ...names.map((name) => `=${name}`)];
  }

  /** @type {(section: [string, Section]) => Entry} */
  function toEntry([ref, doc]) {
    const counts = new Map();
    /** @type {(found: string[], weight: number) => void} */
    const add = (found, weight) => {
      for (const term of found) counts.set(term, (counts.get(term) ?? 0) + weight);
    };
    const body = terms(doc.body);
    add(body, 1 / (1 - LENGTH_PENALTY + (LENGTH_PENALTY * body.length) / TYPICAL_LENGTH));
    add(terms(doc.title), WEIGHT.heading);
    add(terms(doc.breadcrumbs.split("»")[0] ?? ""), 1);
    return { ref, doc, url: site.search.doc_urls[Number(ref)] ?? "", counts };
  }

  /** @type {Entry[]} */
  let entries = [];
  /** @type {Set<string>} */
  let vocabulary = new Set();

  /**
   * Returns the terms that may stand for a term of the query: its synonyms, or else its completions.
   * @type {(term: string, isIncomplete: boolean) => string[]}
   */
  function alternatives(term, isIncomplete) {
    const synonyms = SYNONYMS.filter((group) => group.includes(term)).flat();
    if (synonyms.length > 0 || !isIncomplete) return synonyms;
    // A word that is almost complete can be longer than its stem, as "certifica" is longer than "certif".
    const stem = vocabulary.has(term) ? term : term.slice(0, Math.max(6, term.length - 3));
    return [...vocabulary].filter((word) => word.startsWith(stem));
  }

  /**
   * A fault or a sentence asks for troubleshooting, a flag or a metric for the reference, and one word for a guide.
   * @type {(url: string, query: string, length: number) => number}
   */
  function pageWeight(url, query, length) {
    if (!query.includes(" ") && query.match(NAME)) return url.includes("/reference/") ? WEIGHT.reference : 1;
    if (!/\/(troubleshoot|runbooks|recover)\.html/.test(url)) return 1;
    const weight = url.includes("/troubleshoot.html") ? WEIGHT.incident : WEIGHT.runbook;
    if (FAULT.test(query) || (length > 2 && !/^how\b/i.test(query))) return weight;
    return length > 1 ? 1 : 1 / weight;
  }

  /** @this {{documentStore: {docs: Record<string, Section>}}} @param {string} query */
  Index.prototype.search = function (query) {
    if (entries.length === 0) {
      const sections = Object.entries(this.documentStore.docs);
      entries = sections.filter(([, doc]) => doc.body).map(toEntry);
      vocabulary = new Set(entries.flatMap(({ counts }) => [...counts.keys()].filter((term) => !term.includes(" "))));
    }
    const words = stems(query);
    /** @param {string} term */
    const mayBeAbbreviated = (term) => term === words.at(-1) || (term.length >= 8 && words.includes(term));
    const results = entries.map((entry) => ({ ...entry, count: 0, score: 0 }));
    for (const term of new Set(terms(query))) {
      const isIncomplete = vocabulary.has(term) ? term === words.at(-1) && words.length <= 2 : mayBeAbbreviated(term);
      const others = alternatives(term, isIncomplete).filter((word) => word !== term);
      for (const result of results) {
        const other = Math.max(0, ...others.map((word) => result.counts.get(word) ?? 0));
        result.count = (result.counts.get(term) ?? 0) + WEIGHT.synonym * other;
      }
      const rarity = Math.log((results.length + 1) / (results.filter(({ count }) => count > 0).length + 0.5));
      const parts = term.split(" ");
      const weight = (parts.length > 1 ? WEIGHT.pair : 1) * (parts.some((part) => NOISE.test(part)) ? WEIGHT.noise : 1);
      for (const result of results) result.score += (weight * rarity * result.count) / (result.count + SATURATION);
    }
    for (const result of results) result.score *= pageWeight(result.url, query, words.length);
    return results.filter(({ score }) => score > 0).sort((a, b) => b.score - a.score);
  };
})();
