// Sent messages in the overview: the latest send, the pending ones, and those that were not delivered.
import { Refused } from "./ask.js";
import { button, detail, item, lengthOf, list, peerText, showMore } from "./controls.js";
import { code, el, show } from "./dom.js";
import { bytes, clock, command, did, label, number } from "./words.js";

/**
 * @typedef {{ accepted_ms: number, bytes: number, file_name: string | null, text: string | null }} Excerpt
 * @typedef {{ id: string, to: string, state: string, problem: string | null, held_by?: { here: boolean }[], arrived?: boolean,
 *   retried_as?: string, pending: { bytes: number, accepted_ms: number } | null, excerpt?: Excerpt }} Sent
 * @typedef {<T>(path: string) => Promise<T>} Get
 */

/** @type {Record<string, string>} */
const STATES = {
  delivered: "was delivered",
  held: "is stored as mail, because the recipient is offline or unreachable",
  queued: "is waiting for confirmation",
  rejected: "was rejected as too large for the recipient",
  cancelled: "was cancelled before it was sent",
  expired: "expired before it was sent",
  cancelled_unconfirmed: "was cancelled, but may have arrived",
  expired_unconfirmed: "expired, but may have arrived",
  unconfirmed: "is unconfirmed, and may not have arrived",
};

/** @type {Record<string, string>} */
const PROBLEMS = {
  "delivery/refused": "was rejected; ask the recipient to add you as a contact or an allowed sender",
  "delivery/offline": "is waiting, because the recipient is offline or unreachable",
  "delivery/receiver_full": "is waiting, because the recipient's queue is full",
  "overlay/removed": "cannot be delivered, because the recipient or this node was removed from the team; it waits for a readmission until it expires",
  "seal/no_key": "is waiting, because no node knows the recipient's key; check the DID",
};

/** @param {string} state */
const isPending = (state) => state === "queued" || state === "held";

/** @param {Sent} sent */
export function describe({ state, problem, held_by: holders, arrived }) {
  if (arrived) return "has arrived after all";
  const offline = state === "held" && !/^(delivery\/(receiver_|no_answer)|overlay\/)/.test(problem ?? "");
  if (offline && holders?.every((holder) => holder.here)) return `${STATES.held}; only this node has a copy`;
  if (problem === null || offline) return STATES[state] ?? state;
  return PROBLEMS[problem] ?? (isPending(state) ? `is waiting (${problem})` : `${STATES[state] ?? state} (${problem})`);
}

/**
 * The message that each status line reports on, by the line's id.
 * @type {Map<string, Sent | undefined>}
 */
const followed = new Map();

/** @type {(line: string, sent: Sent) => HTMLElement} */
export const outcome = (line, sent) => el("span", { class: sent.state === "rejected" && "bad" }, "The message to ", did(sent.to),
  line === "pending-result" && " was sent again, and", ` ${describe(sent)}.`);

/**
 * Keeps the status line of the form or of the list up to date with this message, or with none.
 * @type {(line: string, sent: Sent | undefined) => void}
 */
export function follow(line, sent) {
  followed.set(line, sent);
  if (line === "send-result") show("send-actions", sent && isPending(sent.state) && button("Cancel", "the message just sent", "cancel", sent.id));
}

/** @type {(line: string, get: Get) => Promise<void>} */
async function refreshLine(line, get) {
  const known = followed.get(line);
  if (!known) return;
  /** @type {Sent | undefined} */
  const sent = known.state === "delivered" ? known : await get(`/v1/outbox/${known.retried_as ?? known.id}`).catch((error) => {
    // The node forgets a final state after a week.
    if (error instanceof Refused && error.status !== 401) return undefined;
    throw error;
  });
  // Another message may have been sent meanwhile.
  if (followed.get(line) !== known) return;
  follow(line, sent);
  show(line, sent && outcome(line, sent));
}

/** @param {Get} get */
export const refreshFollowed = (get) => Promise.all([...followed.keys()].map((line) => refreshLine(line, get)));

/** @param {Excerpt} excerpt */
const beginning = ({ bytes: size, file_name: name, text }) => [
  name !== null && el("p", {}, "File ", el("strong", {}, peerText(name))),
  text !== null && el("p", { class: "body quoted" }, peerText(text), new TextEncoder().encode(text).length < size && "…"),
];

/** @param {Sent} sent */
function row(sent) {
  const { id, to, state, excerpt } = sent;
  const known = excerpt ?? sent.pending;
  const subject = `message to ${label(to)}`;
  return item([
    el("p", {}, "To ", did(to), " ", known && el("span", { class: "detail" }, clock(known.accepted_ms), `, ${bytes(known.bytes)}`)),
    excerpt && beginning(excerpt),
    detail(`It ${describe(sent)}.`, !known && " Its text was not kept.", " ", code(id)),
  ], isPending(state) ? [button("Cancel", subject, "cancel", id)]
    : [excerpt && [button("Retry", subject, state === "expired" ? "resend" : "resendUnconfirmed", id), button("Discard", subject, "discard", id)]]);
}

/** @type {(total: number, get: Get) => Promise<unknown>} */
export async function sentLists(total, get) {
  /** @type {(filter: string, listing: string) => Promise<Sent[]>} */
  const listed = async (filter, listing) => /** @type {{ messages: Sent[] }} */ (await get(`/v1/outbox?text=true${filter}&limit=${lengthOf(listing)}`)).messages;
  const [pending, unresolved] = await Promise.all([listed("", "pending"), listed("&unresolved=true", "undelivered")]);
  const isCut = unresolved.length === lengthOf("undelivered");
  const final = unresolved.filter((sent) => !sent.excerpt);
  // Rejected messages have no button, so they must not push out those that do.
  const retryable = isCut && final.length > 0 ? await listed("&retryable=true", "undelivered") : unresolved.filter((sent) => sent.excerpt);
  return [list(pending.map(row), "No messages are waiting for delivery."),
    total > lengthOf("pending") && showMore("pending", `${number(total - pending.length)} more`, command("outbox list")),
    unresolved.length > 0 && [el("h3", {}, "Not delivered"), list([...retryable, ...final].map(row))],
    isCut && showMore("undelivered", "There may be more", command("outbox list --failed"))];
}
