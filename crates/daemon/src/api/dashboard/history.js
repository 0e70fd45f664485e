// Each application's queue depths and message rates over time.
import { detail, peerText } from "./controls.js";
import { byId, code, el, svg } from "./dom.js";
import { bytes, count, number } from "./words.js";

/**
 * @typedef {"outbox" | "queue" | "accepted" | "delivered" | "received" | "acked"} Measure
 * @typedef {{ name: string | null } & Record<Measure, number[]>} Series
 * @typedef {{ spans_ms: number[], apps: Series[] }} History
 * @typedef {{ index: number, from: number, to: number }} Span its ends, in milliseconds before now
 * @typedef {{ measure: Measure, label: string, text: string, points: [number, number][] }} Line its points are age and value
 */

const [WIDTH, HEIGHT] = [600, 100];

// The open interval can be so short that one message would look like a burst.
const RATE_OVER_MIN_MS = 10_000;

const precise = new Intl.NumberFormat("en", { maximumSignificantDigits: 2, maximumFractionDigits: 0, roundingPriority: "morePrecision" });

/**
 * The intervals that end within the period, newest first.
 * @type {(spans_ms: number[], period: number) => Span[]}
 */
function spansWithin(spans_ms, period) {
  let age = 0;
  return spans_ms.toReversed().map((ms, at) => ({ index: -1 - at, to: age, from: age += ms })).filter((it) => it.to < period);
}

/** @type {(series: Series, spans: Span[], measure: Measure, label: string) => Line} */
const depthLine = (series, spans, measure, label) => ({
  measure, label, text: number(series[measure].at(-1) ?? 0),
  points: spans.map(({ index, to }) => [to, series[measure].at(index) ?? 0]),
});

/** @type {(series: Series, spans: Span[], measure: Measure, label: string) => Line} */
function rateLine(series, spans, measure, label) {
  const steps = spans.map(({ index, from, to }) => ({ from, to, messages: series[measure].at(index) ?? 0 }));
  const total = steps.reduce((sum, it) => sum + it.messages, 0);
  if (steps.length > 1) steps.splice(0, 2, { from: steps[1].from, to: 0, messages: steps[0].messages + steps[1].messages });
  /** @type {[number, number][]} */
  const points = steps.flatMap(({ from, to, messages }) => {
    const rate = messages * 1_000 / Math.max(from - to, RATE_OVER_MIN_MS);
    return [[to, rate], [from, rate]];
  });
  return { measure, label, points, text: `${precise.format(points[0][1])}/s (${number(total)})` };
}

/** @type {(title: string, subject: string, lines: Line[], period: number) => HTMLElement} */
function chart(title, subject, lines, period) {
  const peaks = lines.map(({ points }) => Math.max(...points.map(([, value]) => value)));
  const peak = Math.max(...peaks);
  /** @param {[number, number]} point */
  const position = ([age, value]) => `${(WIDTH * Math.max(0, 1 - age / period)).toFixed(1)},${(HEIGHT * (1 - value / peak)).toFixed(1)}`;
  const summary = lines.map(({ label }, at) => `${label} peaked at ${precise.format(peaks[at])}`).join(", ");
  return el("figure", {},
    el("figcaption", { class: "axis" }, el("span", {}, title), el("span", {}, `peak ${precise.format(peak)}`)),
    svg("svg", { class: "chart", viewBox: `0 0 ${WIDTH} ${HEIGHT}`, preserveAspectRatio: "none", role: "img", "aria-label": `${title}, ${subject}: ${summary}` },
      // The round cap of the repeated point shows a line that has only one.
      lines.map(({ measure, points }, at) => peaks[at] > 0 && svg("polyline", { class: `series ${measure}`, points: [points[0], ...points].map(position).join(" ") }))),
    el("p", { class: "axis", "aria-hidden": "true" }, el("span", {}, `${number(period / 60_000)} min ago`), el("span", {}, "now")),
    el("ul", { class: "readings" }, lines.map(({ measure, label, text }) => el("li", {},
      svg("svg", { class: "swatch", viewBox: "0 0 24 8", "aria-hidden": "true" }, svg("path", { class: `series ${measure}`, d: "M1 4H23" })),
      `${label} `, el("strong", {}, text)))));
}

/** @type {(history: History, delivery: import("./queues.js").Delivery) => HTMLElement[]} */
export function applications({ spans_ms, apps }, delivery) {
  const chosen = Number(/** @type {HTMLSelectElement} */ (byId("period")).value);
  // A node that has just started has less to show.
  const period = Math.min(chosen, Math.ceil((1 + spans_ms.reduce((sum, ms) => sum + ms, 0)) / 60_000) * 60_000);
  const within = spansWithin(spans_ms, period);
  const [undeclared, ...declared] = apps;
  return [...declared, undeclared].map((series) => {
    const name = series.name ?? (declared.length > 0 ? "Other namespaces" : "All namespaces");
    const spans = within.slice(0, series.queue.length);
    const app = delivery.apps.find((it) => it.name === series.name);
    const { queue, outbox } = app ?? delivery;
    const blocked = app?.blocked_senders ?? delivery.blocked_undeclared;
    return el("div", { class: "application", role: "group", "aria-label": name, "data-key": series.name ?? "" },
      el("div", {}, el("h3", {}, peerText(name)),
        detail(`Receive queue: ${bytes(queue.bytes)} of ${bytes(queue.max_bytes)}`), detail(`Outbox: ${bytes(outbox.bytes)} of ${bytes(outbox.max_bytes)}`),
        blocked.length > 0 && el("p", { class: "bad" }, `Full for ${count(blocked.length, "sender", "senders")}`),
        app?.problem && detail("Waiting: ", code(app.problem))),
      chart("Messages queued", name, [depthLine(series, spans, "queue", "Receive queue"), depthLine(series, spans, "outbox", "Outbox")], period),
      chart("Messages per second", name, [rateLine(series, spans, "received", "Received"), rateLine(series, spans, "acked", "Acknowledged"),
        rateLine(series, spans, "accepted", "Sent"), rateLine(series, spans, "delivered", "Delivered")], period));
  });
}
