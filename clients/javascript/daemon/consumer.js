import { GRACE_MS, duration, unlessAborted } from "./api.js";

/** @import { Api, Call } from "./api.js" */
/** @import { ReceiveOptions } from "./records.js" */

const POLL_MS = 3_600_000;
const ADAPTIVE_BATCH_MAX = 64;
/** Batches grow while they are handled within this time. A slow reader thus leaves the backlog to other consumers. */
const BATCH_MS = 100;

/** A consumer on the daemon. Its untimed leases last until `close`. */
export class Consumer {
  #api;
  #abandon;
  #name = "";
  #closed = false;
  /** @type {Promise<unknown> | undefined} */
  #polling;
  /** @type {Promise<unknown> | undefined} */
  #returning;
  /** @type {any[]} Leased messages that the application has not seen. */
  #unread = [];
  #leased = 0;
  #leasedAt = 0;
  hangUp = () => {};
  /** @type {Promise<unknown>} Resolves when the leases have ended. */
  ended = Promise.resolve();

  /**
   * @param {Api} api
   * @param {AbortController} [abandon] Ends every call to a daemon that does not answer.
   */
  constructor(api, abandon = new AbortController()) {
    this.#api = api;
    this.#abandon = abandon;
  }

  /** @param {ReceiveOptions} options */
  async open({ from, namespace, unordered, leaseMs, name, signal }) {
    const query = { from, namespace, unordered, name, lease: duration(leaseMs) };
    const opening = this.#api.subscribe("GET", "/v1/consumer", { query, signal: this.#abandon.signal });
    const { report, ended, close } = await unlessAborted(opening, signal);
    [this.#name, this.hangUp, this.ended] = [report.consumer, close, ended];
    // The response ends when the daemon stops, and so do the leases.
    void ended.then(() => this.giveBack());
  }

  /**
   * Resolves to the next message as the daemon describes it, or to undefined after `close`.
   * @param {{ max?: number, max_unacked?: number }} limits Without `max`, batches follow the reader's speed.
   * @param {AbortSignal | undefined} signal After it has aborted, the consumer must be closed.
   * @returns {Promise<any>}
   */
  async next(limits, signal) {
    for (;;) {
      signal?.throwIfAborted();
      if (this.#closed) return undefined;
      const message = this.take();
      if (message) return message;
      const fitting = Math.floor((this.#leased * BATCH_MS) / (performance.now() - this.#leasedAt + 1));
      const max = limits.max ?? Math.max(1, Math.min(fitting, 2 * this.#leased, ADAPTIVE_BATCH_MAX));
      await unlessAborted((this.#polling = this.poll({ ...limits, max })), signal);
    }
  }

  get hasUnread() {
    return this.#unread.length > 0;
  }

  /** @returns {any} The next prefetched message, if there is one. */
  take() {
    for (let message; (message = this.#unread.shift());) {
      // The node deletes a request that has expired while it waited here.
      if (message.timeout_ms === undefined || (message.timeout_ms -= performance.now() - this.#leasedAt) > 0) return message;
    }
  }

  /**
   * @param {{ max: number, max_unacked?: number }} limits
   * @param {number} [waitMs]
   * @param {string[]} [handled] The messages to acknowledge first.
   * @returns {Promise<{ leased: number, retryInMs?: number }>}
   */
  async poll(limits, waitMs = POLL_MS, handled = []) {
    await this.#returning;
    const query = { consumer: this.#name, ack: handled.length > 0 || undefined, ...limits };
    const { messages, retry_in_ms } = await this.#post("/v1/receive", { query, body: handled.join(" "), waitMs });
    [this.#unread, this.#leased, this.#leasedAt] = [messages, messages.length, performance.now()];
    return { leased: this.#leased, retryInMs: retry_in_ms };
  }

  /**
   * @param {string} path
   * @param {Call} call
   */
  #post(path, call) {
    return this.#api.call("POST", path, { ...call, limitMs: Infinity, signal: this.#abandon.signal });
  }

  /** Ends the wait on the daemon. Hanging up could lose a response, whose messages would count as failed. */
  async stop() {
    if (this.#name) await this.#post("/v1/consumer/stop", { query: { consumer: this.#name } }).catch(() => {});
  }

  /**
   * Returns the prefetched messages to the queue, and counts no attempt. Nothing more is leased until then.
   * @param {Promise<unknown>} [after]
   * @returns {Promise<unknown>}
   */
  giveBack(after) {
    const ids = this.#unread.splice(0).map((message) => message.lease);
    const nack = () => ids.length > 0 && this.#post("/v1/nack", { query: { unread: true }, json: { ids } });
    // This fails only if the daemon has stopped, which returns the messages too.
    return (this.#returning = Promise.allSettled([this.#returning, after]).then(nack).catch(() => {}));
  }

  async close() {
    this.#closed = true;
    const limitMs = this.#api.responseTimeoutMs ?? GRACE_MS;
    const abandon = () => this.#abandon.abort(this.#api.unanswered(limitMs)), timer = setTimeout(abandon, limitMs);
    await Promise.allSettled([this.stop(), this.#polling]);
    await this.giveBack();
    clearTimeout(timer);
    this.hangUp();
    // It may still be opening.
    if (!this.#name) abandon();
  }
}
