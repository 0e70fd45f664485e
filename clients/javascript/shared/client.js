// A stand-in for a node that several tabs share. It passes each call to the tab that runs the node.
//
// A call that a leader has not answered may or may not have had its effect. It is repeated at the next leader in its
// original order, and the node's record of its result keeps it from having its effect twice.
// A live message is never repeated, and never waits for a leader.
import { checkOptions } from "../bindings.js";
import { call, closedError, hasCode, OverlaneError } from "../errors.js";
import { Skipped } from "../live-tab.js";
import { fetchResumably, standIn } from "../resume.js";
import { sleep } from "../worker.js";
import { Leases } from "./leases.js";
import { Member } from "./member.js";
import { differences, settingsOf } from "./options.js";
import { decodeError, LIVE_WAIT_MS, mapErrors, Port, TICK_MS, VERSION } from "./protocol.js";

/** @import { WebFetch, WebNode } from "../bindings.js" */
/** @import { Events } from "../events.js" */
/** @import { CodedError, GroupInfo, NodeOptions, OpenOptions, Status } from "../records.js" */
/** @import { Note } from "./protocol.js" */

/** @typedef {Pick<WebNode, "did" | "didKey" | "network" | "created">} Identity */
/**
 * @typedef {object} Call
 * @property {string} method
 * @property {any[]} args Without the signal.
 * @property {number} signalAt The index of the signal among the arguments, or -1.
 * @property {number} issues How often a leader has been given it.
 * @property {number} [issuedMs] When that first happened, by the wall clock.
 * @property {boolean} isAborted
 * @property {Promise<unknown>} result
 * @property {(value: unknown) => void} resolve
 * @property {(error: unknown) => void} reject
 */

/** These may wait without end, so `close` ends them. Each takes a signal at this index. */
const WAITING = new Map(Object.entries({
  receive: 1, ask: 2, sendStatus: 2, receipt: 1, join: 1, connect: 1, joinGroup: 2, readGroup: 2, readAfter: 2, fetch: 1, nextPart: 1,
  ready: 0, reachLive: 2, reachGroup: 2, receiveLive: 1, watchKeys: 2,
}));

/** These belong to one session, and are not repeated. */
const BOUND = ["ask", "nextPart", "freeFetch"];

/** A repeat of these would send or count live messages twice. They resolve when their session ends. */
const LIVE = ["sendLive", "skipLive"];

/** While this many live messages are unanswered, and the oldest is overdue, the leader gets no more. */
const LIVE_UNANSWERED_MAX = 64;

/** The most times that the wait before stealing the node is doubled. */
const DEPOSALS_MAX = 4;

/** The node records the results of these until this tab has acknowledged them. */
const RECORDED = ["send", "reply", "postGroup"];

/** A day less than the node keeps an unacknowledged record. */
const REPEATABLE_MS = 6 * 86_400_000;

/**
 * Copies an argument, which the caller may reuse. What cannot pass between tabs becomes a value that the node refuses.
 * @param {any} value
 * @returns {unknown}
 */
function cloneable(value) {
  if (Array.isArray(value)) return value.map(cloneable);
  if (typeof value === "function" || typeof value === "symbol") return new Map();
  if (value instanceof Uint8Array) return new Uint8Array(value);
  if (typeof value !== "object" || value === null) return value;
  if (Symbol.iterator in value) return new Map();
  return Object.fromEntries(Object.entries(value).map(([name, field]) => [name, cloneable(field)]));
}

/**
 * @param {string} name
 * @param {OpenOptions} options
 * @param {Events} events
 * @returns {Promise<WebNode>}
 */
export async function openShared(name, { signal, wait, ...options }, events) {
  await call(() => checkOptions({ ...options, name }));
  if (!navigator.locks) throw new OverlaneError("store/no_storage", "store_failed_closed", "the page has no Web Locks: serve it over HTTPS");
  signal?.throwIfAborted();
  const client = new Client(name, options, Boolean(wait), events), abort = () => void client.close();
  signal?.addEventListener("abort", abort);
  const identity = await client.opened.finally(() => signal?.removeEventListener("abort", abort));
  return standIn((method, args) => client.call(method, args), {
    ...identity,
    leases: client.leases,
    status: () => client.status(),
    wake: () => client.wake(),
    close: () => client.close(),
    sendLive: (to, namespace, body) => client.sendLive(to, namespace, body),
    fetch: (ticket, signal) => fetchResumably((signal) => client.fetch(ticket, signal), client, signal),
  });
}

class Client {
  #name;
  #options;
  /** The settings that this page has asked for. */
  #wanted;
  /** Those of them that the last leader did not have. */
  #ignored = "";
  #waits;
  #events;
  /** @type {Member | undefined} Absent while the page is frozen or cached. */
  #member;
  #deposals = 0;
  /** @type {{ leader: string, port: Port, helloAt: number, isOpen: boolean } | undefined} */
  #session;
  /** @type {Identity | undefined} */
  #identity;
  /** @type {Status} */
  #status = { links: [], peers: [], unread: 0, refused: {}, live: { outgoing: {}, incoming: {} } };
  /** @type {Map<number, Call>} The unanswered calls, oldest first. */
  #calls = new Map();
  #lastCall = 0;
  #caller = crypto.randomUUID();
  /** @type {Set<number>} The unanswered calls that the node records, oldest first. */
  #recorded = new Set();
  #owesAcknowledgement = false;
  /** @type {Set<number>} Aborted calls of `receive` that may still hold leases. */
  #abandoned = new Set();
  /** @type {Map<number, Call>} Later calls of `receive`. They wait, as they would skip the leased messages. */
  #deferred = new Map();
  #leases = new Leases();
  /** @type {Set<{ madeMs: number }>} The unanswered live messages, oldest first. */
  #liveSends = new Set();
  #skipped = new Skipped();
  #listening = new AbortController();
  /** @type {CodedError | undefined} Why it takes no more calls. */
  #end;
  /** @type {Promise<void> | undefined} */
  #closing;
  /** @type {{ resolve(identity: Identity): void, reject(error: unknown): void } | undefined} */
  #opening;
  /** @type {Promise<Identity>} */
  opened = new Promise((resolve, reject) => (this.#opening = { resolve, reject }));
  /** How many sessions have ended, each with its downloads. */
  suspensions = 0;
  /** @type {NonNullable<WebNode["leases"]>} */
  leases = {
    areCertain: () => this.#leases.areCertain(),
    has: (received) => this.#leases.has(received),
    confirm: (signal) => {
      this.#ping();
      // The answer follows that of the ping, or the welcome of the next session.
      return this.call("sync", [signal]);
    },
  };

  /**
   * @param {string} name
   * @param {OpenOptions} options
   * @param {boolean} waits Whether it waits for a page that does not share the node.
   * @param {Events} events
   */
  constructor(name, options, waits, events) {
    this.#name = name;
    this.#options = options;
    this.#wanted = settingsOf(options);
    this.#waits = waits;
    this.#events = events;
    const listening = { capture: true, signal: this.#listening.signal };
    for (const type of ["freeze", "pagehide"]) addEventListener(type, () => this.#leave(), listening);
    for (const type of ["resume", "pageshow"]) addEventListener(type, () => this.#enter(), listening);
    this.#enter();
  }

  #enter() {
    this.#member ??= new Member(this.#name, {
      options: () => ({ ...this.#options, resumes: this.#identity?.did }),
      follow: (leader) => leader === this.#session?.leader || this.#connect(leader),
      adoptRelay: (settings) => this.#adoptRelay(settings),
      ping: () => {
        this.#ping();
        void this.#acknowledge();
      },
      excluded: (error) => this.#waits || this.#finish(error),
      failed: (error) => this.#finish(/** @type {CodedError} */ (error)),
      deposed: () => {
        this.#deposals = Math.min(this.#deposals + 1, DEPOSALS_MAX);
        this.#leave();
        this.#enter();
      },
    }, this.#deposals);
  }

  /**
   * Once a tab has asked for `relayOnly`, no tab that takes over runs the node without it.
   * @param {NodeOptions} settings
   */
  #adoptRelay({ relayOnly, iceServers }) {
    if (relayOnly && !this.#options.relayOnly) this.#options = { ...this.#options, relayOnly, iceServers };
  }

  /** @param {NodeOptions} inForce */
  #warnOfIgnored(inForce) {
    const ignored = differences(this.#wanted, inForce).join(", ");
    if (ignored && ignored !== this.#ignored) {
      const problem = `the shared node "${this.#name}" runs with another tab's ${ignored}`;
      console.warn(`overlane: ${problem}; pass the same options in every tab, and reload the older ones`);
    }
    this.#ignored = ignored;
  }

  #leave() {
    this.#member?.leave();
    this.#member = undefined;
    this.#disconnect();
  }

  /** @param {string} leader */
  #connect(leader) {
    this.#disconnect();
    const session = crypto.randomUUID(), member = /** @type {Member} */ (this.#member);
    this.#session = { leader, port: new Port(session, (note) => this.#handle(note)), helloAt: performance.now(), isOpen: false };
    const claims = this.#leases.claims(), settings = this.#wanted;
    member.announce({ type: "hello", version: VERSION, leader, tab: member.id, session, claims, settings });
  }

  #disconnect() {
    this.#session?.port.close();
    this.#session = undefined;
    this.suspensions += 1;
    this.#leases.confirmed(-Infinity);
    this.#abandoned.clear();
    this.#deferred.clear();
    const reason = "another tab has taken over the node, or this page was frozen";
    for (const [id, call] of this.#calls) {
      const isLost = BOUND.includes(call.method) && (call.issues > 0 || call.method !== "ask");
      // A request may have left already, so a repeat could be handled twice.
      if (isLost) call.reject(new OverlaneError("node/suspended", "usage", `${reason} before the reply`));
      const isLive = LIVE.includes(call.method);
      if (isLive) call.resolve(undefined);
      if (isLost || isLive || call.isAborted) this.#calls.delete(id);
    }
    const { links, peers } = this.#status;
    this.#status = { ...this.#status, links: [], peers: peers.map((peer) => ({ ...peer, linked: false })) };
    if (!this.#end) for (const { peer } of links) this.#events.publish({ type: "link_down", peer, reason });
  }

  #ping() {
    if (this.#session?.isOpen) this.#session.port.send({ type: "ping", sentAt: performance.now() });
  }

  #oldestRecorded() {
    return this.#recorded.values().next().value ?? this.#lastCall + 1;
  }

  /** Lets the node delete the records of the answered calls. Each recorded call does that too. */
  async #acknowledge() {
    if (!this.#owesAcknowledgement || !this.#session?.isOpen) return;
    this.#owesAcknowledgement = false;
    await this.#submit("forgetCalls", [{ caller: this.#caller, number: this.#oldestRecorded() }]).catch(() => {});
  }

  /** @param {Note} note */
  #handle(note) {
    const session = /** @type {{ leader: string, isOpen: boolean }} */ (this.#session);
    this.#member?.heard();
    if (note.type === "result") this.#settle(note);
    if (note.type === "status" && session.isOpen) this.#status = note.status;
    if (note.type === "event" && session.isOpen) this.#events.publish(mapErrors(note.event, decodeError));
    if (note.type === "pong") this.#leases.confirmed(note.sentAt);
    if (note.type === "probe") this.#ping();
    if (note.type === "welcome") this.#welcome(note);
    if (note.type === "dropped") this.#connect(session.leader);
    if (note.type === "failed") this.#finish(/** @type {CodedError} */ (decodeError(note.error)));
  }

  /** @param {Note} welcome */
  #welcome({ identity, settings, lost, status }) {
    const session = /** @type {{ helloAt: number, isOpen: boolean }} */ (this.#session), { network = identity.network } = this.#options;
    if (network !== null && network !== identity.network) {
      const message = `this node is on network ${identity.network}, not ${network}: open a node with another name`;
      return this.#finish(new OverlaneError("ticket/other_network", "usage", message));
    }
    const wasOpen = this.#identity !== undefined;
    if (identity.did !== (this.#identity ??= identity).did) {
      return this.#finish(new OverlaneError("store/poisoned", "store_failed_closed", "the node was deleted while this page was frozen"));
    }
    [session.isOpen, this.#status, this.#deposals] = [true, status, 0];
    this.#adoptRelay(settings);
    this.#warnOfIgnored(settings);
    this.#leases.forget(lost);
    this.#leases.confirmed(session.helloAt);
    for (const [id, call] of this.#calls) this.#issue(id, call);
    this.#reportSkipped();
    this.#opening?.resolve(identity);
    if (!wasOpen) return;
    // This tab has missed the events since its last session.
    for (const { peer } of status.links) this.#events.publish({ type: "link_up", peer });
    const publish = (/** @type {GroupInfo[]} */ groups) => groups.forEach(({ id }) => this.#events.publish({ type: "group", group: id }));
    this.call("groups", []).then(publish, () => {});
  }

  /**
   * @param {string} method
   * @param {unknown[]} given
   * @returns {Promise<any>}
   */
  call(method, given) {
    return this.#end ? Promise.reject(this.#end) : this.#submit(method, given);
  }

  /** @type {WebNode["sendLive"]} */
  async sendLive(to, namespace, body) {
    if (this.#end) throw this.#end;
    // The tabs of a browser share the wall clock.
    const send = { madeMs: Date.now() }, [oldest] = this.#liveSends;
    const isStuck = this.#liveSends.size >= LIVE_UNANSWERED_MAX && send.madeMs - oldest.madeMs > LIVE_WAIT_MS;
    if (!this.#session?.isOpen || isStuck) return this.#skipped.add(to, namespace);
    this.#reportSkipped();
    this.#liveSends.add(send);
    await this.#submit("sendLive", [to, namespace, body, send.madeMs]).finally(() => this.#liveSends.delete(send));
  }

  #reportSkipped() {
    this.#skipped.report((...args) => this.call("skipLive", args));
  }

  /**
   * @param {string} method
   * @param {unknown[]} given
   */
  #submit(method, given) {
    const signal = given.find((arg) => arg instanceof AbortSignal), id = ++this.#lastCall;
    if (signal?.aborted) return Promise.reject(signal.reason);
    const args = given.map((arg) => (arg === signal ? undefined : cloneable(arg)));
    if (RECORDED.includes(method)) this.#recorded.add(id);
    // The leader ends a wait when its tab has gone, so it needs a signal even if the caller has none.
    const signalAt = WAITING.get(method) ?? -1;
    const call = /** @type {Call} */ ({ method, args, signalAt: args[signalAt] == null ? signalAt : -1, issues: 0, isAborted: false });
    const abort = () => this.#abort(id, signal?.reason);
    call.result = new Promise((resolve, reject) => Object.assign(call, { resolve, reject }))
      .finally(() => signal?.removeEventListener("abort", abort));
    signal?.addEventListener("abort", abort);
    this.#calls.set(id, call);
    this.#issue(id, call);
    return call.result;
  }

  /**
   * @param {number} id
   * @param {Call} call
   */
  #issue(id, call) {
    if (!this.#session?.isOpen) return;
    if (call.method === "receive" && this.#abandoned.size > 0) return void this.#deferred.set(id, call);
    const once = this.#recorded.has(id) && { caller: this.#caller, number: id, oldest: this.#oldestRecorded() };
    if (once && Date.now() - (call.issuedMs ??= Date.now()) > REPEATABLE_MS) {
      const message = "this page was frozen for days during the call, which may have had its effect";
      return this.#settle({ type: "result", id, error: { code: "node/suspended", fault: "usage", message } });
    }
    call.issues += 1;
    this.#session.port.send({ type: "call", id, method: call.method, args: call.args, signalAt: call.signalAt, once });
  }

  /**
   * @param {number} id
   * @param {unknown} reason
   */
  #abort(id, reason) {
    const call = this.#calls.get(id);
    if (!call) return;
    call.isAborted = true;
    call.reject(reason);
    if (this.#deferred.delete(id) || !this.#session?.isOpen) return void this.#calls.delete(id);
    if (call.method === "receive") this.#abandoned.add(id);
    this.#session.port.send({ type: "abort", id });
  }

  /** @param {Note} result */
  #settle({ id, value, error }) {
    const call = this.#calls.get(id);
    if (!call) return;
    const { method, args } = call;
    this.#calls.delete(id);
    if (this.#recorded.delete(id)) this.#owesAcknowledgement = true;
    if (error) {
      this.#resumeAfter(id);
      const decoded = decodeError(error);
      if (method === "reply" && hasCode(decoded, "request/not_waiting")) this.#leases.forget([args[0]]);
      const hasLeft = method === "leaveGroup" && call.issues > 1 && hasCode(decoded, "group/not_known");
      return hasLeft ? call.resolve(undefined) : call.reject(decoded);
    }
    if (call.isAborted) return void this.#undo(call, value)?.catch(() => {}).then(() => this.#resumeAfter(id));
    this.#leases.update(method, args, value);
    call.resolve(value);
  }

  /** @param {number} ended A call that holds no leases any more. */
  #resumeAfter(ended) {
    if (!this.#abandoned.delete(ended) || this.#abandoned.size > 0) return;
    for (const [id, call] of this.#deferred) this.#issue(id, call);
    this.#deferred.clear();
  }

  /**
   * Releases a result that has crossed its call's abort.
   * @param {Call} call
   * @param {any} value
   */
  #undo({ method }, value) {
    if (method === "fetch") return this.call("freeFetch", [value.handle]);
    if (method === "receive") return this.call("nack", [value.map((/** @type {{ lease: string }} */ { lease }) => lease), { unread: true }]);
  }

  /**
   * @param {string} ticket
   * @param {AbortSignal | undefined} signal
   * @returns {Promise<WebFetch>}
   */
  async fetch(ticket, signal) {
    const { handle, ...file } = await this.call("fetch", [ticket, signal]), { suspensions } = this;
    return {
      ...file,
      next: (signal) => this.call("nextPart", [handle, signal]),
      free: () => void (suspensions === this.suspensions && this.call("freeFetch", [handle]).catch(() => {})),
    };
  }

  /** @returns {Status} */
  status() {
    return mapErrors(structuredClone(this.#status), decodeError);
  }

  wake() {
    this.call("wake", []).catch(() => {});
  }

  close() {
    return (this.#closing ??= this.#close());
  }

  async #close() {
    const end = (this.#end ??= closedError());
    for (const [id, { method }] of this.#calls) if (WAITING.has(method)) this.#abort(id, end);
    await Promise.allSettled([...this.#calls.values()].map(({ result }) => result));
    await Promise.race([this.#acknowledge(), sleep(TICK_MS)]);
    const left = await this.#member?.close();
    if (left) this.#status.left = left;
    this.#finish(undefined);
  }

  /** @param {CodedError | undefined} failure */
  #finish(failure) {
    if (this.#listening.signal.aborted) return;
    const error = (this.#end = failure ?? closedError());
    this.#listening.abort();
    for (const call of this.#calls.values()) call.reject(error);
    this.#calls.clear();
    this.#leave();
    if (failure) this.#status.error = /** @type {CodedError} */ ({ code: failure.code, fault: failure.fault, message: failure.message });
    this.#opening?.reject(error);
    this.#events.publish(failure ? { type: "closed", error } : { type: "closed" });
  }
}
