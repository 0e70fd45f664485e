// A tab's live messages.
import { call, callUnlessClosed, closedError } from "./errors.js";
import { LiveBuffer, liveBody, requireNamespace, startListener } from "./live.js";
import { refuseUnknown } from "./options.js";
import { PresenceBuffer } from "./presence.js";

/** @import { LiveSource, LiveTarget, WebNode } from "./bindings.js" */
/** @import { Sink } from "./live.js" */
/** @import { GroupLive, ListenOptions, Live } from "./records.js" */

/** The most pairs of a destination and a namespace whose dropped messages are counted while the node is out of reach. */
const SKIPPED_MAX = 1024;

let lastListener = 0;

/**
 * @param {WebNode} node
 * @param {string} namespace
 * @returns {Live}
 */
export function liveOf(node, namespace) {
  requireNamespace(namespace);
  const peer = (/** @type {string} */ to) => (to === "self" ? node.did : to);
  return {
    namespace,
    send: (to, body) => call(() => node.sendLive(peer(to), namespace, liveBody(body))),
    reach(to, { signal, ...unknown } = {}) {
      refuseUnknown("reach", unknown);
      return call(() => node.reachLive(peer(to), namespace, signal));
    },
    listen: (options) => listen(node, { namespace }, options),
  };
}

/**
 * @param {WebNode} node
 * @param {string} group
 * @param {string} namespace
 * @returns {GroupLive}
 */
export function groupLiveOf(node, group, namespace) {
  requireNamespace(namespace);
  return {
    namespace,
    send: (body) => call(() => node.sendLive({ group }, namespace, liveBody(body))),
    reach({ signal, ...unknown } = {}) {
      refuseUnknown("reach", unknown);
      return call(() => node.reachGroup(group, namespace, signal));
    },
    listen: (options) => listen(node, { group, namespace }, options),
  };
}

/**
 * @param {WebNode} node
 * @param {LiveSource} source
 * @param {AbortSignal | undefined} signal
 */
export const presenceOf = (node, source, signal) => startListener(new PresenceBuffer(), (sink) => feed(node, source, sink), signal);

/**
 * @param {WebNode} node
 * @param {string} group
 * @param {AbortSignal | undefined} signal
 */
export async function whoIn(node, group, signal) {
  const members = [];
  for await (const { change, member } of presenceOf(node, { group, isHere: false }, signal)) {
    if (!member) return change === "current" ? members : null;
    members.push(member);
  }
  throw closedError();
}

/**
 * @param {WebNode} node
 * @param {LiveSource} source
 * @param {ListenOptions} [options]
 */
function listen(node, source, { latest, signal, ...unknown } = {}) {
  refuseUnknown("listen", unknown);
  return startListener(new LiveBuffer(latest), (sink) => feed(node, source, sink), signal);
}

/**
 * Asks for one batch at a time. So if this page stops, the messages wait in the node, which drops the oldest.
 * @param {WebNode} node
 * @param {LiveSource} source
 * @param {Sink<any>} sink
 */
async function feed(node, source, { push, listening, signal }) {
  const listener = ++lastListener;
  try {
    for (let wait = false; ; wait = true) {
      const messages = await callUnlessClosed(() => node.receiveLive({ ...source, listener, wait }, signal));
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
  /** @type {Map<string, { to: LiveTarget, namespace: string, messages: number }>} */
  #counts = new Map();

  /**
   * @param {LiveTarget} to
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
