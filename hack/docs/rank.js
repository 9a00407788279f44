// Replaces the site's ranking with a variant of BM25, so that a pasted error or the title of an incident finds its
// answer. mdBook's own ranking prefers long sections, knows no synonyms, and splits words only at spaces and hyphens.
(() => {
  /** @typedef {{title: string, breadcrumbs: string, body: string}} Section */
  /** @typedef {{ref: string, doc: Section, url: string, counts: Map<string, number>}} Entry */
  /** @typedef {Entry & {matches: {weight: number, strength: number}[], score: number}} Result */
  /** @typedef {{stemmer(word: string): string, stopWordFilter(word: string): unknown, Index: Function}} Library */
  /** @type {{search: {doc_urls: string[]}, elasticlunr: Library}} */
  const site = /** @type {any} */ (window);
  const { stemmer, stopWordFilter, Index } = site.elasticlunr;

  // The parameters k1 and b of BM25, and the number of terms in a section of ordinary length.
  const SATURATION = 4;
  const LENGTH_PENALTY = 0.5;
  const TYPICAL_LENGTH = 200;
  /** The manual mentions the most common problems most often, so rarity must count for less than in BM25. */
  const RARITY_EXPONENT = 0.6;
  const WEIGHT = {
    general: 1.15,
    heading: 9,
    synonym: 0.8,
    pair: 0.3,
    noise: 0.25,
    subject: 1.6,
    covered: 0.5,
    incident: 2.2,
    runbook: 1.6,
    reference: 1.5,
  };
  /** The number of leading results that are chosen to cover different words of the query. */
  const DIVERSE_RESULTS = 3;

  /** Stems that say little about a question, because most questions have them, or they are numbers or IDs. */
  const NOISE =
    /^(etcd\w*|raft(eri)?|cluster|server|servic|error|issu|problem|bug|help|question|rpc|desc|code|work|run|expect|reason|caus|result|under|test|state|control|plane|kubernet|k8|contain|embed|us|get|try|up|out|two|three|take|time|version|v?\d+|[\da-f]{12,})$/;
  /**
   * Phrases and their replacements, for both the manual and the query. The first removes the tags of an issue's title.
   * @type {[RegExp, string][]}
   */
  const REWRITES = [
    [/^(\W*\[[^\]]*\])+(?=.*\w)|^\w* ?request:/gi, " "],
    [/\b(can ?not|unable|not able|(could|do|does|did|will) not|\w+n['’]t|(ca|wo|do|does|did)nt)\b/gi, "cannot"],
    [/\b(not|cannot|no longer|stop\w*) (work|runn?)\w*/gi, "fails"],
    [/\bnot (?=start|join|connect|com|recover|respond)/gi, "cannot "],
    [/\bnot healthy/gi, "unhealthy"],
    [/\btim(e[ds]?|ing)[ -]out\b/gi, "timeout"],
    [/\b(com(e|es|ing)|bring\w*|start\w*)[ -](back )?up\b|\bcome back\b/gi, "start"],
    [/\bout of memory/gi, "OOM memory"],
    [/\bRafteryNoSpace\b/g, "$& NOSPACE"],
    [/\bback(ing)? up\b/gi, "backup"],
    [/\bpower\w*[ -]?(off|loss|outage|cut|down)/gi, "power failure"],
    [/\b(out of|not( in)?) sync\w*/gi, "inconsistent"],
    [/\b(tak(es?|ing) (\w+ ){0,2}(long|lot of time)|long(er)? (time|request))/gi, "$& slow"],
    [/\broll\w* back\b/gi, "rollback"],
    [/\b(1|one)[ -](?=(node|member) (etcd )?cluster)/gi, "single "],
    [/\bi\/o\b/gi, "io"],
    [/\bhealthcheck/gi, "health check"],
    [/\bre-(?=\w)/gi, ""],
    // The stemmer would reduce these to "ad".
    [/\badd(ing|ed)\b/gi, "add"],
  ];
  const FAULT =
    /\b(no(t|space)?|cannot|unable|too|stuck|lost|down|full|slow|high)\b|fail|error|crash|timeout|broken|laten|corrupt|expire|\boom|unhealth|n['’]t/i;
  /** The sections that diagnose a problem whose cause is still unknown. */
  const GENERAL =
    /#(the-cluster-is-down|one-member|a-member-crashes|a-member-cannot-start|high-latency|clients-cannot)/;
  const NAME = /(?<=--)[a-z-]+|\b[a-z]+(_[a-z]+)+/g;
  /** @param {string} group */
  const toStems = (group) => group.split(" ").map(stemmer);
  /** Groups of synonyms that can occur in a question about any problem. */
  const COMMON_WORDS = [
    "member node peer pod instance machine master follower",
    "cannot fail failure broken break",
    "down unavailable outage offline unhealthy stop broken dead collapse abnormal",
    "hang hung deadlock stuck forever block freeze frozen unresponsive stall timeout",
    "start startup boot",
    "restart reboot shutdown",
    "increase grow growth large big huge",
    "frequent constantly repeatedly intermittent flapping unstable",
    "database db",
    "directory dir",
    "upgrade update",
    "recover recovery unrecoverable heal",
    "health healthy unhealthy readiness liveness",
    "connect disconnect reconnect dial unreachable",
    "sync synchronize",
  ].map(toStems);
  /** Groups of synonyms that tell which problem a question is about. */
  const SUBJECT_WORDS = [
    "crash crashloop crashloopbackoff panic fatal die died dead killed segfault sigsegv exit terminate",
    "quorum majority half",
    "leader leadership",
    "election elect reelection",
    "bootstrap setup form init deploy provision discovery",
    "join rejoin",
    "remove removal drop",
    "scale resize autoscaling replicas",
    "single standalone",
    "slow latency performance delay spike throughput qps degraded",
    "overload load pressure stress",
    "lag behind catch",
    "network partition isolated",
    "memory ram oom oomkilled",
    "disk io iowait ssd fsync fdatasync",
    "volume pvc pv",
    "full enospc space",
    "quota nospace",
    "defrag defragment fragmentation compact",
    "corrupt damaged bbolt bolt crc",
    "inconsistent different diverge mismatch consistent",
    "lost lose loss missing disappear gone wiped erased",
    "backup snapshot",
    "upgrade rollout",
    "downgrade rollback",
    "tls ssl x509 https mtls",
    "certificate cert",
    "renew rotate regenerate",
    "authentication auth login rbac",
    "watch watcher",
    "lease ttl keepalive",
    "expire expiry revoke",
    "lock mutex unlock",
    // These have no synonyms.
    ..."add alarm cpu dns ip learner password pending permission power replace restore stale token wal".split(" "),
  ].map(toStems);
  const SYNONYMS = [...COMMON_WORDS, ...SUBJECT_WORDS];
  const SUBJECTS = new Set(SUBJECT_WORDS.flat());

  /**
   * Returns the stems of a text. A name such as RafteryNoLeader yields itself and its parts.
   * @param {string} text
   */
  const stems = (text) =>
    (REWRITES.reduce((rest, [from, to]) => rest.replace(from, to), text).match(/[a-z\d]+/gi) ?? [])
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
    // These sections only link to the answers.
    if (/#(find-the-problem|index-of|runbooks$|troubleshooting$)/.test(url)) return 1;
    const weight = url.includes("/troubleshoot.html") ? WEIGHT.incident : WEIGHT.runbook;
    if (!FAULT.test(query) && (length <= 2 || /^how\b/i.test(query))) return length > 1 ? 1 : 1 / weight;
    return GENERAL.test(url) ? weight * WEIGHT.general : weight;
  }

  /**
   * Returns the subject that an unknown term misspells by one letter, or else the term.
   * @param {string} term
   */
  function corrected(term) {
    if (!/^[a-z]{5,}$/.test(term) || vocabulary.has(term) || SYNONYMS.some((group) => group.includes(term)))
      return term;
    /** @param {string} word */
    const variants = (word) => [word, ...[...word].map((_, i) => word.slice(0, i) + word.slice(i + 1))];
    const typed = variants(term);
    /** @param {string} subject */
    const isClose = (subject) => subject.length >= 5 && variants(subject).some((word) => typed.includes(word));
    return [...SUBJECTS].find((subject) => subject[0] === term[0] && isClose(subject)) ?? term;
  }

  /** @param {string} term */
  function termWeight(term) {
    const parts = term.split(" ");
    const weight = parts.length > 1 ? WEIGHT.pair : SUBJECTS.has(term) ? WEIGHT.subject : 1;
    return parts.some((part) => NOISE.test(part)) ? weight * WEIGHT.noise : weight;
  }

  /**
   * Sorts the results. A question often names two problems, so each leading result discounts the terms that it covers.
   * @type {(results: Result[], query: string, length: number) => Result[]}
   */
  function rank(results, query, length) {
    /** @type {Result[]} */
    const leading = [];
    /** @param {number} i */
    const covered = (i) => Math.max(0, ...leading.map(({ matches }) => matches[i]?.strength ?? 0));
    while (leading.length < DIVERSE_RESULTS && results.length > 0) {
      for (const result of results) {
        const scores = result.matches.map(
          ({ weight, strength }, i) => weight * strength * (1 - WEIGHT.covered * covered(i)),
        );
        result.score = pageWeight(result.url, query, length) * scores.reduce((sum, score) => sum + score);
      }
      leading.push(...results.sort((a, b) => b.score - a.score).splice(0, 1));
    }
    return [...leading, ...results];
  }

  /** @this {{documentStore: {docs: Record<string, Section>}}} @param {string} query */
  Index.prototype.search = function (query) {
    if (entries.length === 0) {
      const sections = Object.entries(this.documentStore.docs);
      entries = sections.filter(([, doc]) => doc.body).map(toEntry);
      vocabulary = new Set(entries.flatMap(({ counts }) => [...counts.keys()].filter((term) => !term.includes(" "))));
    }
    const words = stems(query).map(corrected);
    /** @param {string} term */
    const mayBeAbbreviated = (term) => term === words.at(-1) || (term.length >= 8 && words.includes(term));
    /** @type {Result[]} */
    const results = entries.map((entry) => ({ ...entry, matches: [], score: 0 }));
    for (const term of new Set(terms(query).map(corrected))) {
      const isIncomplete = vocabulary.has(term) ? term === words.at(-1) && words.length <= 2 : mayBeAbbreviated(term);
      const others = alternatives(term, isIncomplete).filter((word) => word !== term);
      const strengths = entries.map(({ counts }) => {
        /** @param {string} word */
        const strength = (word) => 1 - SATURATION / (SATURATION + (counts.get(word) ?? 0));
        return Math.max(strength(term), ...others.map((word) => WEIGHT.synonym * strength(word)));
      });
      const rarity = Math.log((entries.length + 1) / (strengths.filter(Boolean).length + 0.5));
      const weight = termWeight(term) * rarity ** RARITY_EXPONENT;
      for (const [i, strength] of strengths.entries()) results[i]?.matches.push({ weight, strength });
    }
    const matching = results.filter(({ matches }) => matches.some(({ strength }) => strength > 0));
    return rank(matching, query, words.length);
  };
})();
