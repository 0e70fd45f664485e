// A worker whose node is a daemon, which may restart or fall silent.
import { AsyncLocalStorage } from "node:async_hooks";
import { setMaxListeners } from "node:events";
import { setTimeout as sleep } from "node:timers/promises";
import { inspect } from "node:util";
import { BodyReader } from "../bodies.js";
import { Worker } from "../worker.js";
import { RECONNECT_MS, isGone } from "./api.js";
import { Consumer } from "./consumer.js";
import { leasedMessage } from "./message.js";

/** @import { ConsumeOptions } from "../records.js" */
/** @import { Job, Track } from "../worker.js" */
/** @import { Call } from "./api.js" */
/** @import { Handler } from "./records.js" */
/** @import { Session } from "./session.js" */

/** How long a stopping worker waits for the daemon after its last handler. */
const STOP_MS = 10_000;

/** @type {AsyncLocalStorage<{ worker: DaemonWorker | undefined }>} Names the worker while its handler runs. */
const running = new AsyncLocalStorage();

export class DaemonWorker extends Worker {
  #session;
  /** @type {Consumer | undefined} */
  #consumer;
  #abandon = new AbortController();

  /**
   * @param {Session} session
   * @param {Handler} handler
   * @param {ConsumeOptions} options
   */
  constructor(session, handler, options) {
    super(handler, options);
    this.#session = session;
    setMaxListeners(0, this.#abandon.signal);
  }

  /** Whether the caller is one of this worker's handlers, which must not wait for it. */
  get isCaller() {
    return running.getStore()?.worker === this;
  }

  async stop() {
    this.halt();
    if (!this.isCaller) await this.done;
  }

  /** @param {unknown} [error] */
  halt(error) {
    const wasStopping = this.stopping;
    super.halt(error);
    if (wasStopping) return;
    void this.#consumer?.stop();
    const { api } = this.#session, limitMs = api.responseTimeoutMs ?? STOP_MS;
    // The handler that is calling may not be in the set yet.
    void sleep(0).then(() => Promise.allSettled(this.handlers)).then(() => sleep(limitMs, undefined, { ref: false })).then(() => {
      this.error ??= api.unanswered(limitMs);
      this.#abandon.abort(api.unanswered(limitMs));
    });
  }

  /** @param {() => void} opened After this call, the worker outlasts restarts of the daemon. */
  async run(opened) {
    let hasOpened = false, connected = false;
    while (!this.stopping) {
      const consumer = (this.#consumer = new Consumer(this.#session.api, this.#abandon));
      try {
        await consumer.open({ ...this.options, signal: undefined });
        hasOpened = connected = true;
        opened();
        void consumer.ended.then(() => this.#keepLeases());
        await this.drain(consumer, (received, track) => this.#message(received, consumer, track));
      } catch (error) {
        if (!hasOpened || !isGone(error)) this.halt(error);
        else if (this.#session.failure) this.halt(this.#session.failure);
        else if (connected && !this.stopping) console.warn(`overlane: the consumer waits for its node: ${error}`);
        connected = false;
      }
      await consumer.giveBack();
      // The leases last while the consumer is open, and a stopping daemon waits for them.
      await Promise.race([this.settled(), consumer.ended]);
      consumer.hangUp();
      if (!this.stopping) await sleep(RECONNECT_MS);
    }
    await this.settled();
  }

  /** @param {string[]} ids */
  acknowledge(ids) {
    return this.#settle("/v1/ack", { body: ids.join(" ") });
  }

  /**
   * @param {Job} message
   * @param {{ signal: AbortSignal }} context
   */
  async callHandler(message, context) {
    /** @type {{ worker: DaemonWorker | undefined }} */
    const caller = { worker: this };
    const end = () => (caller.worker = undefined);
    if (this.options.timeLimitMs !== undefined) context.signal.addEventListener("abort", end);
    try {
      return await running.run(caller, () => super.callHandler(message, context));
    } finally {
      end();
    }
  }

  /** @param {unknown} value */
  inspect(value) {
    return inspect(value);
  }

  /** Keeps the running jobs from other consumers after a restart of the daemon. */
  async #keepLeases() {
    const jobs = [...this.started.values()];
    for (;;) {
      const ids = jobs.filter((job) => this.started.get(job.id) === job).map((job) => job.lease);
      if (ids.length === 0) return;
      const call = { query: { resume: true, lease: "10s" }, json: { ids }, signal: this.#abandon.signal };
      // It fails while the daemon is down.
      await this.#session.api.call("POST", "/v1/extend", call).catch(() => {});
      await sleep(RECONNECT_MS, undefined, { ref: false });
    }
  }

  /**
   * @param {any} received
   * @param {Consumer} consumer
   * @param {Track} track
   */
  #message(received, consumer, track) {
    return leasedMessage(received, {
      api: this.#session.api,
      bodies: new BodyReader(),
      settle: (path, call) => track(path === "/v1/nack", () => this.#settle(path, call)),
      ordered: this.options.unordered ? undefined : consumer,
    });
  }

  /**
   * Repeats the call while the daemon is down, so that a restart does not repeat finished work.
   * @param {string} path
   * @param {Call} call
   */
  async #settle(path, call) {
    const post = () => this.#session.api.call("POST", path, { ...call, limitMs: Infinity, signal: this.#abandon.signal });
    await this.#session.persist(post, () => this.stopping).catch((error) => {
      if (!isGone(error)) throw error;
      console.warn(`overlane: a message was not settled, and may be delivered again: ${error}`);
    });
  }
}
