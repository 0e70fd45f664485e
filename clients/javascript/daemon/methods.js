// The owner's side of remote objects: which methods can be called, and how they get their arguments.
import { AsyncLocalStorage } from "node:async_hooks";
import { warnOnce } from "../options.js";
import { signatureOf } from "./signatures.js";
import { KEYWORDS, SPREAD, SPREAD_WITH_GAPS } from "./values.js";

/** @import { RemoteCall } from "./records.js" */

/** @type {AsyncLocalStorage<RemoteCall | undefined>} */
const calls = new AsyncLocalStorage();

/**
 * The key of the method that runs when nobody holds a `RemoteObject` any more, or it is revoked or lost.
 * It runs once, after the object's running calls have ended.
 */
export const released = Symbol("released");

/**
 * The base of objects that other programs can call. Passing one in a call or a result gives access to it.
 * Callers reach only the methods that its subclasses declare without a leading `_` or `#`.
 * TypeScript's `private` and `protected` hide nothing from them.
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
function findMethod(target, name) {
  if (name === "constructor" || name.startsWith("_")) return undefined;
  for (let base = Object.getPrototypeOf(target); base !== RemoteObject.prototype; base = Object.getPrototypeOf(base)) {
    const property = Object.getOwnPropertyDescriptor(base, name);
    if (property) return typeof property.value === "function" ? property.value : undefined;
  }
  return undefined;
}

/**
 * Keywords arrive as one object, so this refuses those that are evidently meant for the parameters themselves.
 * @param {Function} method
 * @param {object} keywords
 * @param {boolean} isExact
 */
function checkKeywords(method, keywords, isExact) {
  const { first, hasSecond } = signatureOf(method);
  if (Object.hasOwn(keywords, first) && (isExact || hasSecond || Object.keys(keywords).length === 1)) {
    throw new TypeError(`it takes no keywords; pass ${first} by position`);
  }
}

/**
 * Turns the one value of a call into the arguments that its caller passed.
 * @param {Function} method
 * @param {any} value
 * @param {number} form The first byte of the value.
 * @returns {unknown[]}
 */
function exactArguments(method, value, form) {
  if (form === SPREAD) return value;
  if (form === SPREAD_WITH_GAPS) return value.map((/** @type {unknown} */ item) => item ?? undefined);
  // A call without arguments also carries null.
  return method.length === 0 && value === null ? [] : [value];
}

/**
 * Like `exactArguments`, but converts between one list and several arguments to fit the method.
 * @param {Function} method
 * @param {any} value
 * @param {number} form
 * @returns {unknown[]}
 */
function fittedArguments(method, value, form) {
  if (method.length === 0 && value === null) return [];
  // A sole parameter collects several values, as a tuple does in Rust.
  const isSpread = form === SPREAD || form === SPREAD_WITH_GAPS;
  if (method.length <= 1 && (!isSpread || signatureOf(method).isSole)) return [value];
  if (!Array.isArray(value) || value.length < method.length) {
    throw new TypeError(`it takes ${method.length} positional arguments`);
  }
  if (!isSpread) {
    const remedy = "open its node with { exactCalls: true } to keep a list whole";
    warnOnce("OVERLANE_SPREAD_LIST", `one list was spread over the parameters of ${method.name}(); ${remedy}`);
  }
  return form === SPREAD_WITH_GAPS ? value.map((item, index) => (index < method.length ? item : item ?? undefined)) : value;
}

/**
 * Prepares a call, or returns undefined if the object has no such method.
 * @param {RemoteObject} target
 * @param {string} name
 * @param {unknown} value
 * @param {number} form The first byte of the value.
 * @param {boolean} isExact
 * @returns {(() => any) | undefined}
 */
export function bind(target, name, value, form, isExact) {
  const declared = findMethod(target, name);
  if (!declared) return undefined;
  // A function on the instance overrides a method, but data of the same name does not.
  const own = Reflect.get(target, name);
  const method = typeof own === "function" ? own : declared;
  // A wrapper does not show the parameters that it forwards.
  const isWrapper = method !== declared && (signatureOf(method).isBound || (method.length === 0 && declared.length > 1));
  const described = isWrapper ? declared : method;
  if (form === KEYWORDS) checkKeywords(described, /** @type {object} */ (value), isExact);
  const values = (isExact ? exactArguments : fittedArguments)(described, value, form);
  return () => method.apply(target, values);
}
