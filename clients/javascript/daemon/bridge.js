// One process's object session with the daemon, which it opens again after a restart.
import { setTimeout as sleep } from "node:timers/promises";
import { OverlaneError, closedError } from "../errors.js";
import { GRACE_MS, RECONNECT_MS, RESPONSE_MS, hasCode, isGone, unlessAborted } from "./api.js";
import { Channel, NO_BODY, PROTOCOL } from "./channel.js";
import { Collector } from "./collector.js";
import { Exports } from "./exports.js";
import { RemoteObject } from "./methods.js";
import { encode, encodeText, loadCodec, referencesIn } from "./values.js";

/** @import { Session } from "./session.js" */

/**
 * One mention of another program's object. Its number is valid only on its channel.
 * @typedef {object} Handle
 * @property {Bridge} bridge
 * @property {Channel | undefined} channel
 * @property {number} number
 * @property {number | bigint} identity
 * @property {string} [ticket]
 * @property {Promise<void>} [renewal]
 * @property {boolean} [isReleased]
 */

/** @typedef {{ body: Uint8Array, slots: any[] }} Payload */

const REFUSED_RETRY_MS = 2000;

/** @type {WeakMap<object, Handle>} By proxy. */
const handles = new WeakMap();
/** @type {WeakMap<object, string>} The reason for each revoked object. */
const revoked = new WeakMap();

/** @param {any} value */
export const isReference = (value) => handles.has(value) || value instanceof RemoteObject;

/**
 * @param {object} remote
 * @returns {Handle}
 */
export function handleOf(remote) {
  const handle = handles.get(remote);
  if (!handle) throw new TypeError("this is not another program's object");
  return handle;
}

/** @param {Handle} handle */
function drop(handle) {
  handle.channel?.send("release", { target: handle.number });
  handle.channel = undefined;
}

/** @param {Handle} handle */
export function release(handle) {
  if (!handle.isReleased) collector.remove();
  [handle.ticket, handle.isReleased] = [undefined, true];
  drop(handle);
}

const collector = new Collector();
const collected = new FinalizationRegistry((/** @type {Handle} */ handle) => {
  if (handle.isReleased) return;
  release(handle);
  collector.noteCollected();
});

/** @param {string} consequence */
const disconnected = (consequence) => (
  new OverlaneError("refs/disconnected", "unreachable", `the session with the daemon has ended, so ${consequence}`)
);

/** @param {Promise<unknown>} work */
const withinGrace = (work) => unlessAborted(work, AbortSignal.timeout(GRACE_MS)).catch(() => {});

export class Bridge {
  #session;
  #makeProxy;
  #exports;
  /** @type {Channel | undefined} */
  #channel;
  /** @type {Promise<void> | undefined} */
  #connecting;
  /** @type {Map<string, { target: RemoteObject, isAttached: boolean, reported?: string }>} */
  #published = new Map();
  #lastId = 0;
  /** @type {Map<number, { resolve(payload: Payload): void, reject(error: unknown): void }>} */
  #waiting = new Map();
  /** @type {Map<number, AbortController>} */
  #incoming = new Map();
  #isRepublishing = false;
  #isClosed = false;

  /**
   * @param {Session} session
   * @param {() => object} makeProxy
   */
  constructor(session, makeProxy) {
    this.#session = session;
    this.#exports = new Exports();
    this.#makeProxy = makeProxy;
  }

  async #connect() {
    if (!this.#channel) await (this.#connecting ??= this.#open().finally(() => (this.#connecting = undefined)));
  }

  async #open() {
    await loadCodec();
    const socket = await this.#session.api.upgrade("/v1/objects", PROTOCOL);
    const channel = (this.#channel = new Channel(socket, (frame) => this.#receive(channel, frame)));
    void channel.ended.then(() => this.#lose());
    if (this.#isClosed) channel.abort();
    this.#updateLiveness();
  }

  #updateLiveness() {
    // A stopping daemon releases even the published objects before it hangs up.
    this.#channel?.keepProcessAlive(this.#isClosed || this.#waiting.size + this.#exports.size + this.#published.size > 0);
  }

  #lose() {
    this.#channel = undefined;
    const error = this.#isClosed ? closedError() : disconnected("a call may or may not have run");
    for (const { reject } of this.#waiting.values()) reject(error);
    for (const abandoned of this.#incoming.values()) abandoned.abort();
    this.#waiting.clear();
    this.#incoming.clear();
    this.#exports.disconnect();
    for (const entry of this.#published.values()) entry.isAttached = false;
    if (this.#isRepublishing || this.#isClosed || this.#published.size === 0) return;
    console.warn(`overlane: lost the daemon; ${[...this.#published.keys()].join(", ")} will be published again when it is back`);
    void this.#republish();
  }

  async #republish() {
    this.#isRepublishing = true;
    let delayMs = RECONNECT_MS;
    while (!this.#isClosed && [...this.#published.values()].some(({ isAttached }) => !isAttached)) {
      await sleep(delayMs);
      delayMs = RECONNECT_MS;
      for (const [name, entry] of this.#published) {
        if (entry.isAttached || this.#isClosed) continue;
        await this.publish(name, entry.target).catch((error) => {
          if (isGone(error) || hasCode(error, "refs/disconnected")) return;
          if (entry.reported !== error.code) console.error(`overlane: cannot publish ${name} again: ${error}`);
          [entry.reported, delayMs] = [error.code, REFUSED_RETRY_MS];
          if (hasCode(error, "refs/revoked")) this.#published.delete(name);
        });
      }
    }
    this.#isRepublishing = false;
    this.#updateLiveness();
  }

  /**
   * @param {string} name
   * @param {RemoteObject} target
   */
  async publish(name, target) {
    const text = encodeText(name);
    await this.#connect();
    this.#check(target);
    const { body } = await this.#control("publish", this.#exports.mention(target, { isPublished: true }), text);
    this.#published.set(name, { target, isAttached: true });
    this.#updateLiveness();
    return Buffer.from(body).toString();
  }

  /** @param {string} name */
  async unpublish(name) {
    this.#published.delete(name);
    await this.#connect();
    await this.#control("unpublish", 0, encodeText(name));
  }

  /**
   * @param {RemoteObject} target
   * @param {string} reason
   */
  async revoke(target, reason) {
    const text = encodeText(reason), published = [...this.#published].filter(([, entry]) => entry.target === target);
    for (const [name, { isAttached }] of published) if (!isAttached) await this.publish(name, target);
    revoked.set(target, reason);
    await Promise.all(this.#exports.numbersOf(target).map((number) => this.#control("revoke", number, text)));
    for (const [name] of published) this.#published.delete(name);
    this.#updateLiveness();
  }

  /**
   * Makes a request that depends on no other node.
   * @param {string} kind
   * @param {number} target
   * @param {Uint8Array} body
   */
  #control(kind, target, body) {
    const { api } = this.#session, limitMs = api.responseTimeoutMs ?? RESPONSE_MS, limit = new AbortController();
    const timer = setTimeout(() => limit.abort(api.unanswered(limitMs)), limitMs);
    return this.#request(kind, { target, body }, limit.signal).finally(() => clearTimeout(timer));
  }

  /**
   * @param {string} ticket
   * @param {AbortSignal} [signal]
   * @returns {Promise<any>}
   */
  async redeem(ticket, signal) {
    const body = encodeText(ticket);
    await unlessAborted(this.#connect(), signal);
    const { slots: [remote] } = await this.#request("redeem", { body }, signal);
    handleOf(remote).ticket = ticket;
    return remote;
  }

  /**
   * Concurrent calls share one redemption, and resume in their order.
   * @param {Handle} handle
   */
  #renew(handle) {
    if (handle.renewal || !handle.ticket || this.#isCurrent(handle) || handle.bridge !== this) return handle.renewal;
    handle.renewal = this.redeem(handle.ticket).then((remote) => {
      const fresh = handleOf(remote);
      [handle.channel, handle.number, handle.identity] = [fresh.channel, fresh.number, fresh.identity];
      fresh.channel = undefined;
      release(fresh);
      if (handle.isReleased) drop(handle);
      // New calls must not pass those that are about to resume.
      process.nextTick(() => (handle.renewal = undefined));
    }, (error) => {
      handle.renewal = undefined;
      throw error;
    });
    return handle.renewal;
  }

  /**
   * @param {string} kind
   * @param {object} remote
   * @param {Payload} payload
   * @param {AbortSignal} [signal]
   */
  async call(kind, remote, { body, slots }, signal) {
    for (const value of [remote, ...slots]) {
      const renewal = handles.has(value) && this.#renew(handleOf(value));
      if (renewal) await unlessAborted(renewal, signal);
    }
    signal?.throwIfAborted();
    const [target, ...numbers] = this.#number([remote, ...slots]);
    try {
      return await this.#request(kind, { target, body, slots: numbers }, signal);
    } catch (error) {
      const handle = handleOf(remote);
      if (hasCode(error, "refs/disconnected") && handle.ticket && handle.number === target) drop(handle);
      throw error;
    }
  }

  /** @param {Handle} handle */
  #isCurrent(handle) {
    return handle.channel !== undefined && handle.channel === this.#channel;
  }

  /** @param {object} value */
  #check(value) {
    const reason = revoked.get(value), handle = handles.get(value);
    if (reason !== undefined) throw new OverlaneError("refs/revoked", "usage", `the object was revoked: ${reason}`);
    if (!handle || this.#isCurrent(handle)) return;
    if (handle.bridge !== this) {
      throw new OverlaneError("refs/foreign", "usage", "the object came through another client; pass its ticket");
    }
    if (!handle.isReleased) throw disconnected("the object is lost; get it from its owner again");
    throw new OverlaneError("refs/reference_not_held", "usage", "this program has released the object");
  }

  /** @param {any[]} values */
  #number(values) {
    for (const value of values) this.#check(value);
    return values.map((value) => handles.get(value)?.number ?? this.#exports.mention(value));
  }

  /**
   * @param {string} kind
   * @param {{ target?: number, body: Uint8Array, slots?: number[] }} fields
   * @param {AbortSignal} [signal]
   * @returns {Promise<Payload>}
   */
  #request(kind, fields, signal) {
    const channel = this.#channel, id = ++this.#lastId;
    if (!channel) return Promise.reject(disconnected("nothing was sent"));
    channel.send(kind, { id, ...fields, isNested: this.#exports.isInMethod });
    /** @type {Promise<Payload>} */
    const outcome = new Promise((resolve, reject) => this.#waiting.set(id, { resolve, reject }));
    this.#updateLiveness();
    if (!signal) return outcome;
    const cancel = () => {
      this.#take(id)?.reject(signal.reason);
      channel.send("cancel", { id });
      this.#updateLiveness();
    };
    if (signal.aborted) cancel();
    signal.addEventListener("abort", cancel);
    return outcome.finally(() => signal.removeEventListener("abort", cancel));
  }

  /** @param {number} id */
  #take(id) {
    const waiting = this.#waiting.get(id);
    this.#waiting.delete(id);
    return waiting;
  }

  /**
   * @param {Channel} channel
   * @param {any[]} frame
   * @returns {void}
   */
  #receive(channel, [kind, id, ...fields]) {
    if (kind === "result") {
      const [body, mentions] = fields, slots = this.#resolve(mentions), waiting = this.#take(id);
      if (waiting) waiting.resolve({ body, slots });
      else for (const slot of slots) if (slot && handles.has(slot)) release(handleOf(slot));
    } else if (kind === "error") {
      const [code, fault, message] = fields, error = new OverlaneError(code, fault, message);
      if (id === 0 && !isGone(error)) console.error(`overlane: the daemon ended the session for objects: ${error}`);
      this.#take(id)?.reject(error);
    } else if (kind === "call") this.#serve(channel, id, fields);
    else if (kind === "released") this.#exports.release(id, fields[0]);
    else if (kind === "abandoned") this.#incoming.get(id)?.abort();
    this.#updateLiveness();
  }

  /** @param {[number, number | bigint][]} mentions */
  #resolve(mentions) {
    return mentions.map(([number, identity]) => {
      if (number === 0 || number % 2 === 1) return this.#exports.get(number);
      const remote = this.#makeProxy(), handle = { bridge: this, channel: this.#channel, number, identity };
      handles.set(remote, handle);
      collected.register(remote, handle);
      // Further frames would bring handles faster than a large heap is collected.
      const collection = collector.add();
      if (collection) this.#channel?.pauseUntil(collection);
      return remote;
    });
  }

  /**
   * @param {Channel} channel
   * @param {number} id
   * @param {any[]} fields
   */
  #serve(channel, id, [target, body, mentions, caller, key, isRepeat]) {
    const abandoned = new AbortController(), isConnected = () => channel === this.#channel;
    this.#incoming.set(id, abandoned);
    /** @type {(kind: string, payload: Payload) => void} */
    const respond = (kind, { body, slots }) => {
      if (!isConnected()) return this.#releaseUnsent(slots);
      channel.send(kind, { id, body, slots: this.#number(slots) });
      this.#incoming.delete(id);
    };
    this.#exports.serve(target, {
      call: { caller: caller ?? undefined, key, isRepeat, get signal() { return abandoned.signal; } },
      body,
      slots: this.#resolve(mentions),
      isConnected,
      answer: (result) => {
        try {
          respond("answer", isReference(result) ? { body: NO_BODY, slots: [result] } : encode([], result, isReference));
        } catch (error) {
          this.#releaseUnsent(referencesIn(result, isReference));
          throw error;
        }
      },
      refuse: (rejection) => respond("refuse", { body: rejection, slots: [] }),
    });
  }

  /**
   * Releases the objects of a result that nobody has got, unless they have another holder.
   * @param {object[]} slots
   */
  #releaseUnsent(slots) {
    const published = [...this.#published.values()].map(({ target }) => target);
    for (const slot of new Set(slots)) {
      if (!(slot instanceof RemoteObject) || published.includes(slot)) continue;
      const hasEnded = revoked.has(slot) && this.#exports.wasMentioned(slot);
      if (!hasEnded) this.#exports.release(this.#exports.mention(slot), 1);
    }
  }

  async close() {
    this.#isClosed = true;
    const channel = this.#channel;
    if (!channel) return;
    this.#updateLiveness();
    await withinGrace(this.#exports.drain());
    // The daemon hangs up once another program can publish the names.
    channel.send("close");
    await withinGrace(channel.ended);
    channel.abort();
  }
}
