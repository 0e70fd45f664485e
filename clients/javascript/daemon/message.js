import { decodeText, oversizedReply } from "../bodies.js";
import { refuseUnknown } from "../options.js";
import { duration, hasCode } from "./api.js";
import * as reports from "./reports.js";

/** @import { BodyReader } from "../bodies.js" */
/** @import { Api, Call } from "./api.js" */
/** @import { Consumer } from "./consumer.js" */
/** @import { Message } from "./records.js" */

const REASON_MAX_CHARS = 1000;

/**
 * Shortens a reason, and replaces unpaired surrogates, which the daemon would refuse.
 * @param {string} reason
 */
const reasonText = (reason) => Buffer.from(String(reason).slice(0, REASON_MAX_CHARS)).toString();

/**
 * Gives a leased message its methods.
 * @param {any} received The daemon's report. Its `lease` changes if a restarted daemon leases it to the same worker.
 * @param {object} context
 * @param {Api} context.api
 * @param {BodyReader} context.bodies
 * @param {(path: string, call: Call) => Promise<void>} context.settle
 * @param {Consumer} [context.ordered] Gives its prefetched messages back after a failure, so that they wait behind the retry.
 * @returns {Message}
 */
export function leasedMessage(received, { api, bodies, settle, ordered }) {
  const message = reports.message(received);
  let awaitsReply = Boolean(message.request);
  const reply = async (/** @type {Call} */ call) => {
    await settle("/v1/reply", { ...call, query: { id: received.lease, ...call.query } }).catch((error) => {
      if (!awaitsReply || !hasCode(error, "request/not_waiting")) throw error;
      console.warn(`overlane: request ${message.id} expired before its reply`);
    });
    awaitsReply = false;
  };
  /** @type {Pick<Message, "lease" | "text" | "ack" | "reply" | "replyError" | "nack" | "extend">} */
  const methods = {
    lease: received.lease,
    text: () => decodeText(message.body),
    ack: () => settle("/v1/ack", { body: message.id }),
    reply: (body, { headers, ...unknown } = {}) => {
      refuseUnknown("reply", unknown);
      const submit = () => bodies.submit([body], ([body]) => reply({ body: Buffer.from(body), headers }));
      const reason = oversizedReply(body);
      return reason ? methods.replyError(reason).then(submit) : submit();
    },
    replyError: (reason) => reply({ query: { error: true }, body: reasonText(reason) }),
    nack: async ({ delayMs, reason, unread, park, ...unknown } = {}) => {
      refuseUnknown("nack", unknown);
      const json = { ids: [received.lease], delay: duration(delayMs), reason: reason && reasonText(reason) };
      const failed = settle("/v1/nack", { query: { unread, park }, json });
      await Promise.all([failed, ordered?.giveBack(failed)]);
    },
    extend: async (leaseMs) => (await api.call("POST", "/v1/extend", { query: { lease: duration(leaseMs) }, body: received.lease })).settled > 0,
  };
  // Spreading the message into this literal would take a fifth of a prefetching consumer's time.
  return Object.assign(message, methods);
}
