// The Queues view: parked messages, consumers, and the history of each application.
import { ask, call } from "./ask.js";
import { refreshConsumers } from "./consumers.js";
import { button, detail, item, messageBody, orFailure, peerText, update } from "./controls.js";
import { byId, el, empty, show } from "./dom.js";
import { applications } from "./history.js";
import { liveCounts } from "./live.js";
import { bytes, clock, command, count, did, label, number } from "./words.js";

/** @typedef {import("./overview.js").Received & { failures?: number, reason?: string }} Parked */

// The API returns at most 136 bodies, and settles at most 8,192 messages in a request.
const [LISTED_FIRST, LISTED_MAX, BATCH_MAX] = [5, 125, 8_192];

let listed = LISTED_FIRST;
let total = 0;

export function listMoreParked() {
  listed = Math.min(listed * 5, LISTED_MAX);
}

/** @param {string[]} ids */
export async function retry(ids) {
  /** @type {{ settled: number }} */
  const { settled } = await call("POST", "/v1/queue/retry", { ids });
  return settled;
}

/** Retries as many messages as were parked, so that a consumer that parks them again cannot keep it running. */
export async function retryAll() {
  let retried = 0;
  for (let left = total; left > 0; left -= BATCH_MAX) {
    /** @type {{ messages: Parked[] }} */
    const { messages } = await call("GET", `/v1/queue?parked=true&limit=${Math.min(left, BATCH_MAX)}`);
    if (messages.length === 0) break;
    retried += await retry(messages.map((it) => it.id));
  }
  return retried;
}

/** @param {Parked} message */
function parked(message) {
  const { id, from, namespace, bytes: size, received_ms, failures = 0, reason } = message;
  const subject = `parked message from ${label(from)}`;
  return item([
    el("p", {}, did(from), " ", el("span", { class: "detail" }, clock(received_ms), `, ${bytes(size)}`, namespace !== "" && [", ", peerText(namespace)])),
    el("p", { class: "body" }, el("strong", { class: "bad" }, `Failed ${count(failures, "time", "times")}: `), reason ? peerText(reason) : "the consumer gave no reason"),
    messageBody(message),
  ], [button("Retry", subject, "retry", id), button("Delete", subject, "acknowledge", id)]);
}

/** @type {(id: string, isOffered: boolean) => void} */
function offer(id, isOffered) {
  if (!isOffered && document.activeElement === byId(id)) byId("parked-title").focus({ preventScroll: true });
  byId(id).hidden = !isOffered;
}

/** @type {(status: import("./overview.js").Status, token: string, signal: AbortSignal) => Promise<void>} */
export async function refreshDelivery(status, token, signal) {
  const { delivery } = status;
  show("live", liveCounts(status));
  total = delivery?.parked ?? 0;
  show("parked-title", "Parked messages", total > 0 && ` (${number(total)})`);
  offer("retry-all", total > 1);
  offer("more-parked", total > listed && listed < LISTED_MAX);
  const [messages, history] = await Promise.all([
    orFailure(async () => {
      /** @type {{ messages: Parked[] }} */
      const { messages } = await ask(`/v1/queue?parked=true&text=true&limit=${listed}`, token, signal);
      if (messages.length === 0) return empty("No messages are parked.");
      return [el("ul", { class: "items" }, messages.map(parked)),
        total > listed && detail(`${number(total - listed)} more: `, command("queue list --parked"))];
    }),
    orFailure(async () => (delivery ? applications(await ask("/v1/apps/history", token, signal), delivery) : empty("This node has no queue store."))),
    refreshConsumers(delivery?.leased ?? 0, status, token, signal),
  ]);
  show("parked", messages);
  update("applications", [history].flat());
}
