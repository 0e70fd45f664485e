// The listener for live messages, which tabs and the daemon's client share.
import { decodeText } from "./bodies.js";
import { OverlaneError } from "./errors.js";

/** @import { Body, LiveListener, LiveMessage } from "./records.js" */
/** @typedef {Omit<LiveMessage, "text">} LiveFields */

export const LIVE_BODY_MAX_BYTES = 16 << 10;
/** A listener keeps this many messages of each sender. */
export const LISTENER_MESSAGES_MAX = 64;
/** The most that a listener keeps of all senders together. */
export const LISTENER_MAX_BYTES = 64 << 20;
const MESSAGE_OVERHEAD_BYTES = 512;

const encoder = new TextEncoder();

/** @param {LiveFields} message */
const cost = (message) => message.body.length + MESSAGE_OVERHEAD_BYTES;

/**
 * Checks a body, and returns a copy of its bytes.
 * @param {Exclude<Body, Blob>} body
 * @returns {Uint8Array<ArrayBuffer>}
 */
export function liveBody(body) {
  let bytes;
  if (typeof body === "string") bytes = encoder.encode(body);
  else if (ArrayBuffer.isView(body)) bytes = new Uint8Array(body.buffer, body.byteOffset, body.byteLength);
  else if (body instanceof ArrayBuffer) bytes = new Uint8Array(body);
  else throw new OverlaneError("api/bad_request", "usage", "a live body must be a string or bytes; use JSON.stringify for objects, and arrayBuffer() for a Blob");
  if (bytes.length > LIVE_BODY_MAX_BYTES) {
    const cause = `the body has ${bytes.length} bytes, and a live message holds at most ${LIVE_BODY_MAX_BYTES}`;
    throw new OverlaneError("live/too_large", "usage", `${cause}; send it as an ordinary message`);
  }
  return bytes.slice();
}

/** Keeps the newest messages of each sender, and adds those that it drops to the next one's `missed`. Senders take turns. */
export class LiveBuffer {
  /** @type {Map<string, LiveFields[]>} No list is empty. The first sender has the next turn. */
  #senders = new Map();
  #bytes = 0;

  /** @param {LiveFields} message */
  push(message) {
    const waiting = this.#senders.get(message.from) ?? [];
    this.#senders.set(message.from, waiting);
    waiting.push({ ...message });
    this.#bytes += cost(message);
    while (waiting.length > LISTENER_MESSAGES_MAX || (waiting.length > 1 && this.#bytes > LISTENER_MAX_BYTES)) {
      const [oldest] = waiting.splice(0, 1);
      waiting[0].missed += oldest.missed + 1;
      this.#bytes -= cost(oldest);
    }
    if (this.#bytes > LISTENER_MAX_BYTES) this.#makeRoom();
  }

  /** Keeps only the newest message of as many senders as it takes. If that is not enough, the first senders lose that too. */
  #makeRoom() {
    for (const waiting of this.#senders.values()) {
      if (this.#bytes <= LISTENER_MAX_BYTES) return;
      for (const dropped of waiting.splice(0, waiting.length - 1)) {
        waiting[0].missed += dropped.missed + 1;
        this.#bytes -= cost(dropped);
      }
    }
    while (this.#bytes > LISTENER_MAX_BYTES) this.shift();
  }

  /** @returns {LiveFields | undefined} */
  shift() {
    for (const [from, waiting] of this.#senders) {
      const [message] = waiting.splice(0, 1);
      this.#senders.delete(from);
      if (waiting.length > 0) this.#senders.set(from, waiting);
      this.#bytes -= cost(message);
      return message;
    }
  }
}

/**
 * Starts a listener at once, and not only at the first `next`.
 * @param {(sink: { push(message: LiveFields): void, listening(): void, signal: AbortSignal }) => Promise<unknown>} feed
 * Calls `listening` once the listener is in effect, and `push` with each message, until the signal aborts. If it
 * resolves, the iteration ends. If it rejects, the iteration throws that error. The buffered messages come first.
 * @param {AbortSignal} [signal]
 * @returns {LiveListener}
 */
export function startListener(feed, signal) {
  const buffer = new LiveBuffer();
  const stopping = new AbortController();
  /** @type {(() => void)[]} */
  const readers = [];
  /** @type {{ error?: unknown } | undefined} */
  let end;
  let listening = () => {};
  /** @type {(error: unknown) => void} */
  let refuse = () => {};
  /** @type {Promise<void>} */
  const ready = new Promise((resolve, reject) => {
    listening = resolve;
    refuse = reject;
  });
  // The iteration reports the same error, so a program need not await this.
  ready.catch(() => {});

  const wake = () => readers.splice(0).forEach((resolve) => resolve());
  const finish = (/** @type {{ error?: unknown }} */ result) => {
    end ??= result;
    refuse(end.error ?? new OverlaneError("node/closed", "usage", "the listener is closed"));
    signal?.removeEventListener("abort", abort);
    stopping.abort();
    wake();
  };
  const stop = (/** @type {{ error?: unknown }} */ result) => {
    while (buffer.shift());
    finish(result);
  };
  const abort = () => stop({ error: signal?.reason });
  const push = (/** @type {LiveFields} */ message) => {
    if (end) return;
    buffer.push(message);
    wake();
  };

  signal?.addEventListener("abort", abort);
  if (signal?.aborted) abort();
  else feed({ push, listening, signal: stopping.signal }).then(() => finish({}), (error) => finish({ error }));

  return {
    ready,
    close: () => stop({}),
    async next() {
      for (;;) {
        const message = buffer.shift();
        if (message) return { done: false, value: { ...message, text: () => decodeText(message.body) } };
        if (end && "error" in end) throw end.error;
        if (end) return { done: true, value: undefined };
        await new Promise((resolve) => readers.push(() => resolve(undefined)));
      }
    },
    async return() {
      stop({});
      return { done: true, value: undefined };
    },
    [Symbol.asyncIterator]() {
      return this;
    },
  };
}
