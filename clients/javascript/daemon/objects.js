// The public interface of remote objects.
import { OverlaneError, hasCode } from "../errors.js";
import { requireInteger, refuseUnknown } from "../options.js";
import { TIMER_MAX_MS } from "../worker.js";
import { handleOf, isReference, release } from "./bridge.js";
import { NO_BODY } from "./channel.js";
import { RemoteObject } from "./methods.js";
import { decode, encodeCall } from "./values.js";

/** @import { Abortable } from "../records.js" */
/** @import { Bridge } from "./bridge.js" */
/** @import { CallOptions, Remote, RemoteMethod } from "./records.js" */

/** `await` and `JSON.stringify` look for these on any object. */
const PROBED = ["then", "toJSON"];
/** A broadcast skips a listener that is gone or behind, but does not hide these mistakes of its own. */
const OWN_MISTAKES = ["refs/too_large", "refs/foreign"];

/**
 * @template T
 * @param {CallOptions} options
 * @param {string} subject
 * @param {(signal: AbortSignal | undefined) => Promise<T>} work
 */
async function within({ timeoutMs, signal, ...unknown }, subject, work) {
  refuseUnknown(subject, unknown);
  requireInteger("timeoutMs", timeoutMs, 0, TIMER_MAX_MS);
  signal?.throwIfAborted();
  if (timeoutMs === undefined) return work(signal);
  const limit = new AbortController(), abort = () => limit.abort(signal?.reason);
  const message = `${subject} was not answered within ${timeoutMs} ms; it may still run`;
  const timer = setTimeout(() => limit.abort(new OverlaneError("refs/timeout", "unreachable", message)), timeoutMs);
  signal?.addEventListener("abort", abort);
  try {
    return await work(limit.signal);
  } finally {
    clearTimeout(timer);
    signal?.removeEventListener("abort", abort);
  }
}

/**
 * @param {object} remote
 * @param {string} name
 * @param {CallOptions} options
 * @returns {RemoteMethod}
 */
function method(remote, name, options) {
  const send = (/** @type {string} */ kind, /** @type {unknown[]} */ values) => (
    within(options, `method "${name}"`, (signal) => {
      const payload = encodeCall(name, values, isReference);
      return handleOf(remote).bridge.call(kind, remote, payload, signal);
    })
  );
  const call = async (/** @type {unknown[]} */ ...values) => {
    const { body, slots } = await send("call", values);
    try {
      return body.length === 0 && slots.length === 1 ? slots[0] : decode(body, slots, 1)[0];
    } catch (error) {
      throw new OverlaneError("refs/bad_result", "usage", `unexpected result of method "${name}": ${error}`);
    }
  };
  call.withOptions = (/** @type {CallOptions} */ more) => method(remote, name, { ...options, ...more });
  call.notify = async (/** @type {unknown[]} */ ...values) => void (await send("notify", values));
  call.tryNotify = (/** @type {unknown[]} */ ...values) => send("try_notify", values).then(() => true, (error) => {
    if (!(error instanceof OverlaneError) || hasCode(error, ...OWN_MISTAKES)) throw error;
    return false;
  });
  return call;
}

/** @type {ProxyHandler<object>} */
const PROXY = {
  get(_, name, remote) {
    if (name === Reflect.get(Symbol, "dispose")) return () => release(handleOf(remote));
    if (name === Symbol.toPrimitive) return () => "[remote object]";
    return typeof name === "symbol" || PROBED.includes(name) ? undefined : method(remote, name, {});
  },
};

/** @returns {object} */
export const makeProxy = () => new Proxy({}, PROXY);

/** A node's remote objects. The process stays alive while one of its objects is published or held. */
export class Objects {
  #bridge;

  /** @param {Bridge} bridge */
  constructor(bridge) {
    this.#bridge = bridge;
  }

  /**
   * Serves an object until the client closes, and resolves to its ticket. Call it at every start: earlier tickets and
   * references then reach the new object. It fails with `refs/name_in_use` while another program serves the name.
   * @param {string} name
   * @param {RemoteObject} target
   * @returns {Promise<string>}
   */
  async publish(name, target) {
    if (!(target instanceof RemoteObject)) throw new TypeError("publish takes an instance of RemoteObject");
    return this.#bridge.publish(name, target);
  }

  /**
   * Revokes a published object, and frees its name. Publishing it again gives another ticket.
   * @param {string} name
   * @returns {Promise<void>}
   */
  unpublish(name) {
    return this.#bridge.unpublish(name);
  }

  /**
   * Exchanges a ticket for its object, whose class or interface is `T`. After a restart of the daemon, the next call
   * redeems it again.
   * @template [T=Record<string, (...values: any[]) => any>]
   * @param {string} ticket
   * @param {CallOptions} [options]
   * @returns {Promise<Remote<T>>}
   */
  redeem(ticket, options = {}) {
    return within(options, "the redemption", (signal) => this.#bridge.redeem(ticket, signal));
  }

  /**
   * Revokes one of this program's objects for good. Running calls finish, and all others fail with `reason`.
   * A published object's name stays revoked until `unpublish`.
   * @param {RemoteObject} target
   * @param {string} reason
   * @returns {Promise<void>}
   */
  async revoke(target, reason) {
    if (target instanceof RemoteObject) return this.#bridge.revoke(target, reason);
    throw new TypeError("revoke takes one of this program's own objects; use release for a remote one");
  }

  /**
   * Gives up a remote object. Garbage collection does that too, but later and at a cost.
   * @param {object} remote
   * @returns {void}
   */
  release(remote) {
    release(handleOf(remote));
  }

  /**
   * Resolves to the cause once a remote object is revoked, lost or released.
   * @param {object} remote
   * @param {Abortable} [options]
   * @returns {Promise<OverlaneError>}
   */
  async lost(remote, { signal } = {}) {
    try {
      for (;;) await handleOf(remote).bridge.call("lost", remote, { body: NO_BODY, slots: [] }, signal);
    } catch (error) {
      if (error instanceof OverlaneError && !signal?.aborted) return error;
      throw error;
    }
  }

  /**
   * Whether two handles stand for one remote object. Each call or result that mentions it gives a new handle.
   * @param {object} remote
   * @param {object} other
   * @returns {boolean}
   */
  same(remote, other) {
    return handleOf(remote).identity === handleOf(other).identity;
  }
}
