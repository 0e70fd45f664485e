// The consumers and their running jobs, in the Queues view.
import { ask } from "./ask.js";
import { detail, item, list, orFailure, peerText } from "./controls.js";
import { code, el, show } from "./dom.js";
import { listenerItems } from "./live.js";
import { command, count, did, duration, number } from "./words.js";

/**
 * @typedef {{ id: number, name: string | null, pid: number | null, namespace: string | null, from: string | null,
 *   waiting: boolean, unacked: number, age_ms: number | null }} Consumer
 * @typedef {{ id: string, consumer: number, from: string, namespace: string, attempt: number, age_ms: number, suspect: boolean }} Job
 */

const LISTED = 10;

/** @param {Consumer} consumer */
const title = ({ id, name, pid }) => [peerText(name ?? `consumer ${id}`), pid !== null && ` (pid ${pid})`];

/** @param {Consumer} consumer */
function consumerItem(consumer) {
  const { namespace, from, waiting, unacked, age_ms } = consumer;
  const state = unacked > 0 ? `holds ${count(unacked, "job", "jobs")}` : waiting ? "is idle" : "is not asking for messages";
  return item([
    el("p", {}, el("strong", {}, title(consumer)), ` ${state}`),
    detail(namespace === null ? "All namespaces" : peerText(namespace), from !== null && [" from ", did(from)],
      age_ms !== null && `, connected for ${duration(age_ms)}`),
  ]);
}

/** @type {(job: Job, consumer: Consumer | undefined) => HTMLElement} */
const jobItem = ({ id, from, namespace, attempt, age_ms, suspect }, consumer) => item([
  el("p", {}, el("strong", {}, duration(age_ms)), ": ", peerText(namespace), " from ", did(from), `, attempt ${attempt}`,
    suspect && el("strong", { class: "bad" }, ", runs alone after crashes")),
  detail(consumer && [title(consumer), ", "], code(id)),
]);

/** @param {number} total */
const more = (total) => total > LISTED && detail(`${number(total - LISTED)} more: `, command("queue list"));

/** @type {(leased: number, status: import("./live.js").LiveStatus, token: string, signal: AbortSignal) => Promise<void>} */
export async function refreshConsumers(leased, status, token, signal) {
  /** @type {Promise<{ consumers: Consumer[], total_consumers: number, running: Job[] }>} */
  const report = ask(`/v1/consumers?limit=${LISTED}`, token, signal);
  show("consumers", await orFailure(async () => {
    const { consumers, total_consumers } = await report;
    const listeners = await listenerItems(status, () => ask("/v1/groups", token, signal));
    return [list([...consumers.map(consumerItem), ...listeners], "No consumer is connected. To start one: ", command("recv")), more(total_consumers)];
  }));
  show("jobs", await orFailure(async () => {
    const { consumers, running } = await report;
    const jobs = running.map((job) => jobItem(job, consumers.find(({ id }) => id === job.consumer)));
    return [list(jobs, "No job is running."), more(leased)];
  }));
}
