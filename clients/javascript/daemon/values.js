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
/**
 * The heads that mark a call's value as several arguments or as keywords. Their lengths are wider than any body needs.
 * In the second form, each null argument stands for `undefined`.
 */
export const SPREAD = 0x9a, SPREAD_WITH_GAPS = 0x9b, KEYWORDS = 0xba;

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

/** @param {object} value */
function isInstance(value) {
  const prototype = Object.getPrototypeOf(value);
  return Boolean(prototype && Object.getPrototypeOf(prototype));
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
    if (!(value instanceof Map) && isInstance(value)) {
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
  throw new OverlaneError("refs/too_large", "rejected", `the value has ${sizes}; send it in parts`);
}

/** @param {number} initial */
const headBytes = (initial) => (initial % 32 < 24 ? 1 : 1 + 2 ** ((initial % 32) - 24));

/**
 * The position of the value in a call's body.
 * @param {Uint8Array} call
 * @returns {number}
 */
export function argumentsStart(call) {
  const nameStart = 2 + headBytes(call[2]);
  if (nameStart === 3) return nameStart + (call[2] % 32);
  return nameStart + call.subarray(3, nameStart).reduce((length, byte) => length * 256 + byte);
}

/**
 * @param {string} name
 * @param {unknown[]} values
 * @param {(value: object) => boolean} isReference
 * @returns {{ body: Uint8Array, slots: object[] }}
 */
export function encodeCall(name, values, isReference) {
  if (values.length <= 1) return encode([name], values[0], isReference);
  const { body, slots } = encode([name], values, isReference);
  const start = argumentsStart(body);
  const form = values.includes(undefined) && !values.includes(null) ? SPREAD_WITH_GAPS : SPREAD;
  const head = Buffer.alloc(headBytes(form));
  head[0] = form;
  head.writeUInt32BE(values.length, head.length - 4);
  return { body: Buffer.concat([body.subarray(0, start), head, body.subarray(start + headBytes(body[start]))]), slots };
}

/**
 * Searches a result that cannot be encoded. It enters a foreign instance, but no further one inside that.
 * @param {unknown} result
 * @param {(value: object) => boolean} isReference
 * @returns {object[]}
 */
export function referencesIn(result, isReference) {
  /** @type {Map<any, boolean>} Whether each value is inside such an instance. The loop reaches added entries too. */
  const found = new Map([[result, false]]);
  for (const [value, isInInstance] of found) {
    if (typeof value !== "object" || !value || isReference(value) || ArrayBuffer.isView(value)) continue;
    const isCollection = Array.isArray(value) || value instanceof Set || value instanceof Map;
    const isForeign = !isCollection && isInstance(value);
    if (isForeign && isInInstance) continue;
    // A getter could throw again.
    const items = isCollection ? value : Object.values(Object.getOwnPropertyDescriptors(value)).map((field) => field.value);
    for (const item of items) if (!found.has(item)) found.set(item, isInInstance || isForeign);
  }
  return [...found.keys()].filter(isReference);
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
