// Chooses the series and the axis of each plot on the Behaviour page.

import { bytes, count, duration } from "./format.js";

/** The first and the last bucket of the members' histograms. */
export const [REQUEST_MICROS_MIN, REQUEST_MICROS_MAX] = [5e3, 10e6];
export const [SYNC_MICROS_MIN, SYNC_MICROS_MAX] = [1e3, 8.192e6];

/**
 * @typedef {object} Plot
 * @property {string} kind
 * @property {string} title
 * @property {(number | null)[][]} series one for each member
 * @property {number[]} ticks the first and the last are the ends of the axis
 * @property {(tick: number) => string} label
 * @property {(value: number) => number} [scale]
 */

/**
 * @param {Behaviour} behaviour
 * @returns {Plot[]} none if no member remembers this time
 */
export function requestPlots(behaviour) {
  if (behaviour.served.length === 0) return [];
  const times = seriesOf(behaviour, "p99Micros");
  return [
    linear("rate", "Requests per second", seriesOf(behaviour, "rate"), 2),
    {
      kind: "p99",
      title: "Request latency, p99",
      series: times,
      ticks: [REQUEST_MICROS_MIN, 50e3, 500e3, ...(highest(times) > 500e3 ? [REQUEST_MICROS_MAX] : [])],
      label: (tick) => (tick === REQUEST_MICROS_MAX ? "≥ " : "") + duration(tick),
      scale: Math.log,
    },
  ];
}

/**
 * @param {Behaviour} behaviour
 * @returns {Plot[]} none if no member has measured them in this time
 */
export function resourcePlots(behaviour) {
  const [syncs, memory] = [seriesOf(behaviour, "syncP99Micros"), seriesOf(behaviour, "residentBytes")];
  if (highest(memory) === 0) return [];
  const percents = seriesOf(behaviour, "cpu").map((values) => values.map((cores) => cores && 100 * cores));
  return [
    linear("failures", "Failed requests per second", seriesOf(behaviour, "failureRate"), 2),
    {
      kind: "fsync",
      title: "WAL fsync latency, p99",
      series: syncs,
      ticks: highest(syncs) > 1e6 ? [SYNC_MICROS_MIN, 100e3, SYNC_MICROS_MAX] : [SYNC_MICROS_MIN, 10e3, 100e3, 1e6],
      label: (tick) => (tick === SYNC_MICROS_MAX ? "≥ " : "") + duration(tick),
      scale: Math.log,
    },
    { ...linear("cpu", "CPU, percent of one core", percents, 10), label: (tick) => `${count(tick)} %` },
    sizes("memory", "Resident memory", memory),
    sizes("size", "Database size", seriesOf(behaviour, "totalBytes")),
  ];
}

/**
 * @param {Behaviour} behaviour
 * @returns {Plot[]}
 */
export function scorePlots({ lines }) {
  const series = lines.map((line) => line.slow);
  const all = series.flat().map(Number);
  return [
    {
      kind: "slowness",
      title: "Slowness (80 or more is slow)",
      series: lines.map((line) => line.fast),
      ticks: [1, 80, 100],
      label: (tick) => (tick < 100 ? count(tick) : ""),
    },
    {
      kind: "score",
      title: "Score",
      series,
      ticks: roundTicks(Math.min(0, ...all), Math.max(10, ...all)),
      label: count,
    },
  ];
}

/**
 * @param {Behaviour} behaviour
 * @param {Exclude<keyof ServedLine, "member" | "shed">} field
 * @returns {Plot["series"]} in the order of the score lines, which determines the colours
 */
function seriesOf({ lines, served }, field) {
  return lines.map((line) => served.find((it) => it.member === line.member)?.[field] ?? []);
}

/**
 * @param {Plot["series"]} series
 * @returns {number}
 */
function highest(series) {
  return Math.max(0, ...series.flat().map(Number));
}

/**
 * @param {string} kind
 * @param {string} title
 * @param {Plot["series"]} series
 * @param {number} least the axis reaches at least this value
 * @returns {Plot}
 */
function linear(kind, title, series, least) {
  return { kind, title, series, ticks: roundTicks(0, Math.max(least, highest(series))), label: count };
}

/**
 * @param {string} kind
 * @param {string} title
 * @param {Plot["series"]} series in bytes
 * @returns {Plot}
 */
function sizes(kind, title, series) {
  const high = Math.max(1024, highest(series));
  const unit = 1024 ** Math.floor(Math.log2(high) / 10);
  const ticks = roundTicks(0, Math.max(2, high / unit)).map((tick) => tick * unit);
  return { kind, title, series, ticks, label: bytes };
}

/**
 * @param {number} low
 * @param {number} high
 * @returns {number[]} round numbers that include both
 */
function roundTicks(low, high) {
  const unit = 10 ** Math.floor(Math.log10((high - low) / 3));
  const step = unit * ([1, 2, 5].find((factor) => high - low <= 3 * factor * unit) ?? 10);
  const first = Math.floor(low / step);
  return Array.from({ length: Math.ceil(high / step) - first + 1 }, (_, at) => (first + at) * step);
}
