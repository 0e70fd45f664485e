// The owner's side of remote objects: which methods can be called, and how they get their arguments.
import { AsyncLocalStorage } from "node:async_hooks";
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

/** @param {Function} method */
const sourceOf = (method) => Function.prototype.toString.call(method);

/**
 * Keywords arrive as one object, so this refuses those that are evidently meant for the parameters themselves.
 * @param {Function} method
 * @param {object} keywords
 */
function checkKeywords(method, keywords) {
  const [, first] = /^[^(=]*\(\s*([\w$]+)/.exec(sourceOf(method).replace(/\/\*[^]*?\*\/|\/\/.*/g, " ")) ?? [];
  if (first && Object.hasOwn(keywords, first)) throw new TypeError(`it takes no keywords; pass ${first} by position`);
}

/**
 * Turns the one value of a call into the arguments that its caller passed.
 * @param {Function} method
 * @param {any} value
 * @param {number} form The first byte of the value.
 * @returns {unknown[]}
 */
function argumentsOf(method, value, form) {
  if (form === SPREAD) return value;
  if (form === SPREAD_WITH_GAPS) return value.map((/** @type {unknown} */ item) => item ?? undefined);
  // A call without arguments also carries null.
  return method.length === 0 && value === null ? [] : [value];
}

/**
 * Prepares a call, or returns undefined if the object has no such method.
 * @param {RemoteObject} target
 * @param {string} name
 * @param {unknown} value
 * @param {number} form The first byte of the value.
 * @returns {(() => any) | undefined}
 */
export function bind(target, name, value, form) {
  const declared = findMethod(target, name);
  if (!declared) return undefined;
  // A function on the instance overrides a method, but data of the same name does not.
  const own = Reflect.get(target, name);
  const method = typeof own === "function" ? own : declared;
  // A wrapper does not show the parameters that it forwards.
  const isWrapper = method !== declared && (sourceOf(method).endsWith("{ [native code] }") || (method.length === 0 && declared.length > 1));
  const described = isWrapper ? declared : method;
  if (form === KEYWORDS) checkKeywords(described, /** @type {object} */ (value));
  const values = argumentsOf(described, value, form);
  return () => method.apply(target, values);
}
