// Leases and settles the messages of a node in a browser.
import { decodeText, oversizedReply } from "./bodies.js";
import { call, hasCode } from "./errors.js";
import { refuseUnknown } from "./options.js";
import { sleep, Worker } from "./worker.js";

/** @import { Received, WebNode } from "./bindings.js" */
/** @import { BodyReader } from "./bodies.js" */
/** @import { Events } from "./events.js" */
/** @import { Body, ConsumeOptions, Handler, Message, ReceiveOptions } from "./records.js" */
/** @import { Track } from "./worker.js" */

/** How long `stop` waits for handlers. A page cannot tell whether one of them is its caller, and so waits for it. */
const HANDLER_WAIT_MS = 1000;

/** A consumer on the node. Its untimed leases last until `close`, or until the page ends. */
export class Consumer {
  #node;
  #events;
  #bodies;
  #request;
  /** @type {Received[]} Leased messages that the application has not seen. */
  #unread = [];
  #leasedAt = 0;
  #suspensions = 0;
  #stopped = false;
  /** @type {AbortController | undefined} */
  #polling;

  /**
   * @param {{ node: WebNode, events: Events, bodies: BodyReader }} context
   * @param {ReceiveOptions & { consumer: number, prefetch?: number | undefined }} request
   */
  constructor({ node, events, bodies }, request) {
    this.#node = node;
    this.#events = events;
    this.#bodies = bodies;
    this.#request = request;
  }

  get hasUnread() {
    return this.#unread.length > 0;
  }

  /** @param {string[]} ids */
  acknowledge(ids) {
    return call(() => this.#node.settle(ids, "ack"));
  }

  /** Returns the next prefetched message, if its lease is certain to last. */
  take() {
    if (this.#events.ended || this.#suspensions !== this.#events.suspensions) this.#unread = [];
    const { leases } = this.#node;
    if (leases && !leases.areCertain()) return undefined;
    for (let received; (received = this.#unread.shift());) {
      if (leases && !leases.has(received)) continue;
      // The node deletes a request that has expired while it waited here.
      if (received.timeoutMs === undefined || (received.timeoutMs -= performance.now() - this.#leasedAt) > 0) return received;
    }
  }

  /**
   * Waits for the next message.
   * @param {number | undefined} limit How many to lease at once.
   * @param {AbortSignal | undefined} signal
   */
  async next(limit, signal) {
    for (;;) {
      const received = this.take();
      if (received) return received;
      await this.#lease(limit, true, signal);
    }
  }

  /**
   * @param {number | undefined} limit
   * @param {boolean} wait
   * @param {AbortSignal} [signal]
   */
  async #lease(limit, wait, signal) {
    if (this.#unread.length > 0) return this.#node.leases?.confirm(signal);
    this.#unread = await call(() => this.#node.receive({ ...this.#request, limit, wait }, signal));
    [this.#leasedAt, this.#suspensions] = [performance.now(), this.#events.suspensions];
  }

  /**
   * @param {{ max: number }} limits
   * @param {number | undefined} waitMs
   * @param {string[]} handled The messages to acknowledge first.
   * @returns {Promise<{ leased: number, retryInMs?: number }>}
   */
  async poll({ max }, waitMs, handled) {
    const polling = (this.#polling = new AbortController());
    // Both calls reach the node before its next round, and so share a commit.
    const acknowledged = handled.length > 0 ? this.acknowledge(handled) : undefined;
    if (waitMs !== undefined) void this.#abortWhenIdle(waitMs, polling);
    const leasing = this.#lease(max, true, polling.signal).catch((error) => error === polling.signal.reason || Promise.reject(error));
    await Promise.all([acknowledged, leasing]).finally(() => polling.abort());
    // A short wait can end before the node has looked.
    if (this.#unread.length === 0 && !this.#stopped) await this.#lease(max, false);
    const leased = this.#unread.length;
    return leased > 0 || this.#stopped ? { leased } : { leased, retryInMs: await this.nextRetry() };
  }

  /**
   * The idle time begins once the node has read its inbox. A limit of zero never waits.
   * @param {number} waitMs
   * @param {AbortController} polling
   */
  async #abortWhenIdle(waitMs, polling) {
    // The receive reports any failure. A node that another tab runs may be too old for this call.
    if (waitMs > 0) await this.#node.ready(polling.signal).catch(() => {});
    if (polling.signal.aborted) return;
    const timer = setTimeout(() => polling.abort(), waitMs);
    polling.signal.addEventListener("abort", () => clearTimeout(timer));
  }

  /** Resolves to the time until the next retry of a selected message, if there is one. */
  nextRetry() {
    return call(() => this.#node.nextRetry(this.#request));
  }

  /** Ends the wait of `poll`. */
  stop() {
    this.#stopped = true;
    this.#polling?.abort();
  }

  /** Returns the prefetched messages to the queue, and counts no attempt. */
  async giveBack() {
    const ids = this.#unread.splice(0).map(({ id }) => id);
    // This fails only if the node has stopped, which returns the messages too.
    if (ids.length > 0) await this.#node.settle(ids, "unread", this.#request.consumer).catch(() => {});
  }

  /** @param {boolean} isFailure Whether the oldest unanswered message counts as failed. */
  async close(isFailure) {
    const end = isFailure ? "closeConsumer" : "releaseConsumer";
    await Promise.allSettled([this.giveBack(), this.#node[end](this.#request.consumer)]);
  }

  /**
   * Gives a leased message its methods.
   * @param {Received} received
   * @param {Track} [track] A worker's. A reply that comes too late then only logs a warning.
   * @returns {Message}
   */
  message(received, track) {
    const node = this.#node, { id } = received;
    /** @type {(isFailure: boolean, operation: () => Promise<unknown>) => Promise<void>} */
    const settle = (isFailure, operation) => {
      const start = async () => void (await call(operation));
      return track ? track(isFailure, start) : start();
    };
    /** @type {(body: Body, options: object) => Promise<void>} */
    const reply = (body, options) => (
      this.#bodies.submit([body], ([body]) => settle(false, () => node.reply(id, { ...options, body }))).catch((error) => {
        if (!track || !received.request || !hasCode(error, "request/not_waiting")) throw error;
        console.warn(`overlane: request ${id} expired before its reply`);
      })
    );
    return {
      ...received,
      text: () => decodeText(received.body),
      ack: () => settle(false, () => this.acknowledge([id])),
      reply: async (body, { headers, ...unknown } = {}) => {
        refuseUnknown("reply", unknown);
        const reason = oversizedReply(body);
        if (reason) await reply(reason, { failed: true });
        await reply(body, { headers });
      },
      replyError: (reason) => reply(String(reason), { failed: true }),
      nack: async ({ delayMs, reason, unread, park, ...unknown } = {}) => {
        refuseUnknown("nack", unknown);
        const failed = settle(true, () => node.nack([received.lease], { delayMs, reason, unread, park }));
        // The prefetched messages wait behind the retry.
        await Promise.all([failed, this.#request.unordered || this.giveBack()]);
      },
      extend: async (leaseMs) => (await call(() => node.extend([received.lease], leaseMs))).length === 0,
    };
  }
}

export class TabWorker extends Worker {
  #consumer;

  /**
   * @param {Consumer} consumer
   * @param {Handler} handler
   * @param {ConsumeOptions} options
   */
  constructor(consumer, handler, options) {
    super(handler, options);
    this.#consumer = consumer;
  }

  /** Whether a handler is running. */
  get isBusy() {
    return this.handlers.size > 0;
  }

  async stop() {
    this.halt();
    await Promise.race([this.done, sleep(HANDLER_WAIT_MS)]);
    if (!this.isBusy) await this.done;
  }

  /** @param {unknown} [error] */
  halt(error) {
    super.halt(error);
    this.#consumer.stop();
  }

  /** @param {() => void} opened */
  async run(opened) {
    const consumer = this.#consumer;
    try {
      // The node checks the selection.
      await consumer.nextRetry();
      opened();
      await this.drain(consumer, (received, track) => consumer.message(received, track));
    } catch (error) {
      this.halt(error);
    }
    await Promise.all([consumer.giveBack(), this.settled()]);
    await consumer.close(false);
  }

  /** @param {string[]} ids */
  acknowledge(ids) {
    return this.#consumer.acknowledge(ids);
  }
}
