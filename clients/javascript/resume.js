// Carries a node through the back/forward cache of a browser that takes a cached page's Web Locks, as WebKit does.
//
// Another page may use the store meanwhile. So the node stops as the page enters the cache, and opens again when it returns.
// A call that the old node did not answer has had no effect, and is repeated on the new one in its original order.
// Live messages are the exception: they are dropped until the new node runs.
import { closedError, convert, OverlaneError } from "./errors.js";
import { Skipped } from "./live-tab.js";

/** @import { WebFetch, WebNode } from "./bindings.js" */
/** @import { Events } from "./events.js" */
/** @import { CodedError, NodeEvent } from "./records.js" */

/**
 * @typedef {(onEvent: (event: NodeEvent) => void, resumes?: string, signal?: AbortSignal) => Promise<WebNode>} Open
 * @typedef {{ method: string, args: unknown[], resolve(value: unknown): void, reject(error: unknown): void }} Call
 */

/** The results of these belong to the node that gave them. */
const BOUND = ["receive", "fetch"];

/** `close` lets these finish. */
const WRITES = ["send", "reply", "settle", "postGroup", "writeTable"];

/** Chromium, which has the `freeze` event, evicts a cached page instead of taking its lock. Workers are never cached. */
export const losesLocks = () => "document" in globalThis && !("onfreeze" in document);

/**
 * Copies the buffers and options in an argument, which the caller may reuse before the call is repeated.
 * @param {unknown} value
 * @returns {unknown}
 */
function copy(value) {
  if (value instanceof Uint8Array) return value.slice();
  if (Array.isArray(value)) return value.map(copy);
  if (!value || Object.getPrototypeOf(value) !== Object.prototype) return value;
  return Object.fromEntries(Object.entries(value).map(([name, field]) => [name, copy(field)]));
}

/**
 * Opens a node, and returns a stand-in for it and its successors.
 * @param {Open} open
 * @param {Events} events
 * @returns {Promise<WebNode>}
 */
export async function openResumable(open, events) {
  const resumer = new Resumer(open, events);
  const { did, didKey, network, created } = await resumer.start();
  return standIn((method, args) => resumer.call(method, args), {
    did, didKey, network, created,
    status: () => resumer.status(),
    wake: () => resumer.wake(),
    close: () => resumer.close(),
    sendLive: (to, namespace, body) => resumer.sendLive(to, namespace, body),
    fetch: (ticket, signal) => fetchResumably((signal) => resumer.call("fetch", [ticket, signal]), events, signal),
  });
}

/**
 * Returns a node whose methods go to `call`, except for those in `members`.
 * @param {(method: string, args: unknown[]) => Promise<unknown>} call
 * @param {Partial<WebNode>} members
 * @returns {WebNode}
 */
export function standIn(call, members) {
  // With a `then`, the stand-in would pass for a promise.
  const own = { then: undefined, leases: undefined, ...members };
  return new Proxy(/** @type {WebNode} */ ({}), {
    get: (_, name) => (name in own ? Reflect.get(own, name) : (/** @type {unknown[]} */ ...args) => call(String(name), args)),
  });
}

class Resumer {
  #open;
  #events;
  /** The latest node. It has stopped while the page is suspended. */
  #node = /** @type {WebNode} */ (/** @type {unknown} */ (undefined));
  /** @type {Promise<unknown>} Resolves when the latest node has released its stores. */
  #released = Promise.resolve();
  /** @type {Promise<unknown>} Resolves when the page has left the cache. */
  #shown = Promise.resolve();
  #show = () => {};
  /** @type {Promise<void> | undefined} Set from a suspension until the next node runs. */
  #resuming;
  /** @type {Set<Call>} The unanswered calls, oldest first. */
  #calls = new Set();
  #skipped = new Skipped();
  #closing = new AbortController();
  #listening = new AbortController();
  /** @type {CodedError | undefined} Why there is no next node. */
  #end;

  /**
   * @param {Open} open
   * @param {Events} events
   */
  constructor(open, events) {
    this.#open = open;
    this.#events = events;
    const options = { capture: true, signal: this.#listening.signal };
    addEventListener("pagehide", ({ persisted }) => persisted && this.#suspend(), options);
    addEventListener("pageshow", () => this.#show(), options);
    events.listen(({ type }) => type === "closed" && this.#listening.abort());
  }

  async start() {
    try {
      return (this.#node = await this.#openNode());
    } catch (error) {
      this.#listening.abort();
      throw error;
    }
  }

  /**
   * Tries again if the page is suspended while the node opens.
   * @param {string} [resumes]
   * @param {AbortSignal} [signal]
   */
  async #openNode(resumes, signal) {
    for (;;) {
      await this.#released;
      await this.#shown;
      if (this.#end) throw this.#end;
      const { suspensions } = this.#events;
      const isCurrent = () => suspensions === this.#events.suspensions;
      let release = () => {};
      const released = new Promise((resolve) => (release = () => resolve(undefined)));
      try {
        const node = await this.#open((event) => {
          if (event.type === "closed") release();
          if (isCurrent()) this.#events.publish(event);
        }, resumes, signal);
        this.#released = released;
        if (isCurrent()) return node;
        node.suspend();
      } catch (error) {
        if (isCurrent()) throw error;
      }
    }
  }

  #suspend() {
    this.#events.suspensions += 1;
    this.#shown = new Promise((resolve) => (this.#show = () => resolve(undefined)));
    if (!this.#node || this.#resuming) return;
    const { links } = this.#node.status();
    this.#node.suspend();
    this.#resuming = this.#resume();
    const reason = "the page entered the back/forward cache";
    for (const { peer } of links) this.#events.publish({ type: "link_down", peer, reason });
    for (const call of this.#calls) {
      // Its message may have left already, so a repeat could be handled twice.
      if (call.method === "ask") call.reject(new OverlaneError("node/suspended", "usage", `${reason} before the reply`));
    }
    if (this.#closing.signal.aborted) this.#endUnlessWriting();
  }

  async #resume() {
    try {
      this.#node = await this.#openNode(this.#node.did, this.#closing.signal);
      this.#resuming = undefined;
      for (const call of this.#calls) this.#issue(call);
      this.#skipped.report((...args) => this.#node.skipLive(...args));
      if (this.#closing.signal.aborted) await this.#node.close();
    } catch (cause) {
      const error = /** @type {CodedError} */ (convert(cause));
      this.#end = error;
      for (const call of this.#calls) call.reject(error);
      this.#events.publish(this.#closing.signal.aborted ? { type: "closed" } : { type: "closed", error });
    }
  }

  /** Leaves a closed node's store alone, because the page may open it anew when it returns. */
  #endUnlessWriting() {
    if ([...this.#calls].some(({ method }) => WRITES.includes(method))) return;
    this.#end ??= closedError();
    this.#show();
  }

  /**
   * @param {string} method
   * @param {unknown[]} args
   * @returns {Promise<any>}
   */
  call(method, args) {
    if (this.#end && this.#resuming) return Promise.reject(this.#end);
    const signal = args.find((it) => it instanceof AbortSignal);
    return new Promise((resolve, reject) => {
      const abort = () => this.#resuming && call.reject(signal?.reason);
      /** @param {(value: unknown) => void} settle */
      const finishing = (settle) => (/** @type {unknown} */ value) => {
        this.#calls.delete(call);
        signal?.removeEventListener("abort", abort);
        settle(value);
      };
      const call = { method, args: args.map(copy), resolve: finishing(resolve), reject: finishing(reject) };
      this.#calls.add(call);
      signal?.addEventListener("abort", abort);
      if (!this.#resuming) this.#issue(call);
      else if (signal?.aborted) abort();
    });
  }

  /** @param {Call} call */
  #issue({ method, args, resolve, reject }) {
    const { suspensions } = this.#events;
    const isCurrent = () => suspensions === this.#events.suspensions;
    /** @type {Promise<unknown>} */
    const result = Reflect.get(this.#node, method).apply(this.#node, args);
    result.then((value) => (isCurrent() || !BOUND.includes(method)) && resolve(value), (error) => isCurrent() && reject(error));
  }

  /** @type {WebNode["sendLive"]} */
  async sendLive(to, namespace, body) {
    if (!this.#resuming) return this.#node.sendLive(to, namespace, body);
    if (this.#end) throw this.#end;
    this.#skipped.add(to, namespace);
  }

  status() {
    const status = this.#node.status();
    if (!this.#resuming) return status;
    delete status.error;
    if (this.#end && !this.#closing.signal.aborted) status.error = this.#end;
    return { ...status, links: [], peers: status.peers.map((peer) => ({ ...peer, linked: false })) };
  }

  wake() {
    this.#node.wake();
  }

  async close() {
    this.#closing.abort();
    if (!this.#resuming) await this.#node.close();
    if (!this.#resuming) return;
    this.#endUnlessWriting();
    await this.#resuming;
  }
}

/**
 * After a suspension, fetches the file again and skips what was read.
 * @param {(signal: AbortSignal | undefined) => Promise<WebFetch>} start
 * @param {{ suspensions: number }} events
 * @param {AbortSignal | undefined} signal
 * @returns {Promise<WebFetch>}
 */
export async function fetchResumably(start, events, signal) {
  let source = await start(signal);
  const { name, size, hash, from } = source;
  let { suspensions } = events;
  let [position, read] = [0, 0];
  return {
    name, size, hash, from,
    free: () => source.free(),
    async next(signal) {
      for (;;) {
        if (suspensions !== events.suspensions) {
          const stale = source;
          source = await start(signal);
          stale.free();
          [suspensions, position] = [events.suspensions, 0];
          if (source.hash !== hash) throw new OverlaneError("node/suspended", "usage", "the file changed while the page was suspended");
        }
        try {
          const part = await source.next(signal);
          if (!part) return undefined;
          const unread = (position += part.length) - read;
          if (unread <= 0) continue;
          read = position;
          return part.subarray(part.length - unread);
        } catch (error) {
          if (suspensions === events.suspensions) throw error;
        }
      }
    },
  };
}
