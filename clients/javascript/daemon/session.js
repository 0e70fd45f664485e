import { setTimeout as sleep } from "node:timers/promises";
import { OverlaneError } from "../errors.js";
import { Api, GRACE_MS, RECONNECT_MS, hasCode, isGone, isUnanswered } from "./api.js";
import { addExitHandler, detachNow, removeExitHandler } from "./exit.js";
import { Home } from "./home.js";

/** @import { OpenOptions } from "./records.js" */

const HOME_IN_USE_WAIT_MS = 30_000;
const FAILED_START_RETRY_MS = 5000;
/** A signal that ends a daemon is often meant for its starter's whole service, so the other clients restart it first. */
const STARTER_RESTART_DELAY_MS = 1000;
const HOME_IN_USE = ["home/in_use", "home/already_initialised"];
const ABSENT = ["api/not_running", "api/stopping", "api/broken"];

/** One connection to a daemon, which it starts and keeps running if its options allow that. */
export class Session {
  #options;
  #control;
  /** Whether clients have started the daemon, and nobody has stopped it on purpose. */
  #onDemand = false;
  #startFailed = false;
  #closed = false;
  /** @type {string | undefined} */
  #attachment;
  /** @type {Promise<unknown> | undefined} */
  #starting;
  /** @type {OverlaneError | undefined} Set when the daemon that this session started has exited, and nothing restarts it. */
  failure;
  /** @type {(failure: OverlaneError) => void} */
  onFailure = () => {};

  /**
   * @param {string | undefined} path
   * @param {OpenOptions} options
   */
  constructor(path, options) {
    const { url, token, program, responseTimeoutMs } = (this.#options = options);
    const home = url ? undefined : new Home(path, program);
    const name = home?.path ?? String(url), address = home ? { socket: () => home.socket() } : { url };
    /** @type {Home | undefined} */
    this.home = home;
    /** @type {Api} */
    this.api = new Api(name, address, { token, responseTimeoutMs, restarts: () => this.#onDemand && !this.#startFailed });
    // The daemon's lifetime is the business of the home's user, whichever application's token the calls have.
    this.#control = new Api(name, address, { responseTimeoutMs });
  }

  /** @returns {Promise<{ did: string, did_key: string, network: number }>} */
  async open() {
    const home = this.#options.start === false ? undefined : this.home, deadline = performance.now() + HOME_IN_USE_WAIT_MS;
    for (;;) {
      try {
        const identity = await this.api.call("GET", "/v1/status").catch((error) => (
          hasCode(error, "app/forbidden") ? { did: "", did_key: "", network: 0 } : Promise.reject(error)
        ));
        checkAccess(this.#options, identity.open);
        if (home) await new Promise((resolve, reject) => void this.#supervise(home, { resolve, reject }));
        if (home) addExitHandler(this.#closeAtExit);
        this.failure = undefined;
        return identity;
      } catch (error) {
        if (!home || !hasCode(error, ...ABSENT) || isUnanswered(error) || performance.now() > deadline + HOME_IN_USE_WAIT_MS) throw error;
      }
      await home?.create(this.#options).then(() => this.#start(home)).catch((error) => {
        // Another process has the home, such as a daemon that is starting or stopping.
        if (!hasCode(error, ...HOME_IN_USE) || performance.now() > deadline) throw error;
        return sleep(RECONNECT_MS);
      });
    }
  }

  /** @param {Home} home */
  async #start(home) {
    await (this.#starting = home.start(this.#options, () => this.#checkExit(home)));
  }

  /** @param {Home} home */
  #checkExit(home) {
    if (this.#closed || this.#onDemand || !home.daemonExited) return;
    this.onFailure((this.failure = new OverlaneError("api/not_running", "unreachable", `the daemon on ${home.path} has exited`)));
  }

  /**
   * Stays attached to the home's daemon, and restarts an on-demand one unless `overlane stop` has ended it.
   * It keeps no process alive.
   * @param {Home} home
   * @param {{ resolve(value?: unknown): void, reject(error: unknown): void } | undefined} first Gets the first attempt's result.
   */
  async #supervise(home, first) {
    let marked = false, yieldsTurn = false;
    for (; !this.#closed; first = undefined) {
      try {
        const { report, ended, unref } = await this.#control.subscribe("POST", "/v1/attach");
        unref();
        [this.#attachment, this.#onDemand, this.#startFailed] = [report.attachment, report.on_demand, false];
        [home.daemonExited, this.failure] = [false, undefined];
        marked = home.hasRestartMarker();
        first?.resolve();
        // A daemon that has crashed does not complete the response.
        const isGraceful = await ended;
        if (isGraceful) this.#onDemand &&= marked && home.hasRestartMarker();
        yieldsTurn = isGraceful && home.startedDaemon();
        this.#attachment = undefined;
        this.#checkExit(home);
      } catch (error) {
        if (first && hasCode(error, ...ABSENT)) return first.reject(error);
        first?.resolve();
        if (!isGone(error)) return void (this.#onDemand = false);
        if (this.#onDemand && marked && !home.hasRestartMarker()) {
          this.#onDemand = false;
          this.#checkExit(home);
        }
        if (this.#onDemand && hasCode(error, "api/not_running")) {
          await (yieldsTurn ? sleep(STARTER_RESTART_DELAY_MS, undefined, { ref: false }) : this.#restart(home));
          yieldsTurn = false;
        }
      }
      await sleep(RECONNECT_MS, undefined, { ref: false });
    }
  }

  /** @param {Home} home */
  async #restart(home) {
    try {
      await this.#start(home);
      console.warn(`overlane: restarted the daemon on ${home.path}`);
    } catch (error) {
      if (hasCode(error, ...HOME_IN_USE)) return;
      console.error(`overlane: cannot restart the daemon on ${home.path}: ${error}`);
      this.#startFailed = true;
      await sleep(FAILED_START_RETRY_MS, undefined, { ref: false });
    }
  }

  /**
   * Repeats an operation while the daemon is down, unless it is gone for good.
   * @template T
   * @param {() => Promise<T>} operation
   * @param {() => unknown} givesUp
   * @param {AbortSignal} [signal]
   * @returns {Promise<T>}
   */
  async persist(operation, givesUp, signal) {
    for (;;) {
      signal?.throwIfAborted();
      try {
        return await operation();
      } catch (error) {
        if (!isGone(error) || givesUp()) throw error;
        if (this.failure) throw this.failure;
      }
      await sleep(RECONNECT_MS);
    }
  }

  /** Lets the daemon hand over its messages, although the program has not called `close`. */
  #closeAtExit = () => {
    const home = this.home;
    if (!home || !this.#onDemand || !this.#attachment) return;
    this.api.close();
    try {
      if (detachNow(home.socket(), this.#attachment, GRACE_MS)) home.blockUntilStopped();
    } catch (error) {
      console.error(`overlane: the daemon on ${home.path} may end with unsent messages; call \`close\` before exiting: ${error}`);
    }
  };

  /** Detaches, and waits for the daemon's exit if this was its last client. */
  async close() {
    removeExitHandler(this.#closeAtExit);
    [this.#closed, this.#onDemand] = [true, false];
    this.api.close();
    const query = { attachment: this.#attachment };
    const detached = query.attachment && await this.#control.call("POST", "/v1/detach", { query, limitMs: GRACE_MS }).catch(() => {});
    this.#control.close();
    await this.#starting?.catch(() => {});
    await this.home?.close(Boolean(detached?.stopping));
  }
}

/**
 * Refuses the options that a running daemon contradicts.
 * @param {OpenOptions} options
 * @param {boolean | undefined} isOpen Unknown to an application's token.
 */
function checkAccess(options, isOpen) {
  const remedy = "stop it, or leave out the option";
  if (isOpen && (options.private || options.team)) {
    throw new OverlaneError("overlay/not_private", "usage", `the running daemon is open, not private; ${remedy}`);
  }
  if (isOpen === false && options.open) throw new OverlaneError("overlay/closed", "usage", `the running daemon is not open; ${remedy}`);
}
