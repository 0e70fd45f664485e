import { OverlaneError } from "../errors.js";
import { duration } from "./api.js";

/** @import { ReceiveOptions } from "../records.js" */
/** @import { Api } from "./api.js" */

/** A consumer on the daemon. Its untimed leases last until `close`. */
export class Consumer {
  #api;
  #name = "";
  #hangUp = () => {};
  #closed = false;
  /** @type {Promise<unknown> | undefined} */
  #polling;
  /** @type {Promise<unknown> | undefined} */
  #returning;
  /** @type {any[]} Leased messages that the application has not seen. */
  #unread = [];
  #leasedAt = 0;

  /** @param {Api} api */
  constructor(api) {
    this.#api = api;
  }

  /** @param {ReceiveOptions} options */
  async open({ from, namespace, unordered, leaseMs }) {
    const query = { from, namespace, unordered, lease: duration(leaseMs) };
    const response = await this.#api.stream("GET", "/v1/consumer", { query });
    this.#hangUp = () => response.destroy();
    // A `for await` would close the response when it ends.
    const chunks = response[Symbol.asyncIterator]();
    const read = () => chunks.next().then((it) => it.value, () => undefined);
    let line = "";
    while (!line.endsWith("\n")) {
      const chunk = await read();
      if (!chunk) throw new OverlaneError("api/stopping", "unreachable", "the node is stopping");
      line += chunk;
    }
    this.#name = JSON.parse(line).consumer;
    // The response ends when the daemon stops, and so do the leases.
    void read().then(() => this.giveBack());
  }

  /**
   * Resolves to the next message as the daemon describes it, or to undefined after `close`.
   * @param {{ max: number, max_unacked?: number }} limits
   * @param {AbortSignal | undefined} signal
   * @returns {Promise<any>}
   */
  async next(limits, signal) {
    const stop = () => this.#stop();
    signal?.addEventListener("abort", stop);
    try {
      for (;;) {
        signal?.throwIfAborted();
        if (this.#closed) return undefined;
        const message = this.#unread.shift();
        if (!message) await (this.#polling = this.#poll(limits));
        else if (message.timeout_ms === undefined) return message;
        // The node deletes a request that has expired while it waited here.
        else if ((message.timeout_ms -= performance.now() - this.#leasedAt) > 0) return message;
      }
    } finally {
      signal?.removeEventListener("abort", stop);
    }
  }

  /** @param {{ max: number, max_unacked?: number }} limits */
  async #poll(limits) {
    await this.#returning;
    const query = { consumer: this.#name, wait: "1h", ...limits };
    this.#unread = (await this.#api.call("POST", "/v1/receive", { query })).messages;
    this.#leasedAt = performance.now();
  }

  /** Ends the wait on the daemon. Hanging up could lose a response, whose messages would count as failed. */
  #stop() {
    return this.#api.call("POST", "/v1/consumer/stop", { query: { consumer: this.#name } }).catch(() => {});
  }

  /**
   * Returns the prefetched messages to the queue, and counts no attempt. Nothing more is leased until then.
   * @param {Promise<unknown>} [after]
   * @returns {Promise<unknown>}
   */
  giveBack(after) {
    const ids = this.#unread.splice(0).map((it) => it.lease);
    const nack = () => ids.length > 0 && this.#api.call("POST", "/v1/nack", { query: { unread: true }, json: { ids } });
    // This fails only if the daemon has stopped, which returns the messages too.
    return (this.#returning = Promise.allSettled([this.#returning, after]).then(nack).catch(() => {}));
  }

  async close() {
    this.#closed = true;
    await Promise.allSettled([this.#stop(), this.#polling]);
    await this.giveBack();
    this.#hangUp();
  }
}
