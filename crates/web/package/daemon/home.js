import { spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, existsSync, openSync, readFileSync } from "node:fs";
import { createServer } from "node:net";
import { homedir } from "node:os";
import { join, resolve } from "node:path";
import { createInterface } from "node:readline";
import { OverlaneError } from "../errors.js";

/** @import { Fault } from "../records.js" */
/** @import { OpenOptions } from "./records.js" */

const SOCKET_PATH_MAX_BYTES = 107;
/** @type {Record<number, Fault>} */
const EXIT_FAULTS = { 1: "peer_misbehaved", 2: "usage", 3: "refused_by_bound", 4: "store_failed_closed" };

/**
 * On Windows, the socket file names a pipe. A running daemon keeps writers out of the file. Otherwise, the name in it
 * may be another user's by now.
 * @param {string} path
 */
function pipeName(path) {
  try {
    closeSync(openSync(path, "r+"));
  } catch (error) {
    const { code } = /** @type {{ code?: string }} */ (error);
    if (code === "EBUSY") return readFileSync(path, "utf8");
    if (code === "EPERM") throw Object.assign(new Error(`cannot open ${path}`), { code: "EACCES" });
  }
  throw Object.assign(new Error(`${path} is missing or stale`), { code: "ECONNREFUSED" });
}

async function freeAddress() {
  const probe = createServer().listen(0, "127.0.0.1");
  await once(probe, "listening");
  const { port } = /** @type {import("node:net").AddressInfo} */ (probe.address());
  await once(probe.close(), "close");
  return `127.0.0.1:${port}`;
}

/**
 * Decodes the first line of `--json` output.
 * @param {import("node:stream").Readable} output
 */
async function result(output) {
  for await (const line of createInterface({ input: output })) {
    const report = JSON.parse(line);
    if (!report.error) return report;
    throw new OverlaneError(report.error, EXIT_FAULTS[report.exit] ?? "unreachable", [report.message, report.next].filter(Boolean).join("; "));
  }
  throw new OverlaneError("api/not_running", "unreachable", "overlane ended without a result; see standard error");
}

/** Runs the `overlane` program on a home: single commands, and a daemon that ends with this process. */
export class Home {
  #program;
  /** @type {import("node:child_process").ChildProcess | undefined} */
  #daemon;
  /** @type {number | undefined} */
  #directory;
  /** Whether `start` created the account. */
  created = false;
  /** @type {Promise<unknown> | undefined} Resolves when the daemon that `start` ran has exited. */
  exited;

  /**
   * @param {string | undefined} path
   * @param {string} [program]
   */
  constructor(path, program = "overlane") {
    const { OVERLANE_HOME, XDG_DATA_HOME, LOCALAPPDATA } = process.env;
    const data = XDG_DATA_HOME || (process.platform === "win32" && LOCALAPPDATA) || join(homedir(), ".local/share");
    /** @type {string} */
    this.path = resolve(path ?? (OVERLANE_HOME || join(data, "overlane")));
    this.#program = program;
  }

  /** @returns {string} */
  socket() {
    const path = join(this.path, "overlane.sock");
    if (process.platform === "win32") return pipeName(path);
    if (Buffer.byteLength(path) <= SOCKET_PATH_MAX_BYTES || process.platform !== "linux" || !existsSync(this.path)) return path;
    // Linux reaches a deep directory through its descriptor.
    return `/proc/self/fd/${(this.#directory ??= openSync(this.path, "r"))}/overlane.sock`;
  }

  /**
   * @param {string[]} command
   * @param {{ input?: string, signal?: AbortSignal }} [options]
   * @returns {Promise<any>}
   */
  async run(command, { input, signal } = {}) {
    const child = spawn(this.#program, [`--home=${this.path}`, "--json", ...command], { stdio: ["pipe", "pipe", "inherit"], signal });
    const exited = once(child, "exit");
    // The program may fail without reading its input.
    child.stdin.on("error", () => {}).end(input);
    const [report, exit] = await Promise.allSettled([result(child.stdout), exited]);
    signal?.throwIfAborted();
    if (exit.status === "rejected") {
      throw new Error(`cannot run ${this.#program}; install it, or pass its path as \`program\``, { cause: exit.reason });
    }
    if (report.status === "rejected") throw report.reason;
    return report.value;
  }

  /**
   * Creates the account if need be, and resolves when the daemon serves its API.
   * @param {OpenOptions} options
   */
  async start({ listen, private: isPrivate, settings = {} }) {
    const isNew = !existsSync(join(this.path, "config.toml"));
    // The port is saved, so that tickets outlive a restart.
    await this.run(["init", "--if-missing", `--listen=${listen ?? (await freeAddress())}`, ...(isPrivate ? ["--private"] : [])]);
    this.created ||= isNew;
    const options = Object.entries(settings).map(([key, value]) => `--set=${key}=${value}`).concat(listen ? `--listen=${listen}` : []);
    // The system closes the daemon's input even if this process is killed.
    const command = [`--home=${this.path}`, "--json", "run", "--stop-on-eof", ...options];
    // In its own session, the daemon outlives a Ctrl-C for as long as this process needs it.
    const daemon = spawn(this.#program, command, { stdio: ["pipe", "pipe", "inherit"], detached: true });
    const exited = once(daemon, "exit");
    await result(daemon.stdout).catch(async (error) => {
      daemon.stdin.destroy();
      await exited;
      throw error;
    });
    for (const handle of [daemon, daemon.stdin, daemon.stdout]) /** @type {{ unref(): void }} */ (handle).unref();
    this.#daemon = daemon;
    this.exited = exited;
  }

  async close() {
    this.#daemon?.ref();
    this.#daemon?.stdin?.destroy();
    await this.exited;
    if (this.#directory !== undefined) closeSync(this.#directory);
    this.#directory = undefined;
  }
}
