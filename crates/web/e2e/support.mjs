// Helpers that the tests and the bench share.
import { mkdtempSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

/** Ends a wait for something that never comes. It measures nothing. */
export const TIMEOUT_MS = Number(process.env.TEST_TIMEOUT_MS ?? 300_000);

/** @param {string} name An environment variable that scripts/wasm sets. */
export function required(name) {
  const value = process.env[name];
  if (!value) throw new Error(`${name} is not set; run this through scripts/wasm`);
  return value;
}

/** Loads a package that scripts/checks/browser installed outside the source tree. */
export const loadTool = createRequire(`${required("BROWSER_TOOLS")}/`);

const root = mkdtempSync(join(tmpdir(), "overlane-web-"));
process.on("exit", () => rmSync(root, { recursive: true, force: true, maxRetries: 5 }));

/** Creates a directory that is deleted at exit. */
export const scratch = () => mkdtempSync(join(root, "d"));

/**
 * Polls until `probe` returns a truthy value, and returns that.
 * @template T
 * @param {string} condition
 * @param {() => T | Promise<T>} probe
 * @returns {Promise<NonNullable<T>>}
 */
export async function until(condition, probe) {
  const deadline = performance.now() + TIMEOUT_MS * 0.75;
  for (;;) {
    const value = await probe();
    if (value) return value;
    if (performance.now() > deadline) throw new Error(`timed out waiting until ${condition}`);
    await sleep(50);
  }
}

/**
 * @param {string} prefix
 * @param {number} count
 */
export const numbered = (prefix, count) => Array.from({ length: count }, (_, n) => `${prefix}${n}`);
