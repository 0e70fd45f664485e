// The owner's side of remote objects: which methods can be called, and how they get their arguments.
import { AsyncLocalStorage } from "node:async_hooks";

/** @import { RemoteCall } from "./records.js" */

/** @type {AsyncLocalStorage<RemoteCall | undefined>} */
const calls = new AsyncLocalStorage();

/** The key of the method that runs when nobody holds a `RemoteObject` any more, or it is revoked or lost. */
export const released = Symbol("released");

/**
 * The base of objects that other programs can call. Passing one in a call or a result gives access to it.
 * Callers reach only the methods that its subclasses declare without a leading `_` or `#`.
 */
export class RemoteObject {
  /** @returns {unknown} */
  [released]() {
    return undefined;
  }
}

/**
 * The call of the running method, or undefined elsewhere.
 * @returns {RemoteCall | undefined}
 */
export function currentCall() {
  return calls.getStore();
}

/**
 * @param {RemoteCall | undefined} call
 * @param {() => unknown} method
 * @returns {unknown}
 */
export const runAs = (call, method) => calls.run(call, method);

/**
 * @param {RemoteObject} target
 * @param {string} name
 * @returns {Function | undefined}
 */
export function findMethod(target, name) {
  if (name === "constructor" || name.startsWith("_")) return undefined;
  for (let base = Object.getPrototypeOf(target); base !== RemoteObject.prototype; base = Object.getPrototypeOf(base)) {
    const property = Object.getOwnPropertyDescriptor(base, name);
    if (property) return typeof property.value === "function" ? property.value : undefined;
  }
  return undefined;
}

/**
 * `f(1, 2)` and `f([1, 2])` have the same body, so the number of parameters decides how it is read.
 * @param {Function} method
 * @param {unknown} value
 * @returns {unknown[]}
 */
export function bind(method, value) {
  if (method.length === 0 && value === null) return [];
  if (method.length <= 1) return [value];
  if (Array.isArray(value) && value.length >= method.length) return value;
  throw new TypeError(`it takes ${method.length} positional arguments`);
}
