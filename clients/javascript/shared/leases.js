// The leases that this tab holds on a shared node, so that it can claim them from the next leader.
import { SILENT_TICKS_MAX, TICK_MS } from "./protocol.js";

/** @import { Received } from "../bindings.js" */
/** @import { Claim } from "./protocol.js" */

/** The leader keeps a tab's leases for longer than this after a ping. */
const CERTAIN_MS = (SILENT_TICKS_MAX - 2) * TICK_MS;

/** @param {unknown} token An id or a lease. */
const idOf = (token) => String(token).split(".")[0];

export class Leases {
  /** @type {Map<string, { consumer: number, lease: string, until: number | undefined }>} */
  #held = new Map();
  #confirmedAt = -Infinity;

  /** Whether the leader cannot have given this tab's messages to another. That is unknown after the page has hung. */
  areCertain() {
    return performance.now() - this.#confirmedAt < CERTAIN_MS;
  }

  /** @param {number} at When this tab sent the note that the leader has answered. */
  confirmed(at) {
    this.#confirmedAt = at;
  }

  /** @param {Received} received */
  has({ id, lease }) {
    return this.#held.get(id)?.lease === lease;
  }

  /** @returns {Claim[]} */
  claims() {
    const now = performance.now();
    for (const [id, { until = Infinity }] of this.#held) if (until <= now) this.#held.delete(id);
    return [...this.#held.values()].map(({ consumer, lease, until }) => ({ consumer, lease, leaseMs: until && Math.ceil(until - now) }));
  }

  /** @param {unknown[]} tokens */
  forget(tokens) {
    for (const token of tokens) this.#held.delete(idOf(token));
  }

  /**
   * Notes the effect of a call that has succeeded.
   * @param {string} method
   * @param {any[]} args
   * @param {any} result
   */
  update(method, [first, second], result) {
    const named = () => [...first].filter((lease) => this.#held.get(idOf(lease))?.lease === lease);
    if (method === "receive") {
      const until = first.leaseMs ? performance.now() + first.leaseMs : undefined;
      for (const { id, lease } of result) this.#held.set(id, { consumer: first.consumer, lease, until });
    } else if (method === "extend") {
      for (const held of named().map((lease) => this.#held.get(idOf(lease)))) if (held?.until) held.until = performance.now() + second;
    } else if (method === "closeConsumer" || method === "releaseConsumer") {
      for (const [id, { consumer }] of this.#held) if (consumer === first) this.#held.delete(id);
    } else if (method === "nack") {
      this.forget(named());
    } else if (method === "reply") {
      this.forget([first]);
    } else if (method === "settle" && second !== "retry") {
      this.forget(first);
    }
  }
}
