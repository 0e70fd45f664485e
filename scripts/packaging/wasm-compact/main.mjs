// Makes a WebAssembly module compress better, and fails if its gzipped size is then above a limit.
//
//   node scripts/packaging/wasm-compact/main.mjs INPUT OUTPUT LIMIT_BYTES
//
// Much of the module is copies of generic functions, which differ in a few constants. gzip finds a repetition only
// within 32 KiB, so this puts similar functions next to each other, and keeps one of each set of identical ones.
// It changes no instruction but the numbers of called functions. The output depends only on the input.
import { readFileSync, writeFileSync } from "node:fs";
import { gzipSync } from "node:zlib";
import { encode, readModule, writeModule } from "./module.mjs";

/** @import { Module } from "./module.mjs" */

/** Similarity is measured in shared substrings of this length. */
const SUBSTRING_BYTES = 6;

/** A substring in more functions than this is in nearly every window, wherever they are. */
const HOLDERS_MAX = 1000;

/** The part of gzip's window that is still in reach at the end of a typical function. */
const WINDOW_BYTES = 28_000;

/**
 * For each key, the index of the first equal one.
 * @param {string[]} keys
 */
function firstIndices(keys) {
  /** @type {Map<string, number>} */
  const first = new Map();
  return keys.map((key, index) => first.get(key) ?? (first.set(key, index), index));
}

/**
 * For each function, the first one that has the same type and code, and calls functions that are equal in this sense.
 * @param {Module} module
 */
function findOriginals({ functions, imported }) {
  const outlines = functions.map((func) =>
    `${func.type} ${encode(func, (callee) => Math.min(callee, imported)).toString("latin1")}`);
  for (let originals = firstIndices(outlines); ; ) {
    const refined = firstIndices(functions.map(({ callees }, index) =>
      `${originals[index]} ${callees.map((callee) => originals[callee - imported])}`));
    if (refined.every((original, index) => original === originals[index])) return originals;
    originals = refined;
  }
}

/** @param {Buffer} body */
function hashSubstrings(body) {
  /** @type {Set<number>} */
  const hashes = new Set();
  for (let start = 0; start + SUBSTRING_BYTES <= body.length; start++) {
    let hash = 0;
    for (let at = start; at < start + SUBSTRING_BYTES; at++) hash = Math.imul(hash ^ body[at], 0x9e3779b1);
    hashes.add((hash ^ (hash >>> 15)) >>> 2);
  }
  return [...hashes];
}

/**
 * Orders bodies greedily: the next one has the largest share of its substrings in the window. Rare ones count more.
 * @param {Buffer[]} bodies
 * @returns {number[]} Indices of `bodies`.
 */
function orderBySimilarity(bodies) {
  /** @type {Map<number, { holders: number[], inWindow: number }>} */
  const byHash = new Map();
  const substrings = bodies.map((body, index) => hashSubstrings(body).map((hash) => {
    const substring = byHash.get(hash) ?? { holders: [], inWindow: 0 };
    byHash.set(hash, substring);
    substring.holders.push(index);
    return substring;
  }));
  const scales = Float64Array.from(substrings, ({ length }) => (length + 2) ** -0.8);
  const scores = new Float64Array(bodies.length);

  /**
   * @param {number} index
   * @param {1 | -1} change Whether the body enters the window or leaves it.
   */
  function slide(index, change) {
    for (const substring of substrings[index]) {
      const { holders, inWindow } = substring;
      substring.inWindow += change;
      if (holders.length > HOLDERS_MAX || (inWindow > 0 && substring.inWindow > 0)) continue;
      const weight = change / Math.sqrt(holders.length);
      for (const holder of holders) scores[holder] += weight * scales[holder];
    }
    return change * bodies[index].length;
  }

  const order = [];
  for (let oldest = 0, windowBytes = 0; order.length < bodies.length; ) {
    let best = 0;
    for (let index = 1; index < scores.length; index++) if (scores[index] > scores[best]) best = index;
    scores[best] = -Infinity;
    order.push(best);
    windowBytes += slide(best, 1);
    while (windowBytes > WINDOW_BYTES && oldest < order.length - 1) windowBytes += slide(order[oldest++], -1);
  }
  return order;
}

/** @param {Buffer} bytes */
function compact(bytes) {
  const module = readModule(bytes);
  const { functions, imported } = module;
  const originals = findOriginals(module);
  const kept = originals.filter((original, index) => original === index);
  /** @param {(original: number) => number} position */
  const renumbering = (position) => (/** @type {number} */ callee) =>
    callee < imported ? callee : imported + position(originals[callee - imported]);
  const bodies = kept.map((index) => encode(functions[index], renumbering((original) => original)));
  const order = orderBySimilarity(bodies).map((index) => kept[index]);
  const positions = new Uint32Array(functions.length);
  order.forEach((original, position) => (positions[original] = position));
  return writeModule(module, order.map((index) => functions[index]), renumbering((original) => positions[original]));
}

const [input, output, limit] = process.argv.slice(2);
const compacted = new Uint8Array(compact(readFileSync(input)));
await WebAssembly.compile(compacted);
const gzipped = gzipSync(compacted).length;
console.error(`wasm: the module has ${compacted.length} bytes, and ${gzipped} gzipped; the limit is ${limit}`);
if (gzipped <= Number(limit)) {
  writeFileSync(output, compacted);
} else {
  console.error("wasm: the module is too large; CONTRIBUTING.md says how to keep it small");
  process.exitCode = 1;
}
