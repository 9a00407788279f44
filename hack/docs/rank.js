// Replaces the site's ranking with BM25F, and puts the sections first that quote a pasted error message.
// mdBook's own ranking prefers long sections, and splits words only at spaces and hyphens.
// As in web search, a section also ranks by the links that lead to it, and by the query's words standing side by side.
// If a search misses its answer, improve the page: no page or word has a hand-made weight here.
(() => {
  /** @typedef {{title: string, breadcrumbs: string, body: string}} Section */
  /** @typedef {{stemmer(word: string): string, stopWordFilter(word: string): unknown, Index: Function}} Library */
  /** @type {{elasticlunr: Library, errorTexts: string[], linkTexts: Record<string, string[]>, search: {doc_urls: string[]}}} */
  const site = /** @type {any} */ (window);
  const { stemmer, stopWordFilter, Index } = site.elasticlunr;

  // The usual parameters k1 and b of BM25.
  const SATURATION = 1.2;
  const LENGTH_PENALTY = 0.75;
  const FIELD_WEIGHTS = /** @type {const} */ ({ title: 2, breadcrumbs: 1, body: 1, links: 0.5 });
  // The weight of two adjacent words, compared with a single word.
  const PAIR_WEIGHT = 0.3;
  // The weight of the logarithm of the number of links to a section.
  const LINK_WEIGHT = 0.15;
  // Readers call the product by either name, which says nothing about the topic of their question.
  const PRODUCT_NAMES = ["etcd", "raftery"].map(stemmer);

  /**
   * Returns the words of a text. The name of a flag or a metric is one word. "Can't" and "'s" are left out.
   * @type {(text: string) => string[]}
   */
  const words = (text) => text.replace(/\w+n['’]t\b|['’]s\b/gi, "").match(/--[a-z\d-]+|\w+/gi) ?? [];

  /**
   * Returns the stems of a text. A name such as RafteryNoLeader or --max-txn-ops yields itself and its parts.
   * @param {string} text
   */
  const stems = (text) =>
    words(text)
      .flatMap((word) => [...new Set([word, ...word.split(/[-_]|(?<=[a-z])(?=[A-Z])/)])])
      .map((word) => word.toLowerCase())
      .filter((word) => word && stopWordFilter(word))
      .map(stemmer);

  /**
   * Returns the stems, and each pair of adjacent stems.
   * @param {string[]} terms
   */
  const withPairs = (terms) => [...terms, ...terms.slice(1).map((term, i) => `${terms[i]} ${term}`)];

  /**
   * Returns a text without case and punctuation, in a form in which `includes` matches only whole words.
   * @param {string} text
   */
  const phrase = (text) => ` ${words(text).join(" ").toLowerCase()} `;

  /** The constant parts of the error messages that errors.py has collected. A single word identifies no error. */
  const ERRORS = [...new Set(site.errorTexts.flatMap((text) => text.split(/[:;,…]/)).map(phrase))].filter(
    (text) => words(text).length > 1,
  );

  /**
   * Returns the sections, each with the weighted frequencies of its stems.
   * @param {Record<string, Section>} docs
   */
  function toEntries(docs) {
    const urls = site.search.doc_urls;
    const entries = urls.map((url, ref) => {
      const doc = /** @type {Section} */ (docs[ref]);
      const page = url.replace(/#.*/, "");
      // A link without an anchor leads to the first section of its page.
      const targets = urls[ref - 1]?.startsWith(page) ? [url] : [url, page];
      const links = targets.flatMap((target) => site.linkTexts[target] ?? []);
      return {
        ref,
        doc: { ...doc, links: links.join(" ") },
        text: phrase(`${doc.title} ${doc.body}`),
        weight: 1 + LINK_WEIGHT * Math.log(1 + links.length),
        counts: new Map(),
      };
    });
    for (const field of /** @type {(keyof typeof FIELD_WEIGHTS)[]} */ (Object.keys(FIELD_WEIGHTS))) {
      const texts = entries.map(({ doc, counts }) => ({ counts, terms: withPairs(stems(doc[field])) }));
      const averageLength = texts.reduce((sum, { terms }) => sum + terms.length, 0) / texts.length;
      for (const { counts, terms } of texts) {
        const length = 1 - LENGTH_PENALTY + (LENGTH_PENALTY * terms.length) / averageLength;
        for (const term of terms) counts.set(term, (counts.get(term) ?? 0) + FIELD_WEIGHTS[field] / length);
      }
    }
    return entries;
  }

  /** @type {ReturnType<typeof toEntries>} */
  let entries = [];

  /**
   * Returns the stems of a query. The site searches while the reader types, so an unknown last word is completed.
   * @param {string} query
   */
  function queryTerms(query) {
    const all = withPairs(stems(query));
    const terms = all.length > 1 ? all.filter((term) => !PRODUCT_NAMES.includes(term)) : all;
    const last = words(query).at(-1)?.toLowerCase();
    if (!last || !stopWordFilter(last) || entries.some(({ counts }) => counts.has(stemmer(last)))) return terms;
    const completions = entries.flatMap(({ text }) => text.split(" ").filter((word) => word.startsWith(last)));
    return [...terms, ...completions.map(stemmer)];
  }

  /** @this {{documentStore: {docs: Record<string, Section>}}} @param {string} query */
  Index.prototype.search = function (query) {
    if (entries.length === 0) entries = toEntries(this.documentStore.docs);
    const errors = ERRORS.filter((error) => phrase(query).includes(error));
    const results = entries.map((entry) => ({
      ...entry,
      quoted: errors.filter((error) => entry.text.includes(error)).length,
      score: 0,
    }));
    for (const term of new Set(queryTerms(query))) {
      const matching = results.filter(({ counts }) => counts.has(term));
      const rarity = Math.log(1 + (results.length - matching.length + 0.5) / (matching.length + 0.5));
      const weight = term.includes(" ") ? PAIR_WEIGHT : 1;
      for (const result of matching) {
        const count = result.counts.get(term);
        result.score += (result.weight * weight * rarity * count) / (count + SATURATION);
      }
    }
    return results.filter(({ score }) => score > 0).sort((a, b) => b.quoted - a.quoted || b.score - a.score);
  };
})();
