// Prints the size of a wasm module as a server sends it, and fails if that is above a given limit.
//
//   node scripts/packaging/wasm-size.mjs FILE [MAX_BYTES]
import { readFileSync } from "node:fs";
import { brotliCompressSync } from "node:zlib";

const [path, maxBytes = Infinity] = process.argv.slice(2);
const wasm = readFileSync(path), compressedBytes = brotliCompressSync(wasm).length;
console.error(`wasm: the module has ${wasm.length} bytes, and ${compressedBytes} with Brotli`);
if (compressedBytes > Number(maxBytes)) {
  console.error(`wasm: that is above the alarm at ${maxBytes}; "Build profiles" in spec/checks.md says what makes the module grow`);
  process.exitCode = 1;
}
