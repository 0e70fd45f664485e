// The arguments and results of remote calls: CBOR in which `{"$ref": index}` stands for an object.
import { OverlaneError } from "../errors.js";

export const VERSION = 1;
const DEPTH_MAX = 64;
const REFERENCES_MAX = 64;
/** This keeps a frame within the session's limit. The node checks the exact one, which is a little lower. */
const BODY_MAX_BYTES = 64_000;
const TEXT_MAX_BYTES = 4096;
const TOO_DEEP = `values are nested more than ${DEPTH_MAX} deep`;
const BYTE_ORDER_MARK = Buffer.from("\ufeff");

/** @type {typeof import("cborg")} */
let cborg;

/** Only a program that uses objects loads the codec. */
export async function loadCodec() {
  cborg ??= await import("cborg");
}

/**
 * Maps keep their order.
 * @param {unknown} value
 * @returns {Uint8Array}
 */
export const toCbor = (value) => cborg.encode(value, { mapSorter: undefined });

/**
 * @param {Uint8Array} bytes
 * @returns {any}
 */
export function fromCbor(bytes) {
  const options = { useMaps: true, allowBigInt: true };
  const hasMark = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).includes(BYTE_ORDER_MARK);
  if (!hasMark) return cborg.decode(bytes, options);
  // The library would strip this character from the start of a string.
  const tokens = new cborg.Tokenizer(new Uint8Array(bytes), { ...options, retainStringBytes: true });
  const next = () => {
    const token = tokens.next();
    if (token.byteValue) token.value = Buffer.from(token.byteValue).toString();
    return token;
  };
  return cborg.decode(bytes, { ...options, tokenizer: { next, done: () => tokens.done(), pos: () => tokens.pos() } });
}

/**
 * Encodes a name, a ticket or a reason.
 * @param {string} text
 * @returns {Uint8Array}
 */
export function encodeText(text) {
  if (typeof text === "string" && Buffer.byteLength(text) <= TEXT_MAX_BYTES) return Buffer.from(text);
  throw new TypeError(`a name, a ticket or a reason must be a string of at most ${TEXT_MAX_BYTES} bytes`);
}

/** @param {Map<unknown, unknown>} map */
function slotIndex(map) {
  const index = map.size === 1 ? map.get("$ref") : undefined;
  return typeof index === "bigint" || Number.isInteger(index) ? Number(index) : undefined;
}

/**
 * Returns the body `[VERSION, ...head, root]`, and the objects in its slots.
 * @param {unknown[]} head
 * @param {unknown} root
 * @param {(value: object) => boolean} isReference
 * @returns {{ body: Uint8Array, slots: object[] }}
 */
export function encode(head, root, isReference) {
  /** @type {object[]} */
  const slots = [];
  /** @type {(value: any, depth: number) => unknown} */
  const flatten = (value, depth) => {
    if (value === undefined || value === null) return null;
    if (value instanceof Uint8Array || ["string", "number", "boolean", "bigint"].includes(typeof value)) return value;
    if (depth >= DEPTH_MAX) throw new RangeError(TOO_DEEP);
    if (isReference(value)) return { $ref: slots.push(value) - 1 };
    if (Array.isArray(value) || value instanceof Set) return Array.from(value, (item) => flatten(item, depth + 1));
    const prototype = Object.getPrototypeOf(value);
    if (!(value instanceof Map) && prototype && Object.getPrototypeOf(prototype)) {
      throw new TypeError(`cannot send a ${value.constructor.name}; convert it to plain data, or extend RemoteObject`);
    }
    const entries = value instanceof Map ? [...value] : Object.entries(value).filter(([, item]) => item !== undefined);
    const map = new Map(entries.map(([key, item]) => [flatten(key, depth + 1), flatten(item, depth + 1)]));
    if (slotIndex(map) === undefined) return map;
    throw new TypeError("cannot send { $ref: NUMBER }, which would be read as an object; add or rename a key");
  };
  const body = toCbor([VERSION, ...head, flatten(root, 0)]);
  if (body.length <= BODY_MAX_BYTES && slots.length <= REFERENCES_MAX) return { body, slots };
  const sizes = `${body.length} bytes and ${slots.length} objects (limits: about 61,900 and ${REFERENCES_MAX})`;
  throw new OverlaneError("refs/too_large", "refused_by_bound", `the value has ${sizes}; send it in parts`);
}

/**
 * Returns the `items` that follow a body's version.
 * @param {Uint8Array} body
 * @param {(object | null)[]} slots
 * @param {number} items
 * @returns {any[]}
 */
export function decode(body, slots, items) {
  /** @type {(value: unknown, depth: number) => unknown} */
  const restore = (value, depth) => {
    if (!Array.isArray(value) && !(value instanceof Map)) return value;
    if (depth >= DEPTH_MAX) throw new RangeError(TOO_DEEP);
    if (Array.isArray(value)) return value.map((item) => restore(item, depth + 1));
    const reference = slots[slotIndex(value) ?? -1];
    if (reference === null) throw new TypeError("a reference was hard-revoked");
    if (reference) return reference;
    const map = new Map([...value].map(([key, item]) => [restore(key, depth + 1), restore(item, depth + 1)]));
    return [...map.keys()].every((key) => typeof key === "string") ? Object.fromEntries(map) : map;
  };
  const envelope = fromCbor(body);
  if (!Array.isArray(envelope) || envelope.length !== items + 1 || envelope[0] !== VERSION) {
    throw new TypeError(`it is not a typed body of version ${VERSION}`);
  }
  return envelope.slice(1).map((item) => restore(item, 0));
}
