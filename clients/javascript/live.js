// The listener for live messages, which tabs and the daemon's client share.
import { decodeText } from "./bodies.js";
import { OverlaneError } from "./errors.js";

/** @import { Body, Listener, LiveMessage } from "./records.js" */
/** @typedef {Omit<LiveMessage, "text">} LiveFields */
/** @typedef {{ stream: number, index: number }} Position */
/** @typedef {LiveFields & Position} LiveReport A message as the node reports it. */
/**
 * What a listener has read, and the application has not. `interrupt` says that the connection to the node has ended.
 * @template Report, Item
 * @typedef {{ push(report: Report): void, interrupt(): void, shift(): Item | undefined }} Unread
 */
/**
 * Calls `listening` once the listener is in effect, and `push` with each report, until the signal aborts.
 * @template Report
 * @typedef {{ push(report: Report): void, interrupt(): void, listening(): void, signal: AbortSignal }} Sink
 */

export const LIVE_BODY_MAX_BYTES = 16 << 10;
/** A listener keeps this many messages of each sender. */
export const LISTENER_MESSAGES_MAX = 64;
/** The most that a listener keeps of all senders together. */
export const LISTENER_MAX_BYTES = 64 << 20;
const MESSAGE_OVERHEAD_BYTES = 512;
/** A listener remembers its position in the streams of this many senders. */
const SENDERS_MAX = 8192;
/** After the event loop has been blocked this long, a reader first waits until no more messages arrive for a moment. */
const BLOCKED_MS = 50;
const QUIET_MS = 5;
const CATCH_UP_MAX_MS = 250;

const encoder = new TextEncoder();

/** @param {LiveFields} message */
const cost = (message) => message.body.length + MESSAGE_OVERHEAD_BYTES;

/** @param {unknown} namespace */
export function requireNamespace(namespace) {
  if (typeof namespace !== "string") throw new TypeError('live takes a namespace, as in live("pose")');
}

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

/** Keeps the newest messages of each sender, who take turns. It counts `missed` from their positions, which outlast the node. */
export class LiveBuffer {
  #kept;
  /** @type {Map<string, LiveReport[]>} No list is empty. The first sender has the next turn. */
  #senders = new Map();
  #bytes = 0;
  /** @type {Map<string, Position | null>} Where each sender's next message would have missed nothing. The least recent comes first. */
  #expected = new Map();
  /** Whether a sender that is not listed there may have had messages of which the node's count knows nothing. */
  #hasGap = false;

  /** @param {boolean} [latest] */
  constructor(latest = false) {
    this.#kept = latest ? 1 : LISTENER_MESSAGES_MAX;
  }

  /** @param {LiveReport} message */
  push(message) {
    const { from, missed, stream, index } = message;
    if (!this.#expected.has(from)) {
      const isKnown = missed !== null && (missed === index || !this.#hasGap);
      this.#expect(from, isKnown ? { stream, index: index - missed } : null);
    }
    const waiting = this.#senders.get(from) ?? [];
    this.#senders.set(from, waiting);
    waiting.push(message);
    this.#bytes += cost(message);
    while (waiting.length > this.#kept || (waiting.length > 1 && this.#bytes > LISTENER_MAX_BYTES)) this.#take(waiting);
    if (this.#bytes > LISTENER_MAX_BYTES) this.#makeRoom();
  }

  interrupt() {
    this.#hasGap = true;
  }

  /**
   * @param {string} from
   * @param {Position | null} position
   */
  #expect(from, position) {
    this.#expected.delete(from);
    this.#expected.set(from, position);
    if (this.#expected.size <= SENDERS_MAX) return;
    const [oldest] = this.#expected.keys();
    this.#expected.delete(oldest);
    this.#hasGap = true;
  }

  /** @param {LiveReport[]} waiting */
  #take(waiting) {
    const [oldest] = waiting.splice(0, 1);
    this.#bytes -= cost(oldest);
    return oldest;
  }

  /** Keeps only the newest message of as many senders as it takes. If that is not enough, the first senders lose that too. */
  #makeRoom() {
    for (const waiting of this.#senders.values()) {
      if (this.#bytes <= LISTENER_MAX_BYTES) return;
      while (waiting.length > 1) this.#take(waiting);
    }
    for (const [from, waiting] of this.#senders) {
      if (this.#bytes <= LISTENER_MAX_BYTES) return;
      this.#take(waiting);
      this.#senders.delete(from);
    }
  }

  /** @returns {LiveMessage | undefined} */
  shift() {
    for (const [from, waiting] of this.#senders) {
      const { stream, index, ...message } = this.#take(waiting);
      this.#senders.delete(from);
      if (waiting.length > 0) this.#senders.set(from, waiting);
      const expected = this.#expected.get(from);
      this.#expect(from, { stream, index: index + 1 });
      const missed = expected?.stream === stream && expected.index <= index ? index - expected.index : null;
      return { ...message, missed, text: () => decodeText(message.body) };
    }
  }
}

/**
 * Starts a listener at once, and not only at the first `next`.
 * @template Report, Item
 * @param {Unread<Report, Item>} buffer
 * @param {(sink: Sink<Report>) => Promise<unknown>} feed
 * If it resolves, the iteration ends. If it rejects, the iteration throws that error. The buffered messages come first.
 * @param {AbortSignal} [signal]
 * @returns {Listener<Item>}
 */
export function startListener(buffer, feed, signal) {
  const stopping = new AbortController();
  /** @type {(() => void)[]} */
  const readers = [];
  /** @type {{ error?: unknown } | undefined} */
  let end;
  /** Whether the application has ended it, and wants no buffered items. */
  let isStopped = false;
  /** When the event loop last ran the feed, and how many reports that has brought. */
  let ranAt = performance.now(), reports = 0;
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
    isStopped = true;
    finish(result);
  };
  const abort = () => stop({ error: signal?.reason });
  const push = (/** @type {Report} */ report) => {
    if (end) return;
    ranAt = performance.now();
    reports += 1;
    buffer.push(report);
    wake();
  };
  const interrupt = () => {
    if (end) return;
    buffer.interrupt();
    wake();
  };
  /** A loop that does synchronous work runs only microtasks, so newer messages have waited in the socket and the node. */
  const catchUp = async () => {
    const blockedMs = performance.now() - ranAt;
    if (blockedMs < BLOCKED_MS || end) return;
    const until = performance.now() + Math.min(blockedMs / 4, CATCH_UP_MAX_MS);
    let before;
    do {
      before = reports;
      await new Promise((resolve) => setTimeout(resolve, QUIET_MS));
    } while (reports !== before && performance.now() < until);
    ranAt = performance.now();
  };
  /** @type {Promise<void> | undefined} Calls of `next` that overlap share one wait, which keeps their order. */
  let catchingUp;

  signal?.addEventListener("abort", abort);
  if (signal?.aborted) abort();
  else feed({ push, interrupt, listening, signal: stopping.signal }).then(() => finish({}), (error) => finish({ error }));

  return {
    ready,
    close: () => stop({}),
    async next() {
      await (catchingUp ??= catchUp().finally(() => (catchingUp = undefined)));
      for (;;) {
        const value = isStopped ? undefined : buffer.shift();
        if (value) return { done: false, value };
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
