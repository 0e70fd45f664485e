// Real daemons in temporary homes, driven through the command line.
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { promisify } from "node:util";
import { required, scratch } from "./support.mjs";

const PROGRAM = required("OVERLANE");
const inherited = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("OVERLANE_")));

// The network namespace is private, so fixed ports are free, and a restarted daemon keeps its URL.
let nextPort = 7500;

export class Daemon {
  home = join(scratch(), "home");
  port = nextPort++;
  url = `http://10.0.0.2:${this.port}`;
  did = "";
  /** @type {NodeJS.ProcessEnv} Tabs join by URL, unless a test asks for a private overlay. */
  env = { ...inherited, OVERLANE_OPEN: "1" };
  /** The daemon's standard error, which a failed test prints. */
  log = "";
  /** @type {import("node:child_process").ChildProcess | undefined} */
  #process;

  /** @param {string[]} options Options of `overlane init`. */
  async init(...options) {
    await this.text(["init", "--listen", `10.0.0.2:${this.port}`, ...options]);
    return this.start();
  }

  /** @param {string[]} options Options of `overlane run`. */
  async start(...options) {
    const log = process.env.DAEMON_LOG ? ["--log", process.env.DAEMON_LOG] : [];
    const child = this.spawn("run", "--json", ...log, ...options);
    this.#process = child;
    for await (const line of createInterface(child.stdout)) {
      this.did = JSON.parse(line).did;
      if (!this.did) throw new Error(`the daemon did not start: ${line}`);
      return this;
    }
    throw new Error(`the daemon did not start: ${this.log}`);
  }

  /** @param {NodeJS.Signals} [signal] */
  async kill(signal = "SIGKILL") {
    const child = this.#process;
    if (!child || child.exitCode !== null || child.signalCode !== null) return;
    child.kill(signal);
    await once(child, "exit");
  }

  /** @param {"SIGSTOP" | "SIGCONT"} signal */
  signal(signal) {
    this.#process?.kill(signal);
  }

  /** @param {string[]} args */
  spawn(...args) {
    const child = spawn(PROGRAM, ["--home", this.home, ...args], { env: this.env });
    child.stderr.on("data", (chunk) => (this.log += chunk));
    return child;
  }

  /**
   * Runs a command and returns its output. Rejects unless it exits 0.
   * @param {string[]} args
   * @param {string} [input]
   */
  async text(args, input = "") {
    const running = promisify(execFile)(PROGRAM, ["--home", this.home, ...args], { env: this.env, maxBuffer: 1 << 28 });
    // A command that reads no input may exit before this write.
    running.child.stdin?.on("error", () => {}).end(input);
    try {
      return (await running).stdout.trim();
    } catch (error) {
      const failure = /** @type {Error & { stdout: string }} */ (error);
      failure.message += failure.stdout.slice(-500);
      throw failure;
    }
  }

  /**
   * Runs a command with `--json` and returns its first line.
   * @param {string[]} args
   * @returns {Promise<any>}
   */
  async json(...args) {
    return JSON.parse((await this.text(["--json", ...args])).split("\n")[0] ?? "");
  }

  /** @param {string[]} options */
  invite(...options) {
    return this.text(["invite", "--url", this.url, ...options]);
  }

  /** @param {Daemon} other */
  async join(other) {
    await this.text(["join", await other.invite()]);
  }

  /**
   * Receives and acknowledges `count` messages.
   * @param {number} count
   * @returns {Promise<{ id: string, from: string, text: string, namespace: string, sealed: boolean }[]>}
   */
  async receive(count) {
    const lines = await this.text(["recv", "--json", "--count", String(count), "--timeout", "60s"]);
    return lines.split("\n").map((line) => JSON.parse(line));
  }

  /**
   * Queues one message for each line.
   * @param {string} to
   * @param {string[]} lines
   */
  async sendLines(to, lines) {
    await this.text(["send", to, "--lines"], `${lines.join("\n")}\n`);
  }
}
