// A tab's live messages.
import { call, callUnlessClosed } from "./errors.js";
import { LiveBuffer, liveBody, startListener } from "./live.js";
import { refuseUnknown } from "./options.js";

/** @import { WebNode } from "./bindings.js" */
/** @import { LiveReport, Sink } from "./live.js" */
/** @import { Live } from "./records.js" */

/** The most pairs of a destination and a namespace whose dropped messages are counted while the node is out of reach. */
const SKIPPED_MAX = 1024;

let lastListener = 0;

/**
 * @param {WebNode} node
 * @param {string} namespace
 * @returns {Live}
 */
export function liveOf(node, namespace) {
  if (typeof namespace !== "string") throw new TypeError('live takes a namespace, as in live("pose")');
  const peer = (/** @type {string} */ to) => (to === "self" ? node.did : to);
  return {
    namespace,
    send: (to, body) => call(() => node.sendLive(peer(to), namespace, liveBody(body))),
    reach(to, { signal, ...unknown } = {}) {
      refuseUnknown("reach", unknown);
      return call(() => node.reachLive(peer(to), namespace, signal));
    },
    listen({ latest, signal, ...unknown } = {}) {
      refuseUnknown("listen", unknown);
      return startListener(new LiveBuffer(latest), (sink) => feed(node, namespace, sink), signal);
    },
  };
}

/**
 * Asks for one batch at a time. So if this page stops, the messages wait in the node, which drops the oldest.
 * @param {WebNode} node
 * @param {string} namespace
 * @param {Sink<LiveReport>} sink
 */
async function feed(node, namespace, { push, listening, signal }) {
  const listener = ++lastListener;
  try {
    for (let wait = false; ; wait = true) {
      const messages = await callUnlessClosed(() => node.receiveLive({ listener, namespace, wait }, signal));
      if (!messages) return;
      listening();
      for (const message of messages) push(message);
    }
  } finally {
    node.closeListener(listener).catch(() => {});
  }
}

/** Counts the live messages that a stand-in drops while it has no node, so that the next node can report them. */
export class Skipped {
  /** @type {Map<string, { to: string, namespace: string, messages: number }>} */
  #counts = new Map();

  /**
   * @param {string} to
   * @param {string} namespace
   */
  add(to, namespace) {
    const key = JSON.stringify([to, namespace]), count = this.#counts.get(key);
    if (count) count.messages += 1;
    else if (this.#counts.size < SKIPPED_MAX) this.#counts.set(key, { to, namespace, messages: 1 });
  }

  /** @param {WebNode["skipLive"]} skip */
  report(skip) {
    for (const { to, namespace, messages } of this.#counts.values()) skip(to, namespace, messages).catch(() => {});
    this.#counts.clear();
  }
}
