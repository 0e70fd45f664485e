import { spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import { once } from "node:events";
import { closeSync, existsSync, openSync, readFileSync, statSync } from "node:fs";
import { createServer } from "node:net";
import { homedir } from "node:os";
import { join, resolve } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { OverlaneError } from "../errors.js";

/** @import { OpenOptions } from "./records.js" */

const SOCKET_PATH_MAX_BYTES = 107;
/** These lie below the ephemeral ports, which the system may give to any other socket while the daemon is stopped. */
const LISTEN_PORTS = { first: 12_000, end: 30_000 };
const LISTEN_ATTEMPTS = 32;
const RESTART_MARKER = "on-demand";
const EXIT_WAIT_MS = 30_000;
const EXIT_POLL_MS = 20;
/** Linux opens a directory with this flag even if it may only be traversed. */
const O_PATH = 0o10000000;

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
  for (let attempt = 0; attempt < LISTEN_ATTEMPTS; attempt++) {
    const address = await probeAddress(randomInt(LISTEN_PORTS.first, LISTEN_PORTS.end)).catch(() => undefined);
    if (address) return address;
  }
  return probeAddress(0);
}

/** @param {number} wanted The port, or 0 for the system's choice. */
async function probeAddress(wanted) {
  const probe = createServer().listen(wanted, "127.0.0.1");
  await once(probe, "listening");
  const { port } = /** @type {import("node:net").AddressInfo} */ (probe.address());
  await once(probe.close(), "close");
  return `127.0.0.1:${port}`;
}

/**
 * Placeholders for the arguments, and an environment with their values, which other users cannot read.
 * @param {string[]} settings
 */
function hide(settings) {
  const variables = Object.fromEntries(settings.map((setting, number) => [`_OVERLANE_ARGUMENT_${number}`, setting]));
  return { placeholders: settings.map(() => "(hidden)"), env: { ...process.env, ...variables } };
}

/**
 * Decodes the first line of `--json` output.
 * @param {import("node:stream").Readable} output
 */
async function result(output) {
  for await (const line of createInterface({ input: output })) {
    const report = JSON.parse(line);
    if (!report.error) return report;
    throw new OverlaneError(report.error, report.fault ?? "usage", [report.message, report.next].filter(Boolean).join("; "));
  }
  throw new OverlaneError("api/not_running", "unreachable", "overlane ended without a result; see standard error");
}

/** Runs the `overlane` program on a home: single commands, and a daemon that ends with its last client. */
export class Home {
  #program;
  /** @type {import("node:child_process").ChildProcess | undefined} */
  #daemon;
  /** @type {number | undefined} */
  #directory;
  /** Whether `create` made a new account. */
  created = false;
  /** Whether the daemon that `start` ran has exited. */
  daemonExited = false;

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
    return `/proc/self/fd/${(this.#directory ??= openSync(this.path, O_PATH))}/overlane.sock`;
  }

  /**
   * @param {string[]} command
   * @param {{ input?: string, signal?: AbortSignal, settings?: string[] }} [options]
   * @returns {Promise<any>}
   */
  async run(command, { input, signal, settings = [] } = {}) {
    const { placeholders, env } = hide(settings);
    const words = [`--home=${this.path}`, "--json", ...command, ...placeholders];
    const child = spawn(this.#program, words, { stdio: ["pipe", "pipe", "inherit"], signal, env });
    const exited = once(child, "exit");
    // The program may fail without reading its input.
    child.stdin.on("error", () => {}).end(input);
    const [report, exit] = await Promise.allSettled([result(child.stdout), exited]);
    // A resumed download must not meet its predecessor.
    if (signal?.aborted && child.pid && child.exitCode === null && child.signalCode === null) await once(child, "exit");
    signal?.throwIfAborted();
    if (exit.status === "rejected") {
      throw new Error(`cannot run ${this.#program}; install it, or pass its path as \`program\``, { cause: exit.reason });
    }
    if (report.status === "rejected") throw report.reason;
    return report.value;
  }

  /**
   * Creates the account if there is none.
   * @param {OpenOptions} options
   */
  async create({ listen, open, private: isPrivate, team }) {
    const isNew = !existsSync(join(this.path, "config.toml"));
    const flags = [...(open ? ["--open"] : []), ...(isPrivate ? ["--private"] : []), ...(team ? ["--team"] : [])];
    // The port is saved, so that tickets outlive a restart.
    await this.run(["init", "--if-missing"], { settings: [`--listen=${listen ?? (await freeAddress())}`, ...flags] });
    this.created ||= isNew;
  }

  /**
   * Resolves when the daemon serves its API.
   * @param {OpenOptions} options
   * @param {() => void} onExit
   */
  async start({ listen, open, settings = {} }, onExit) {
    const options = Object.entries(settings).map(([key, value]) => `--set=${key}=${value}`).concat(listen ? `--listen=${listen}` : []);
    const { placeholders, env } = hide([...(open ? ["--open"] : []), ...options]);
    // The system closes the daemon's input even if this process is killed.
    const command = [`--home=${this.path}`, "--json", "run", "--stop-when-unused", ...placeholders];
    // Elsewhere, a daemon that outlives this process releases its standard error by itself.
    const log = process.platform === "win32" ? openSync(join(this.path, "overlane.log"), "a") : "inherit";
    // In its own session, the daemon outlives a Ctrl-C for as long as this process needs it.
    const daemon = /** @type {import("node:child_process").ChildProcessWithoutNullStreams} */ (
      spawn(this.#program, command, { stdio: ["pipe", "pipe", log], detached: true, env })
    );
    if (log !== "inherit") closeSync(log);
    const exited = once(daemon, "exit");
    await result(daemon.stdout).catch(async (error) => {
      daemon.stdin.destroy();
      await exited;
      throw error;
    });
    for (const handle of [daemon, daemon.stdin, daemon.stdout]) /** @type {{ unref(): void }} */ (handle).unref();
    [this.#daemon, this.daemonExited] = [daemon, false];
    void exited.then(() => {
      if (this.#daemon !== daemon) return;
      [this.#daemon, this.daemonExited] = [undefined, true];
      onExit();
    });
  }

  /** An on-demand daemon creates this file, and `overlane stop` deletes it. */
  hasRestartMarker() {
    return existsSync(join(this.path, RESTART_MARKER));
  }

  /** Whether the daemon that `start` ran is the home's latest. */
  startedDaemon() {
    return Boolean(this.#daemon) || this.daemonExited;
  }

  /** A daemon removes its socket last. A successor's socket has another time. */
  #socketTime() {
    return statSync(join(this.path, "overlane.sock"), { throwIfNoEntry: false })?.mtimeMs;
  }

  /** Waits for a daemon that is stopping, without the event loop. */
  blockUntilStopped() {
    const created = this.#socketTime();
    const deadline = performance.now() + EXIT_WAIT_MS;
    const idle = new Int32Array(new SharedArrayBuffer(4));
    while (created !== undefined && this.#socketTime() === created && performance.now() < deadline) Atomics.wait(idle, 0, 0, EXIT_POLL_MS);
  }

  /**
   * Waits for the exit of a daemon that is stopping.
   * @param {boolean} stopping
   */
  async close(stopping) {
    const created = stopping && !this.#daemon ? this.#socketTime() : undefined, deadline = performance.now() + EXIT_WAIT_MS;
    const isAwaited = () => (created === undefined ? this.#daemon && stopping : this.#socketTime() === created);
    this.#daemon?.stdin?.destroy();
    while (isAwaited() && performance.now() < deadline) await sleep(EXIT_POLL_MS);
    if (this.#directory !== undefined) closeSync(this.#directory);
    this.#directory = undefined;
  }
}
