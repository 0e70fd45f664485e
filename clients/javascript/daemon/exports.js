// The objects that this process serves, and their running calls.
//
// Invariants:
// - An object stays in the table until the daemon has released it as often as this process has mentioned it.
// - Its release hook starts only once it has left the table and its calls have ended.
import { ErrorReply } from "../worker.js";
import { RemoteObject, bind, currentCall, released, runAs } from "./methods.js";
import { VERSION, argumentsStart, decode, toCbor } from "./values.js";

/** @import { RemoteCall } from "./records.js" */

/**
 * @typedef {object} Incoming
 * @property {RemoteCall} call
 * @property {Uint8Array} body
 * @property {(object | null)[]} slots
 * @property {(result: unknown) => void} answer Throws if the result cannot be sent.
 * @property {(rejection: Uint8Array) => void} refuse
 * @property {() => boolean} isConnected
 */

const FAILED = 0, UNKNOWN_METHOD = 1, BAD_ARGUMENTS = 2;
const MESSAGE_MAX_CHARS = 4096;

/** @param {RemoteObject} target */
const hasHook = (target) => target[released] !== RemoteObject.prototype[released];

/** @type {(kind: number, method: string, cause: unknown) => Uint8Array} */
function rejection(kind, method, cause) {
  const message = cause instanceof Error ? String(cause.message) : typeof cause === "string" ? cause : "it failed";
  return toCbor([VERSION, kind, method.slice(0, MESSAGE_MAX_CHARS), message.slice(0, MESSAGE_MAX_CHARS)]);
}

export class Exports {
  #lastNumber = -1;
  /** @type {Map<number, { target: RemoteObject, mentions: number, isPublished: boolean }>} */
  #table = new Map();
  /** @type {WeakMap<RemoteObject, number[]>} */
  #numbers = new WeakMap();
  /** @type {Map<string, Promise<void>>} By the call's key. */
  #running = new Map();
  /** @type {Map<RemoteObject, { calls: number, isHookDue: boolean }>} The objects with running calls. */
  #busy = new Map();
  #isDraining = false;

  get size() {
    return this.#table.size;
  }

  /** @param {number} number */
  get(number) {
    return this.#table.get(number)?.target ?? null;
  }

  /** @param {RemoteObject} target */
  numbersOf(target) {
    return this.#numbers.get(target) ?? [];
  }

  /** @param {RemoteObject} target */
  mention(target, { isPublished = false } = {}) {
    const busy = this.#busy.get(target);
    if (busy) busy.isHookDue = false;
    const numbers = this.numbersOf(target), known = isPublished ? undefined : this.#table.get(numbers[0]);
    if (known) {
      known.mentions += 1;
      return numbers[0];
    }
    const number = (this.#lastNumber += 2);
    this.#table.set(number, { target, mentions: 1, isPublished });
    this.#numbers.set(target, [...numbers, number]);
    return number;
  }

  /** @param {RemoteObject} target */
  wasMentioned(target) {
    return this.#numbers.has(target);
  }

  /**
   * @param {number} number
   * @param {number} mentions
   */
  release(number, mentions) {
    const entry = this.#table.get(number);
    if (!entry || (entry.mentions -= mentions) > 0) return;
    const { target, isPublished } = entry;
    this.#table.delete(number);
    this.#numbers.set(target, this.numbersOf(target).filter((other) => other !== number));
    if (isPublished || !hasHook(target)) return;
    const busy = this.#busy.get(target);
    if (busy) busy.isHookDue = true;
    else this.#startHook(target);
  }

  /** @param {RemoteObject} target */
  #startHook(target) {
    Promise.resolve().then(() => runAs(undefined, () => target[released]()))
      .catch((error) => console.error("overlane: a [released] method failed:", error));
  }

  disconnect() {
    for (const [number, { mentions }] of this.#table) this.release(number, mentions);
  }

  /**
   * @param {number} number
   * @param {Incoming} incoming
   */
  serve(number, incoming) {
    const entry = this.#table.get(number), { key } = incoming.call;
    // The next program gets the new calls of a published object. A running method may still need a callback.
    if (!entry || (this.#isDraining && entry.isPublished)) return;
    const busy = this.#busy.get(entry.target) ?? { calls: 0, isHookDue: false };
    busy.calls += 1;
    this.#busy.set(entry.target, busy);
    // A repeat waits while its first run, from before the daemon's restart, goes on.
    const running = Promise.resolve(this.#running.get(key)).then(async () => {
      if (incoming.isConnected()) await this.#run(entry.target, incoming);
      if (this.#running.get(key) === running) this.#running.delete(key);
      if (--busy.calls > 0) return;
      this.#busy.delete(entry.target);
      if (busy.isHookDue) this.#startHook(entry.target);
    });
    this.#running.set(key, running);
  }

  /**
   * @param {RemoteObject} target
   * @param {Incoming} incoming
   */
  async #run(target, { call, body, slots, answer, refuse }) {
    let name = "", kind = BAD_ARGUMENTS;
    try {
      const [called, value] = decode(body, slots, 2);
      name = typeof called === "string" ? called : "";
      const method = bind(target, name, value, body[argumentsStart(body)]);
      if (!method) return refuse(rejection(UNKNOWN_METHOD, name, "no such method"));
      kind = FAILED;
      const result = /** @type {any} */ (runAs(call, method));
      // A plain result is encoded before the next call can change it.
      answer(typeof result?.then === "function" ? await result : result);
    } catch (error) {
      if (kind === FAILED && !(error instanceof ErrorReply)) console.error(`overlane: method ${name} failed:`, error);
      refuse(rejection(kind, name, error));
    }
  }

  get isInMethod() {
    return this.#running.has(currentCall()?.key ?? "");
  }

  /** Waits for the running methods, except for one that calls this. */
  async drain() {
    this.#isDraining = true;
    await Promise.all([...this.#running].map(([key, running]) => key === currentCall()?.key || running));
  }
}
