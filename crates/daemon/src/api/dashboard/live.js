// Live messages in the Queues view: their rates, what was dropped, and the listeners.
import { detail, item, peerText } from "./controls.js";
import { el, empty, table } from "./dom.js";
import { command, count, duration, number } from "./words.js";

/**
 * @typedef {Record<string, number>} Counts
 * @typedef {{ span_ms: number, outgoing: Counts, incoming: Counts, listeners: Counts }} Activity
 * @typedef {{ live?: { outgoing: Counts, incoming: Counts }, live_activity?: Activity }} LiveStatus
 */

/** @type {Record<string, string>} */
const OUTCOMES = {
  sent: "Sent",
  not_ready: "Not sent: name unknown",
  offline: "Not sent: offline",
  congested: "Not sent: slow line",
  refused: "Not sent: refused",
  undelivered: "Sent, but not delivered",
  unconfirmed: "Sent, but not confirmed",
  received: "Received",
  lost: "Lost before arrival",
  late: "Dropped: late",
  no_listener: "Dropped: no listener",
  rejected: "Dropped: not allowed",
  overrun: "Dropped: slow listener",
};

// The namespace under which the node keeps a group's listeners.
const GROUP_STREAM = /^overlane\/([^/]{8})[^/]*\/(.*)$/s;

const precise = new Intl.NumberFormat("en", { maximumFractionDigits: 1 });

/** @type {(activity: Activity | undefined, outcome: string) => string} */
export const rate = (activity, outcome) => precise.format(
  activity ? (activity.outgoing[outcome] ?? activity.incoming[outcome] ?? 0) * 1_000 / Math.max(activity.span_ms, 1_000) : 0);

/** @param {LiveStatus} status */
export function liveCounts({ live, live_activity: activity }) {
  const totals = { ...live?.outgoing, ...live?.incoming };
  const outcomes = [...new Set([...Object.keys(OUTCOMES), ...Object.keys(totals)])].filter((outcome) => outcome in totals);
  if (outcomes.length === 0) return empty("No live message since the node started. To watch for some: ", command("recv --live"));
  const rows = outcomes.map((outcome) => [OUTCOMES[outcome] ?? outcome, rate(activity, outcome), number(totals[outcome])]);
  return [table("Live messages by outcome", ["Outcome", "#Per second", "#Since start"], rows),
    activity && detail(`The rates cover the last ${duration(activity.span_ms)}.`)];
}

/** @param {LiveStatus} status */
export const listenerItems = ({ live_activity: activity }) => Object.entries(activity?.listeners ?? {}).map(([namespace, listeners]) => item([
  el("p", {}, el("strong", {}, count(listeners, "listener", "listeners")), " for live messages"),
  detail(peerText(namespace.replace(GROUP_STREAM, "$2, in the group $1"))),
]));
