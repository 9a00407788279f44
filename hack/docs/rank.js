// Ranks the troubleshooting guide and the runbooks higher in the site's search. Without this, long reference sections
// displace them, because those contain some words of every question. mdBook has no setting for the weight of a page.
(() => {
  const INCIDENT_PAGE = /\/(troubleshoot|runbooks)\.html/;
  const INCIDENT_WEIGHT = 2;

  /** @typedef {{ref: string, score: number}} Result */
  const site = /** @type {any} */ (window);
  const index = site.elasticlunr.Index.prototype;
  /** @type {(query: string, options: object) => Result[]} */
  const search = index.search;

  /** @param {Result} result */
  const weighted = ({ ref, score }) => score * (INCIDENT_PAGE.test(site.search.doc_urls[ref]) ? INCIDENT_WEIGHT : 1);

  /** @type {typeof search} */
  index.search = function (query, options) {
    return search.call(this, query, options).sort((a, b) => weighted(b) - weighted(a));
  };
})();
