// Reads the functions of a WebAssembly module, and writes the module again with them in another order.
// It knows what rustc and wasm-bindgen emit, and throws on anything else.

const [CUSTOM, IMPORT, FUNCTION, GLOBAL, EXPORT, START, ELEMENT, CODE] = [0, 2, 3, 6, 7, 8, 9, 10];
const [END, CALL, RETURN_CALL, REF_FUNC, PREFIX] = [0x0b, 0x10, 0x12, 0xd2, 0xfc];
const HEADER_BYTES = 8;

/** The instructions whose operands are 0, 1 and 2 integers, as ranges of opcodes. */
const INTEGER_OPERANDS = [
  [[0x00, 0x01], [0x05, 0x05], [0x0b, 0x0b], [0x0f, 0x0f], [0x1a, 0x1b], [0x45, 0xc4], [0xd1, 0xd1]],
  [[0x02, 0x04], [0x0c, 0x0d], [0x20, 0x26], [0x3f, 0x42], [0xd0, 0xd0]],
  [[0x11, 0x11], [0x13, 0x13], [0x28, 0x3e]],
];
const OPERAND_COUNTS = Array.from({ length: 256 }, (_, opcode) =>
  INTEGER_OPERANDS.findIndex((ranges) => ranges.some(([first, last]) => first <= opcode && opcode <= last)));
const PREFIXED_COUNTS = [0, 0, 0, 0, 0, 0, 0, 0, 2, 1, 2, 1, 2, 1, 2, 1, 1, 1];

/**
 * Bytes that refer to functions: `callees[n]` stands between `parts[n]` and `parts[n + 1]`.
 * @typedef {{ parts: Buffer[], callees: number[] }} Code
 * @typedef {Code & { type: number }} Func
 * @typedef {{ header: Buffer, sections: (Code & { id: number })[], imported: number, functions: Func[] }} Module
 */

class Reader {
  #start = 0;
  /** @type {Code} */
  #code = { parts: [], callees: [] };
  at = 0;

  /** @param {Buffer} bytes */
  constructor(bytes) {
    this.bytes = bytes;
  }

  byte() {
    return this.bytes.readUInt8(this.at++);
  }

  /** Reads an unsigned LEB128 integer. It also skips a signed one. */
  integer() {
    for (let value = 0, scale = 1; ; scale *= 128) {
      const byte = this.byte();
      value += (byte & 127) * scale;
      if (byte < 128) return value;
    }
  }

  sized() {
    const length = this.integer();
    return this.bytes.subarray(this.at, (this.at += length));
  }

  /**
   * @template T
   * @param {() => T} item
   */
  vector(item) {
    return Array.from({ length: this.integer() }, item);
  }

  /** @param {number} count */
  skipIntegers(count) {
    while (count-- > 0) this.integer();
  }

  callee() {
    this.#code.parts.push(this.bytes.subarray(this.#start, this.at));
    this.#code.callees.push(this.integer());
    this.#start = this.at;
  }

  instruction() {
    const opcode = this.byte();
    if (OPERAND_COUNTS[opcode] >= 0) this.skipIntegers(OPERAND_COUNTS[opcode]);
    else if (opcode === CALL || opcode === RETURN_CALL || opcode === REF_FUNC) this.callee();
    else if (opcode === 0x0e) this.skipIntegers(this.integer() + 1); // br_table
    else if (opcode === 0x1c) this.skipIntegers(this.integer()); // select with types
    else if (opcode === 0x43) this.at += 4; // f32.const
    else if (opcode === 0x44) this.at += 8; // f64.const
    else if (opcode === PREFIX) this.skipIntegers(PREFIXED_COUNTS[this.integer()] ?? unsupported("prefixed opcode"));
    else unsupported(`opcode 0x${opcode.toString(16)}`);
    return opcode;
  }

  constant() {
    while (this.instruction() !== END);
  }

  finish() {
    this.#code.parts.push(this.bytes.subarray(this.#start));
    return this.#code;
  }
}

/**
 * @param {string} what
 * @returns {never}
 */
function unsupported(what) {
  throw new Error(`the module has an unsupported ${what}; add it to ${import.meta.url}`);
}

/** @param {Reader} reader */
function readImport(reader) {
  reader.sized();
  reader.sized();
  if (reader.byte() !== 0) unsupported("import that is no function");
  reader.integer();
}

/** @param {Reader} reader */
function readGlobal(reader) {
  reader.skipIntegers(2);
  reader.constant();
}

/** @param {Reader} reader */
function readExport(reader) {
  reader.sized();
  if (reader.byte() === 0) reader.callee();
  else reader.integer();
}

/** @param {Reader} reader */
function readElement(reader) {
  const flags = reader.integer();
  if ((flags & 3) === 2) reader.integer();
  if ((flags & 1) === 0) reader.constant();
  if ((flags & 3) !== 0) reader.byte();
  reader.vector(() => (flags & 4 ? reader.constant() : reader.callee()));
}

/** @param {Buffer} body */
function readBody(body) {
  const reader = new Reader(body);
  reader.vector(() => reader.skipIntegers(2));
  while (reader.at < body.length) reader.instruction();
  return reader.finish();
}

/**
 * @param {Buffer} bytes
 * @returns {Module}
 */
export function readModule(bytes) {
  const file = new Reader(bytes.subarray(HEADER_BYTES));
  /** @type {Module} */
  const module = { header: bytes.subarray(0, HEADER_BYTES), sections: [], imported: 0, functions: [] };
  /** @type {number[]} */
  let types = [];
  while (file.at < file.bytes.length) {
    const [id, reader] = [file.byte(), new Reader(file.sized())];
    if (id === CUSTOM && reader.sized().toString() !== "target_features") unsupported("custom section");
    if (id === IMPORT) module.imported = reader.vector(() => readImport(reader)).length;
    if (id === FUNCTION) types = reader.vector(() => reader.integer());
    if (id === GLOBAL) reader.vector(() => readGlobal(reader));
    if (id === EXPORT) reader.vector(() => readExport(reader));
    if (id === START) reader.callee();
    if (id === ELEMENT) reader.vector(() => readElement(reader));
    if (id === CODE) {
      module.functions = reader.vector(() => reader.sized()).map((body, n) => ({ type: types[n], ...readBody(body) }));
    }
    module.sections.push({ id, ...reader.finish() });
  }
  return module;
}

/** @param {number} value */
function integer(value) {
  const bytes = [];
  for (; value > 127; value >>>= 7) bytes.push((value & 127) | 128);
  return Buffer.from([...bytes, value]);
}

/** @param {Buffer} bytes */
const sized = (bytes) => Buffer.concat([integer(bytes.length), bytes]);

/** @param {Buffer[]} items */
const vector = (items) => Buffer.concat([integer(items.length), ...items]);

/**
 * @param {Code} code
 * @param {(callee: number) => number} renumber
 */
export function encode({ parts, callees }, renumber) {
  const numbers = callees.map((callee) => integer(renumber(callee)));
  return Buffer.concat(parts.flatMap((part, n) => (n < numbers.length ? [part, numbers[n]] : [part])));
}

/**
 * @param {Module} module
 * @param {Func[]} functions The functions to write, in their new order.
 * @param {(callee: number) => number} renumber Gives the new index of a function, imported or not.
 */
export function writeModule(module, functions, renumber) {
  const sections = module.sections.flatMap((section) => {
    let content = encode(section, renumber);
    if (section.id === FUNCTION) content = vector(functions.map(({ type }) => integer(type)));
    if (section.id === CODE) content = vector(functions.map((func) => sized(encode(func, renumber))));
    return [Buffer.of(section.id), sized(content)];
  });
  return Buffer.concat([module.header, ...sections]);
}
