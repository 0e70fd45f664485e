// Runs a handler over leased messages, in a tab and in Node.js. A message is acknowledged only after its handler has
// returned. A worker ends only when it is asked to, or with a logged error.
import { requireInteger } from "./options.js";

/** @import { ConsumeOptions, Consumer, Message } from "./records.js" */

/**
 * @typedef {object} Source A consumer on a node.
 * @property {() => any} take Returns the next leased message, if there is one.
 * @property {boolean} hasUnread Whether it has leased messages that `take` has not returned.
 * @property {(limits: { max: number }, waitMs: number | undefined, handled: string[]) => Promise<{ leased: number, retryInMs?: number }>} poll
 * First acknowledges the handled messages, in the same commit.
 * @property {() => unknown} stop Ends the wait of `poll`.
 */
/**
 * Sees each call that settles a message, and starts it.
 * @typedef {(isFailure: boolean, start: () => Promise<void>) => Promise<void>} Track
 */
/** @typedef {Omit<Message, "mail">} Job */

export const BATCH_MAX = 8192;
/** A longer timer would fire at once. */
export const TIMER_MAX_MS = 2 ** 31 - 1;
/** An idle timeout waits for a retry that is due within this time, as `recv --timeout` does. */
const RETRY_AWAITED_MS = 300_000;
const RETRY_DELAY_MAX_MS = 30 * 86_400_000;
/** The shortest interval between two polls that find nothing. */
const IDLE_POLL_MS = 200;

/** @param {number} ms */
export const sleep = (ms) => new Promise((resolve) => void setTimeout(resolve, ms));

/**
 * A handler throws this to retry its message after `delayMs` instead of with backoff. It counts a failure. Any other
 * error fails a request at once.
 */
export class Retry extends Error {
  /**
   * @param {number} delayMs
   * @param {string} [reason]
   */
  constructor(delayMs, reason = "the handler asked for a retry") {
    super(reason);
    this.name = "Retry";
    this.delayMs = delayMs;
  }
}

/**
 * A handler throws this to answer a request with an error. The caller gets `request/failed` with the reason at once, and
 * the request is not retried. For any other message, this is an ordinary failure.
 */
export class ErrorReply extends Error {
  /** @param {string} reason */
  constructor(reason) {
    super(reason);
    this.name = "ErrorReply";
  }
}

/** Leases messages for a handler, and settles each by its result. A subclass connects it to a node. */
export class Worker {
  #handler;
  #remaining;
  #jobEnded = () => {};
  /** @type {Map<string, any>} */
  #startedBeforePoll = new Map();
  /** @type {any[]} The messages whose handlers have returned. The next poll acknowledges them, if it follows at once. */
  #handled = [];
  /** Whether `drain` goes on as soon as a job ends, and so sees to its acknowledgement. */
  #isTaking = false;
  /** @type {Set<Promise<unknown>>} */
  #acknowledgements = new Set();
  /** @protected @type {Set<Promise<unknown>>} Each job calls the handler and settles its message. */
  jobs = new Set();
  /** @protected @type {Set<Promise<unknown>>} */
  handlers = new Set();
  /** @protected @type {Map<string, any>} The messages that have reached the handler, and are not settled. */
  started = new Map();
  /** @protected */
  stopping = false;
  /** @protected @type {unknown} */
  error;
  /** @type {Promise<void>} Settles when the worker has stopped. */
  done = Promise.resolve();

  /**
   * @param {(message: any, context: { signal: AbortSignal }) => unknown} handler
   * @param {ConsumeOptions} options
   */
  constructor(handler, options) {
    if (typeof handler !== "function") throw new TypeError("consume takes a function first, and then its options");
    requireInteger("concurrency", options.concurrency, 1, BATCH_MAX);
    requireInteger("prefetch", options.prefetch, 1, BATCH_MAX);
    requireInteger("count", options.count, 1, Number.MAX_SAFE_INTEGER);
    requireInteger("timeLimitMs", options.timeLimitMs, 1, TIMER_MAX_MS);
    requireInteger("idleTimeoutMs", options.idleTimeoutMs, 0, TIMER_MAX_MS);
    options.signal?.throwIfAborted();
    this.#handler = handler;
    /** @protected */
    this.options = options;
    this.#remaining = options.count ?? Infinity;
  }

  /**
   * Resolves when the node has accepted the consumer.
   * @param {Set<any>} workers Has this worker while it runs.
   * @returns {Promise<Consumer>}
   */
  start(workers) {
    return new Promise((resolve, reject) => {
      const { signal } = this.options, halt = () => this.halt();
      let hasOpened = false;
      const opened = () => {
        hasOpened = true;
        resolve({ wait: () => this.done, stop: () => this.stop() });
      };
      signal?.addEventListener("abort", halt);
      this.done = this.run(opened).then(() => {
        if (!this.error) return;
        if (hasOpened) console.error(`overlane: the consumer has stopped: ${this.error}`);
        throw this.error;
      }).finally(() => signal?.removeEventListener("abort", halt));
      workers.add(this);
      void this.done.then(opened, reject).then(() => workers.delete(this));
    });
  }

  async stop() {
    this.halt();
    await this.done;
  }

  /**
   * Opens a consumer, calls `opened`, and drains it. Resolves when the last job has ended.
   * @abstract
   * @protected
   * @param {() => void} opened
   */
  async run(opened) {
    opened();
  }

  /**
   * Starts no further job.
   * @protected
   * @param {unknown} [error]
   */
  halt(error) {
    this.error ??= error;
    this.stopping = true;
  }

  /**
   * @protected
   * @param {Job} message
   * @param {{ signal: AbortSignal }} context
   * @returns {unknown}
   */
  callHandler(message, context) {
    return this.#handler.call(undefined, message, context);
  }

  /**
   * @abstract
   * @protected
   * @param {string[]} ids
   * @returns {Promise<unknown>}
   */
  acknowledge(ids) {
    return Promise.resolve(ids);
  }

  /**
   * Resolves when the running jobs have ended, and their results are recorded.
   * @protected
   */
  async settled() {
    await Promise.all(this.jobs);
    await Promise.all(this.#acknowledgements);
  }

  #acknowledgeHandled() {
    const handled = this.#handled.splice(0);
    if (handled.length === 0) return;
    const done = this.acknowledge(handled.map(({ id }) => id)).catch((error) => this.halt(error)).then(() => {
      for (const received of handled) this.#forget(received);
      this.#acknowledgements.delete(done);
    });
    this.#acknowledgements.add(done);
  }

  /** @param {any} received */
  #forget(received) {
    if (this.started.get(received.id) === received) this.started.delete(received.id);
  }

  /**
   * Describes a value that may have no text.
   * @protected
   * @param {unknown} value
   */
  inspect(value) {
    try {
      return typeof value === "object" ? JSON.stringify(value) : String(value);
    } catch {
      return "an object";
    }
  }

  /**
   * Handles the messages of one consumer until the worker halts.
   * @protected
   * @param {Source} source
   * @param {(received: any, track: Track) => Job} toMessage
   */
  async drain(source, toMessage) {
    const { concurrency = 1, prefetch = 1 } = this.options;
    try {
      while (!this.stopping) {
        this.#isTaking = true;
        if (this.jobs.size >= Math.min(concurrency, this.#remaining)) {
          // Messages that were leased together are acknowledged together.
          if (!source.hasUnread) this.#acknowledgeHandled();
          await new Promise((resolve) => (this.#jobEnded = () => resolve(undefined)));
          continue;
        }
        const received = source.take(), started = this.#startedBeforePoll.get(received?.id);
        if (!received) await this.#poll(source, Math.min(Math.max(prefetch, concurrency), this.#remaining) - this.jobs.size);
        // A restarted node offers the messages that are still being handled here.
        else if (started) started.lease = received.lease;
        else this.#startJob(received, toMessage);
      }
    } finally {
      this.#isTaking = false;
      this.#acknowledgeHandled();
    }
  }

  /**
   * @param {Source} source
   * @param {number} max
   */
  async #poll(source, max) {
    const { idleTimeoutMs } = this.options, wasIdle = this.jobs.size === 0;
    this.#startedBeforePoll = new Map(this.started);
    this.#isTaking = false;
    const handled = this.#handled.splice(0);
    // Only the response confirms the acknowledgement, so it must come soon.
    const isBrief = handled.length > 0 && (idleTimeoutMs ?? Infinity) > IDLE_POLL_MS;
    const waitMs = isBrief ? IDLE_POLL_MS : idleTimeoutMs;
    const { leased, retryInMs = Infinity } = await source.poll({ max }, waitMs, handled.map(({ id }) => id)).catch((error) => {
      this.#handled.push(...handled);
      throw error;
    });
    for (const received of handled) this.#forget(received);
    if (isBrief || idleTimeoutMs === undefined || leased > 0) return;
    if (wasIdle && retryInMs > RETRY_AWAITED_MS) this.halt();
    else if (idleTimeoutMs < IDLE_POLL_MS) await sleep(IDLE_POLL_MS);
  }

  /**
   * @param {any} received
   * @param {(received: any, track: Track) => Job} toMessage
   */
  #startJob(received, toMessage) {
    this.started.set(received.id, received);
    const job = this.#handle(received, toMessage).catch((error) => this.halt(error)).then((needsAck) => {
      if (needsAck) this.#handled.push(received);
      else this.#forget(received);
      if (!this.#isTaking) this.#acknowledgeHandled();
      this.jobs.delete(job);
      this.#jobEnded();
    });
    this.jobs.add(job);
  }

  /**
   * Calls the handler, and settles the message. Resolves to true instead if that only takes an acknowledgement.
   * @param {any} received
   * @param {(received: any, track: Track) => Job} toMessage
   * @returns {Promise<boolean | void>}
   */
  async #handle(received, toMessage) {
    /** @type {Promise<void> | undefined} A handler may settle its message itself. */
    let settled;
    let failed = false, needsAck = false;
    const message = toMessage(received, (isFailure, start) => {
      if (isFailure && !failed) {
        failed = true;
        this.started.delete(received.id);
        this.#startedBeforePoll.delete(received.id);
      }
      return (settled = start());
    });
    try {
      try {
        /** @type {any} */
        const result = await this.#invoke(message);
        if (settled) await settled.catch((error) => error.code === "request/not_waiting" || Promise.reject(error));
        else if (message.request) await message.reply(result?.body ?? result ?? "", { headers: result?.headers });
        else needsAck = true;
      } catch (error) {
        if (!(error instanceof ErrorReply && message.request)) throw error;
        // The handler's own error says more than the failure to send it.
        await message.replyError(error.message).catch(() => Promise.reject(error));
      }
    } catch (error) {
      if (error instanceof Retry) return message.nack({ delayMs: this.#retryDelay(error.delayMs), reason: error.message });
      console.error(`overlane: attempt ${message.attempt} of message ${message.id} failed:`, error);
      return message.nack({ reason: error instanceof Error ? `${error.name}: ${error.message}` : this.inspect(error) });
    }
    if (!failed && --this.#remaining === 0) this.halt();
    return needsAck;
  }

  /**
   * A delay that the node accepts. Without a number, the message is retried with backoff.
   * @param {number} ms
   */
  #retryDelay(ms) {
    if (!Number.isNaN(Number(ms))) return Math.round(Math.min(Math.max(Number(ms), 0), RETRY_DELAY_MAX_MS));
    console.warn(`overlane: the retry delay ${this.inspect(ms)} is not a number of milliseconds`);
  }

  /** @param {Job} message */
  async #invoke(message) {
    const { timeLimitMs } = this.options, limit = new AbortController();
    let timer;
    const result = new Promise((resolve, reject) => {
      const expire = () => {
        limit.abort(new DOMException(`the handler exceeded its time limit of ${timeLimitMs} ms`, "TimeoutError"));
        reject(limit.signal.reason);
      };
      if (timeLimitMs !== undefined) timer = setTimeout(expire, timeLimitMs);
      // Node.js creates a controller's signal at its first use, which is costly, and few handlers use it.
      const context = { get signal() { return limit.signal; } };
      Promise.resolve(this.callHandler(message, context)).then(resolve, reject);
    });
    this.handlers.add(result);
    try {
      return await result;
    } finally {
      clearTimeout(timer);
      this.handlers.delete(result);
    }
  }
}

/**
 * Returns all parked messages of a node to its receive queue, each once, and resolves to their number.
 * @param {{ queue(options: object): Promise<{ id: string }[]>, retry(ids: string[]): Promise<void> }} node
 * @param {import("./records.js").Selection} selection
 */
export async function retryParked(node, selection) {
  for (const retried = new Set(); ;) {
    const parked = await node.queue({ ...selection, parked: true, limit: BATCH_MAX });
    const ids = parked.map(({ id }) => id).filter((id) => !retried.has(id));
    if (ids.length === 0) return retried.size;
    await node.retry(ids);
    for (const id of ids) retried.add(id);
  }
}
