// Live messages in the Queues view: their rates, what was dropped, and the listeners.
import { detail, item, peerText } from "./controls.js";
import { el, empty, table } from "./dom.js";
import { command, count, duration, number, short } from "./words.js";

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
const GROUP_STREAM = /^overlane\/([^/]+)\/(.*)$/s;

const precise = new Intl.NumberFormat("en", { maximumFractionDigits: 1 });

/** @type {(activity: Activity | undefined, outcome: string) => string} */
export const rate = (activity, outcome) => precise.format(
  activity ? (activity.outgoing[outcome] ?? activity.incoming[outcome] ?? 0) * 1_000 / Math.max(activity.span_ms, 1_000) : 0);

/** @param {Activity | undefined} activity */
export function dropRate(activity) {
  const counts = [...Object.entries(activity?.outgoing ?? {}), ...Object.entries(activity?.incoming ?? {})];
  // An unconfirmed message may have arrived.
  const dropped = counts.filter(([outcome]) => !["sent", "received", "unconfirmed"].includes(outcome)).reduce((sum, [, value]) => sum + value, 0);
  return precise.format(dropped * 1_000 / Math.max(activity?.span_ms ?? 0, 1_000));
}

/** @param {LiveStatus} status */
export function liveCounts({ live, live_activity: activity }) {
  const totals = { ...live?.outgoing, ...live?.incoming };
  const outcomes = [...new Set([...Object.keys(OUTCOMES), ...Object.keys(totals)])].filter((outcome) => outcome in totals);
  if (outcomes.length === 0) return empty("No live message since the node started. To watch for some: ", command("recv --live"));
  const rows = outcomes.map((outcome) => [OUTCOMES[outcome] ?? outcome, rate(activity, outcome), number(totals[outcome])]);
  return [table("Live messages by outcome", ["Outcome", "#Per second", "#Since start"], rows),
    activity && detail(`The rates cover the last ${duration(activity.span_ms)}.`)];
}

/** @type {(status: LiveStatus, getGroups: () => Promise<{ groups: import("./overview.js").Group[] }>) => Promise<HTMLElement[]>} */
export async function listenerItems({ live_activity: activity }, getGroups) {
  const streams = Object.entries(activity?.listeners ?? {});
  const { groups } = streams.some(([stream]) => GROUP_STREAM.test(stream)) ? await getGroups() : { groups: [] };
  return streams.map(([stream, listeners]) => {
    const [, id, namespace = stream] = GROUP_STREAM.exec(stream) ?? [];
    return item([
      el("p", {}, el("strong", {}, count(listeners, "listener", "listeners")), " for live messages"),
      detail(peerText(namespace), id && [", in the group ", peerText(groups.find(({ group }) => group === id)?.name ?? short(id))]),
    ]);
  });
}
