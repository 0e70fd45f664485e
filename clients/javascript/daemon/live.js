// Live messages through a daemon.
import { OverlaneError } from "../errors.js";
import { LISTENER_MESSAGES_MAX, LiveBuffer, liveBody, requireNamespace, startListener } from "../live.js";
import { refuseUnknown } from "../options.js";
import { PresenceBuffer } from "../presence.js";
import { hasCode, isGone } from "./api.js";
import { liveMessage } from "./reports.js";

/** @import { Unread } from "../live.js" */
/** @import { Abortable, GroupLive, Listener, ListenOptions, Live } from "../records.js" */
/** @import { Session } from "./session.js" */
/** @typedef {{ path: string, query: Record<string, string> }} Target An HTTP route, with the parameters that select a stream. */
/** @typedef {{ target: Target, waiting: Send[], skipped: number }} Route */
/** @typedef {{ key: string, route: Route, body: Uint8Array, calledAt: number, resolve(): void, reject(error: unknown): void }} Send */

const PATH = "/v1/live";
/** A send that has waited this long for the daemon is dropped, unless it is the newest. */
const STALE_MS = 1000;
/** How long the daemon waits for a destination's answer. */
const REACH_MS = 6000;
/** Keeps a proxy from closing a silent stream. */
const HEARTBEAT = "15s";

const closedError = () => new OverlaneError("node/closed", "usage", "this client is closed");

/** The live messages of one client. Sends go to the daemon one at a time, since separate connections could overtake each other. */
export class LiveMessages {
  #session;
  /** @type {Set<Send>} In call order. */
  #sends = new Set();
  /** @type {Map<string, Route>} Those that have waiting or skipped sends. */
  #routes = new Map();
  /** @type {Promise<void> | undefined} */
  #draining;
  /** @type {Set<Listener<unknown>>} */
  #listeners = new Set();
  #closed = false;

  /** @param {Session} session */
  constructor(session) {
    this.#session = session;
  }

  /**
   * @param {string} namespace
   * @returns {Live}
   */
  of(namespace) {
    requireNamespace(namespace);
    const target = (/** @type {string} */ to) => {
      if (typeof to !== "string") throw new TypeError("the destination must be a name or a DID");
      return { path: PATH, query: { to, namespace } };
    };
    return {
      namespace,
      send: async (to, body) => this.#send(target(to), liveBody(body)),
      reach: async (to, options) => (await this.#reach(target(to), options)).reached,
      listen: (options) => this.#listen({ path: PATH, query: { namespace } }, options),
    };
  }

  /**
   * @param {string} group
   * @param {string} namespace
   * @returns {GroupLive}
   */
  ofGroup(group, namespace) {
    requireNamespace(namespace);
    const target = { path: "/v1/groups/live", query: { group, namespace } };
    return {
      namespace,
      send: async (body) => this.#send(target, liveBody(body)),
      reach: async (options) => (await this.#reach(target, options)).listeners,
      listen: (options) => this.#listen(target, options),
    };
  }

  /**
   * @param {string} group
   * @param {AbortSignal | undefined} signal
   */
  presence(group, signal) {
    return this.#stream({ path: "/v1/groups/presence", query: { group } }, new PresenceBuffer(), (line) => line, signal);
  }

  /**
   * @param {string} group
   * @param {AbortSignal | undefined} signal
   * @returns {Promise<string[] | null>}
   */
  async who(group, signal) {
    const { here } = await this.#session.api.call("GET", "/v1/groups/who", { query: { group }, signal, workMs: REACH_MS });
    return here?.map((/** @type {{ member: string }} */ { member }) => member) ?? null;
  }

  /**
   * @param {Target} target
   * @param {Abortable} [options]
   */
  #reach({ path, query }, { signal, ...unknown } = {}) {
    refuseUnknown("reach", unknown);
    return this.#session.api.call("POST", path, { query: { ...query, reach: true }, signal, workMs: REACH_MS });
  }

  /**
   * @param {Target} target
   * @param {Uint8Array} body
   * @returns {Promise<void>}
   */
  #send(target, body) {
    return new Promise((resolve, reject) => {
      if (this.#closed) throw closedError();
      const key = JSON.stringify(target);
      const route = this.#routes.get(key) ?? { target, waiting: [], skipped: 0 };
      const send = { key, route, body, calledAt: performance.now(), resolve, reject };
      this.#routes.set(key, route);
      this.#sends.add(send);
      if (route.waiting.push(send) > LISTENER_MESSAGES_MAX) this.#skip(route.waiting[0]);
      this.#draining ??= this.#drain();
    });
  }

  /** @param {Send} send The oldest of its route. */
  #remove(send) {
    send.route.waiting.shift();
    this.#sends.delete(send);
  }

  /** @param {Send} send */
  #skip(send) {
    this.#remove(send);
    send.route.skipped += 1;
    send.resolve();
  }

  async #drain() {
    // The iteration also visits the sends that are added meanwhile.
    for (const send of this.#sends) {
      if (send.route.waiting.length > 1 && performance.now() - send.calledAt > STALE_MS) this.#skip(send);
      else await this.#post(send);
    }
    this.#draining = undefined;
  }

  /** @param {Send} send */
  async #post(send) {
    const { route, body } = send;
    const { skipped } = route;
    this.#remove(send);
    route.skipped = 0;
    try {
      await this.#session.api.call("POST", route.target.path, { query: { ...route.target.query, skipped: skipped || undefined }, body });
      send.resolve();
    } catch (error) {
      // The daemon has not learnt the count.
      if (hasCode(error, "api/not_running")) route.skipped += skipped;
      send.reject(error);
    }
    if (route.waiting.length === 0 && route.skipped === 0) this.#routes.delete(send.key);
  }

  /**
   * @param {Target} target
   * @param {ListenOptions} [options]
   */
  #listen(target, { latest, signal, ...unknown } = {}) {
    refuseUnknown("listen", unknown);
    return this.#stream(target, new LiveBuffer(latest), liveMessage, signal);
  }

  /**
   * Reads the lines of a route into a buffer, across restarts of the daemon.
   * @template Report, Item
   * @param {Target} target
   * @param {Unread<Report, Item>} buffer
   * @param {(line: any) => Report} parse
   * @param {AbortSignal | undefined} signal
   * @returns {Listener<Item>}
   */
  #stream({ path, query }, buffer, parse, signal) {
    const listener = startListener(buffer, async (sink) => {
      let hasListened = false;
      const read = async () => {
        if (this.#closed) throw closedError();
        const call = { query: { ...query, heartbeat: HEARTBEAT }, signal: sink.signal };
        const { ended } = await this.#session.api.stream("GET", path, call, (line) => sink.push(parse(line)));
        hasListened = true;
        sink.listening();
        await ended.finally(sink.interrupt);
        // The daemon has stopped, or the token was replaced. The next call finds out which.
        throw new OverlaneError("api/stopping", "unreachable", "the node is stopping");
      };
      try {
        await this.#session.persist(read, () => this.#closed || !hasListened, sink.signal);
      } catch (error) {
        if (!hasListened || !this.#closed || !isGone(error)) throw error;
      } finally {
        this.#listeners.delete(listener);
      }
    }, signal);
    if (!signal?.aborted) this.#listeners.add(listener);
    return listener;
  }

  /** Ends the listeners, and passes the waiting sends to the daemon. */
  async close() {
    this.#closed = true;
    for (const listener of this.#listeners) listener.close();
    await this.#draining;
  }
}
