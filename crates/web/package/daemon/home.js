import { spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, existsSync, openSync } from "node:fs";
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

// The shell becomes the daemon. Its subshell stops their process group when standard input closes, which the
// system also does for a killed process.
const WATCHDOG = 'exec 3<&0; (read -r _ <&3; kill 0) >/dev/null 2>&1 & exec "$@" </dev/null 3<&-';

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
    const { OVERLANE_HOME, XDG_DATA_HOME } = process.env;
    /** @type {string} */
    this.path = resolve(path ?? (OVERLANE_HOME || join(XDG_DATA_HOME || join(homedir(), ".local/share"), "overlane")));
    this.#program = program;
  }

  /** @returns {string} */
  socket() {
    const path = join(this.path, "overlane.sock");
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
    const command = ["-c", WATCHDOG, "overlane", this.#program, `--home=${this.path}`, "--json", "run", ...options];
    // In its own session, the daemon outlives a Ctrl-C for as long as this process needs it.
    const daemon = spawn("/bin/sh", command, { stdio: ["pipe", "pipe", "inherit"], detached: true });
    const exited = once(daemon, "exit");
    await result(daemon.stdout).catch(async (error) => {
      daemon.kill();
      await exited;
      throw error;
    });
    for (const handle of [daemon, daemon.stdin, daemon.stdout]) /** @type {{ unref(): void }} */ (handle).unref();
    this.#daemon = daemon;
    this.exited = exited;
  }

  async close() {
    this.#daemon?.ref();
    this.#daemon?.kill();
    await this.exited;
    if (this.#directory !== undefined) closeSync(this.#directory);
    this.#directory = undefined;
  }
}
