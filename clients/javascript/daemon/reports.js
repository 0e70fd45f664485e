// Converts the daemon's JSON to the objects that a tab returns.

/** @import { LiveReport } from "../live.js" */
/** @import { SendStatus } from "../records.js" */
/** @import { Contact, Member, MessageInfo, Replacement, ShareStatus } from "./records.js" */

const encoder = new TextEncoder();

/**
 * Omits the fields that the daemon left out or set to null.
 * @param {Record<string, unknown>} fields
 * @returns {any}
 */
export function present(fields) {
  /** @type {Record<string, unknown>} */
  const kept = {};
  for (const name of Object.keys(fields)) if (fields[name] != null) kept[name] = fields[name];
  return kept;
}

/**
 * @param {{ text?: string, hex?: string }} report
 * @returns {Uint8Array<ArrayBuffer>}
 */
export const body = ({ text, hex }) => (hex == null ? encoder.encode(text ?? "") : new Uint8Array(Buffer.from(hex, "hex")));

/**
 * @param {any} report
 * @returns {SendStatus & { recipients?: Pick<SendStatus, "id" | "to" | "state" | "problem" | "serverUntilMs">[] }}
 */
export const sendStatus = (report) => present({
  id: report.id,
  to: report.to,
  state: report.state,
  final: report.state !== "queued" && report.state !== "held",
  duplicate: report.duplicate,
  problem: report.problem,
  heldBy: report.held_by.length ? report.held_by.map((/** @type {any} */ it) => ({ did: it.did, untilMs: it.until_ms })) : undefined,
  serverUntilMs: report.server_until_ms,
  arrived: report.arrived || undefined,
  namespace: report.pending?.namespace,
  fileName: report.pending?.file_name,
  bytes: report.pending?.bytes,
  ackedBytes: report.pending?.acked_bytes,
  recipients: report.recipients?.map((/** @type {any} */ { id, to, state, problem, server_until_ms: serverUntilMs }) => (
    present({ id, to, state, problem, serverUntilMs })
  )),
});

/**
 * @param {any} report
 * @returns {MessageInfo & { body: Uint8Array<ArrayBuffer> }}
 */
export const message = (report) => present({
  id: report.id,
  from: report.from,
  fromName: report.from_name,
  fromPublishedName: report.from_published_name,
  bytes: report.bytes,
  namespace: report.namespace,
  fileName: report.file_name,
  headers: report.headers,
  request: report.request || undefined,
  timeoutMs: report.timeout_ms,
  attempt: report.attempt,
  failures: report.failures ?? 0,
  reason: report.reason,
  retryInMs: report.retry_in_ms,
  sealed: report.sealed,
  receivedMs: report.received_ms,
  body: body(report),
});

/**
 * @param {any} report
 * @returns {LiveReport}
 */
export const liveMessage = (report) => ({
  ...present({ from: report.from, fromName: report.from_name, fromPublishedName: report.from_published_name }),
  body: body(report),
  missed: report.missed,
  stream: report.stream,
  index: report.index,
});

/**
 * @param {any} report
 * @returns {Contact}
 */
export const contact = ({ did, name, blocked, tags }) => present({ did, name, blocked, tags: tags?.length ? tags : undefined });

/**
 * @param {any} report
 * @returns {ShareStatus}
 */
export const shareStatus = ({ number, file: { name, size, path }, state, reason, holders }) => (
  present({ number, name, size, path, state, reason: reason?.text, holders })
);

/**
 * @param {any} report
 * @returns {Member}
 */
export const member = (report) => present({
  did: report.did,
  state: report.state,
  name: report.name,
  tags: report.tags ?? [],
  localTags: report.local_tags ?? [],
  confined: Boolean(report.confined),
  online: report.online,
  lastSeenMs: report.last_seen_ms,
});

/**
 * @param {any} report
 * @returns {Replacement}
 */
export const replacement = ({ ticket, did, name, tags, confined, set_aside_mail: mail, groups, backlog }) => (
  present({ ticket, did, name, tags, confined, setAsideMails: mail.mails, groups, backlog })
);
