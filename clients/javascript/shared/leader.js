// Runs a shared node while this tab holds the store's lock, and serves the sessions of all tabs, including its own.
import { convert, hasCode, OverlaneError } from "../errors.js";
import { openWithReserve } from "../reserve.js";
import { sleep } from "../worker.js";
import { settingsOf } from "./options.js";
import { census, encodeError, LIVE_WAIT_MS, mapErrors, Port, SILENT_TICKS_MAX, tabLock, TICK_MS } from "./protocol.js";

/** @import { CallId, WebFetch, WebNode } from "../bindings.js" */
/** @import { NodeEvent, NodeOptions } from "../records.js" */
/** @import { Hello, Note } from "./protocol.js" */

/** The node runs for this long after a check of the lock. A tab that steals the lock waits for as long. */
const LOCK_LEASE_MS = 2000;

/** One tab, as the leader sees it. */
class Session {
  /** @type {Port | undefined} Absent until the tab has said hello. */
  port;
  silentTicks = 0;
  ended = new AbortController();
  /** @type {Map<number, AbortController>} The calls that can be aborted. */
  calls = new Map();
  /** @type {Map<number, number>} The node's numbers for the tab's consumers. */
  consumers = new Map();
  /** @type {Map<number, number>} The same for its listeners for live messages. */
  listeners = new Map();
  /** @type {Map<number, WebFetch>} */
  fetches = new Map();
}

export class Leader {
  #name;
  #tab;
  #onEnd;
  /** @type {WebNode | undefined} */
  #node;
  /** @type {Promise<unknown> | undefined} */
  #opening;
  /** @type {NodeOptions} */
  #settings = {};
  #isOpen = false;
  #hasEnded = false;
  /** @type {Map<string, Session>} */
  #sessions = new Map();
  #lastNumber = 0;
  #status = "";
  #isStatusDue = false;
  #sweptAt = 0;
  #checkedAt = -Infinity;
  /** @type {Promise<void> | undefined} */
  #checking;
  /** @type {(() => void)[]} What waits for the check of the lock. */
  #deferred = [];
  #rollCalled = () => {};
  /** @type {Promise<void>} Resolves when every tab has claimed its leases or has gone. No message is leased before that. */
  #rollCall = new Promise((resolve) => (this.#rollCalled = resolve));

  /**
   * @param {string} name
   * @param {string} tab
   * @param {(failure?: unknown) => void} onEnd Called when the node has failed, must restart, or another tab has
   * taken it.
   */
  constructor(name, tab, onEnd) {
    this.#name = name;
    this.#tab = tab;
    this.#onEnd = onEnd;
  }

  get isServing() {
    return this.#isOpen && !this.#hasEnded;
  }

  /**
   * @param {NodeOptions & { resumes: string | undefined }} options
   * @param {string | undefined} robbed The page whose lock this tab has stolen.
   */
  open(options, robbed) {
    this.#settings = settingsOf(options);
    return (this.#opening = this.#open(options, robbed).catch((error) => this.#onEnd(hasCode(error, "store/locked") ? undefined : error)));
  }

  /**
   * @param {NodeOptions & { resumes: string | undefined }} options
   * @param {string | undefined} robbed
   */
  async #open(options, robbed) {
    if (robbed) await sleep(LOCK_LEASE_MS);
    await this.#check();
    if (this.#hasEnded) return;
    const holdsLock = () => {
      this.#publishStatusSoon();
      return this.#holdsLock();
    };
    const onEvent = (/** @type {NodeEvent} */ event) => void this.#publish(event);
    await openWithReserve({ ...options, name: this.#name, holdsLock, onEvent }, (node) => {
      this.#node = node;
      if (this.#hasEnded) node.suspend();
    });
    const { pages } = await census(this.#name);
    if (this.#hasEnded) return;
    for (const [tab, page] of pages) if (page !== robbed) this.#addSession(tab);
    this.#isOpen = true;
  }

  /** A page that has hung learns only some tasks later that its lock is gone. */
  #holdsLock() {
    const ageMs = performance.now() - this.#checkedAt;
    if (ageMs > LOCK_LEASE_MS / 2) void this.#check();
    return ageMs < LOCK_LEASE_MS;
  }

  #check() {
    const askedAt = performance.now();
    return (this.#checking ??= census(this.#name).then(({ pages, owner }) => {
      this.#checking = undefined;
      if (!owner || owner !== pages.get(this.#tab)) return this.#onEnd();
      this.#checkedAt = askedAt;
      this.#node?.proceed();
      for (const action of this.#deferred.splice(0)) this.whileLeading(action);
    }, () => this.#onEnd()));
  }

  /**
   * Runs actions in order, and only while this tab is certain to hold the lock.
   * @param {() => void} action
   */
  whileLeading(action) {
    if (this.#hasEnded) return;
    if (this.#holdsLock() && this.#deferred.length === 0) action();
    else this.#deferred.push(action);
  }

  /** @param {string} tab */
  #addSession(tab) {
    const session = new Session();
    this.#sessions.set(tab, session);
    // The lock is granted when the tab has closed, crashed or frozen.
    const options = { mode: /** @type {const} */ ("shared"), signal: session.ended.signal };
    navigator.locks.request(tabLock(this.#name, tab), options, () => this.#drop(tab, session)).catch(() => {});
    return session;
  }

  /**
   * @param {string} tab
   * @param {Session} session
   */
  #drop(tab, session) {
    if (this.#sessions.get(tab) !== session) return;
    this.#sessions.delete(tab);
    session.ended.abort();
    for (const call of session.calls.values()) call.abort();
    for (const fetch of session.fetches.values()) fetch.free();
    for (const consumer of session.consumers.values()) this.#node?.releaseConsumer(consumer).catch(() => {});
    for (const listener of session.listeners.values()) this.#node?.closeListener(listener).catch(() => {});
    if (!this.#hasEnded) session.port?.send({ type: "dropped" });
    session.port?.close();
    this.#checkRollCall();
  }

  #checkRollCall() {
    if ([...this.#sessions.values()].every(({ port }) => port)) this.#rollCalled();
  }

  /** Drops the tabs that hang. Their pings call this too, because the timers of a hidden page are slow. */
  sweep() {
    if (!this.isServing || performance.now() - this.#sweptAt < TICK_MS * 0.9) return;
    this.#sweptAt = performance.now();
    for (const [tab, session] of this.#sessions) {
      session.silentTicks += 1;
      if (session.silentTicks > SILENT_TICKS_MAX) this.#drop(tab, session);
      else if (session.silentTicks > 1) session.port?.send({ type: "probe" });
    }
  }

  /** @param {Hello} hello */
  async welcome({ tab, session: id, claims, settings }) {
    // Every tab has adopted the option from this hello, so the next leader has it.
    if (settings.relayOnly && !this.#settings.relayOnly) return this.#onEnd();
    const node = /** @type {WebNode} */ (this.#node), earlier = this.#sessions.get(tab);
    if (earlier?.port) this.#drop(tab, earlier);
    const session = this.#sessions.get(tab) ?? this.#addSession(tab);
    const port = (session.port = new Port(id, (note) => this.whileLeading(() => this.#handle(session, note))));
    session.silentTicks = 0;
    const reclaimed = claims.map(({ consumer, lease, leaseMs }) => (
      node.reclaim([lease], { consumer: this.#consumerOf(session, consumer), leaseMs })
    ));
    this.#checkRollCall();
    const lost = await Promise.all(reclaimed).catch(() => undefined);
    if (!lost) return;
    const { did, didKey, network } = node, created = node.created && tab === this.#tab;
    const identity = { did, didKey, network, created };
    port.send({ type: "welcome", identity, settings: this.#settings, lost: lost.flat(), status: this.#readStatus() });
  }

  /**
   * @param {Session} session
   * @param {number} consumer
   */
  #consumerOf({ consumers }, consumer) {
    const number = consumers.get(consumer) ?? ++this.#lastNumber;
    consumers.set(consumer, number);
    return number;
  }

  /**
   * @param {Session} session
   * @param {Note} note
   */
  #handle(session, note) {
    if (session.ended.signal.aborted) return;
    session.silentTicks = 0;
    if (note.type === "call") void this.#answer(session, note);
    if (note.type === "abort") session.calls.get(note.id)?.abort();
    if (note.type !== "ping") return;
    session.port?.send({ type: "pong", sentAt: note.sentAt });
    this.sweep();
  }

  /**
   * @param {Session} session
   * @param {Note} call
   */
  async #answer(session, { id, method, args, signalAt, once }) {
    if (signalAt >= 0) args[signalAt] = session.calls.set(id, new AbortController()).get(id)?.signal;
    let outcome;
    try {
      outcome = { value: await (once ? this.#performOnce(once, method, args) : this.#perform(session, method, args)) };
    } catch (error) {
      // The next leader gets the call, or the event `closed` fails it.
      if (this.#hasEnded || this.#node?.status().error) return;
      outcome = { error: encodeError(error) };
    } finally {
      session.calls.delete(id);
    }
    if (method === "join" || method === "leave") this.#publishStatus();
    session.port?.send({ type: "result", id, ...outcome });
  }

  /**
   * @param {CallId & { oldest: number }} call `oldest` is the tab's first such call without a result.
   * @param {string} method
   * @param {any[]} args
   */
  async #performOnce(call, method, [target, content, key]) {
    const node = /** @type {WebNode} */ (this.#node);
    node.forgetCalls({ caller: call.caller, number: call.oldest });
    if (method === "postGroup") return node.postGroupOnce(call, target, content, key);
    if (method === "reply") return node.replyOnce(call, target, content);
    return Promise.all((await node.sendOnce(call, target, content)).map(async (sent, index) => (
      typeof sent === "string" ? { ...await node.sendStatus(sent, "now"), duplicate: content[index].key != null } : sent
    )));
  }

  /**
   * @param {Session} session
   * @param {string} method
   * @param {any[]} args
   */
  async #perform(session, method, args) {
    const node = /** @type {WebNode} */ (this.#node), [first, second, third, fourth] = args;
    switch (method) {
      case "receive":
        await this.#rollCall;
        session.ended.signal.throwIfAborted();
        return node.receive({ ...first, consumer: this.#consumerOf(session, first.consumer) }, second);
      case "sync":
        return undefined;
      case "settle":
        return node.settle(first, second, third && this.#consumerOf(session, third));
      case "closeConsumer":
      case "releaseConsumer": {
        const consumer = this.#consumerOf(session, first);
        session.consumers.delete(first);
        return node[method](consumer);
      }
      case "sendLive":
        return Date.now() - fourth > LIVE_WAIT_MS ? node.skipLive(first, second, 1) : node.sendLive(first, second, third);
      case "receiveLive": {
        const listener = session.listeners.get(first.listener) ?? ++this.#lastNumber;
        session.listeners.set(first.listener, listener);
        return node.receiveLive({ ...first, listener }, second);
      }
      case "closeListener": {
        const listener = session.listeners.get(first);
        session.listeners.delete(first);
        return listener && node.closeListener(listener);
      }
      case "fetch": {
        const fetch = await node.fetch(first, second), { name, size, hash, from } = fetch, handle = ++this.#lastNumber;
        if (session.ended.signal.aborted) fetch.free();
        else session.fetches.set(handle, fetch);
        return { name, size, hash, from, handle };
      }
      case "nextPart":
        return /** @type {WebFetch} */ (session.fetches.get(first)).next(second);
      case "freeFetch":
        session.fetches.get(first)?.free();
        return session.fetches.delete(first);
    }
    const operation = Reflect.get(node, method);
    if (typeof operation === "function") return operation.apply(node, args);
    throw new OverlaneError("api/no_such_request", "usage", "the tab that runs the node has an older release: reload it");
  }

  #readStatus() {
    return mapErrors(this.#node?.status(), encodeError);
  }

  /** Tabs keep a copy, because `status` is synchronous. It reaches them before the results of the same turn. */
  #publishStatusSoon() {
    if (this.#isStatusDue) return;
    this.#isStatusDue = true;
    queueMicrotask(() => {
      this.#isStatusDue = false;
      this.#publishStatus();
    });
  }

  #publishStatus() {
    if (!this.isServing) return;
    const status = this.#readStatus(), text = JSON.stringify(status);
    if (text !== this.#status) this.#broadcast({ type: "status", status });
    this.#status = text;
  }

  /** @param {Note} note */
  #broadcast(note) {
    for (const { port } of this.#sessions.values()) port?.send(note);
  }

  /** @param {NodeEvent} event */
  async #publish(event) {
    if (this.#hasEnded) return;
    if (event.type !== "closed") {
      this.#publishStatus();
      return this.#broadcast({ type: "event", event: mapErrors(event, encodeError) });
    }
    // A write also fails if another tab has taken the node, which is no failure of the node.
    await this.#check();
    const failure = this.#hasEnded || event.error?.code === "store/locked" ? undefined : event.error;
    if (failure) this.#broadcast({ type: "failed", error: encodeError(failure) });
    this.#onEnd(convert(failure));
  }

  #endSessions() {
    this.#hasEnded = true;
    for (const [tab, session] of this.#sessions) this.#drop(tab, session);
  }

  /** Stops the node at once. The next leader's fence shuts out a write that is still in flight. */
  suspend() {
    this.#node?.suspend();
    this.#endSessions();
  }

  /** Shuts the node down gracefully, and resolves to its leftovers. */
  async close() {
    await this.#opening;
    const hasSuccessor = [...this.#sessions.keys()].some((tab) => tab !== this.#tab);
    this.#endSessions();
    await this.#node?.close(hasSuccessor);
    return this.#node?.status().left;
  }
}
