import { Agent, ClientRequest } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { urlToHttpOptions } from "node:url";
import { hasCode, OverlaneError } from "../errors.js";
import { TIMER_MAX_MS } from "../worker.js";

/** @import { Fault } from "../records.js" */

/**
 * @typedef {object} Call
 * @property {Record<string, string | number | boolean | undefined>} [query]
 * @property {string | Uint8Array} [body]
 * @property {object} [json]
 * @property {string} [key]
 * @property {Record<string, string>} [headers] A message's headers.
 * @property {string} [upgrade] The protocol to switch to.
 * @property {AbortSignal} [signal]
 * @property {number} [waitMs] How long the daemon may wait.
 * @property {number} [workMs] How long a route without a `wait` may take by design.
 * @property {number} [limitMs] Replaces the time limit that follows from `waitMs`.
 * @property {Promise<unknown>} [after] The call starts after this, which counts towards its time limit.
 */

export { hasCode };

/** This client works only with a daemon of the same protocol. */
const PROTOCOL = 3;

export const RECONNECT_MS = 200;
/** How long the daemon may take beyond a call's own wait. */
export const GRACE_MS = 5000;
/** How long it may take for a call that has no wait. */
export const RESPONSE_MS = 30_000;
/** The most that a daemon's waits for the current names, posts and mail add to that. */
const READY_MAX_MS = 20_000;
/** The end of a time limit, in which the client asks whether the daemon is in such a wait. */
const LAST_MS = 2000;
/** A large body gets the time that a slow disk needs to store it. */
const SLOW_DISK_BYTES_PER_MS = 1000;
/** The longest URL that the daemon takes. It also bounds the idempotency key. */
const HEAD_MAX_BYTES = 65_534;
const DAEMON_GONE = ["api/not_running", "api/broken", "api/stopping", "api/standby", "api/no_such_consumer", "api/too_many_waiting", "node/closed"];

/**
 * The global agent may lead to a proxy, which must see neither tokens nor messages. Some proxy packages also replace
 * `http.request`. Idle connections close before the daemon's own limit of 10 s.
 */
const agent = new Agent({ keepAlive: true, timeout: 5000 });

class Unanswered extends OverlaneError {}

/**
 * Whether a consumer waits the error out.
 * @param {unknown} error
 */
export const isGone = (error) => hasCode(error, ...DAEMON_GONE);

/**
 * @param {unknown} error
 * @returns {boolean}
 */
export const isUnanswered = (error) => error instanceof Unanswered;

/**
 * Rejects when the signal aborts, while the work goes on.
 * @template T
 * @param {Promise<T>} work
 * @param {AbortSignal | undefined} signal
 * @returns {Promise<T>}
 */
export const unlessAborted = (work, signal) => new Promise((resolve, reject) => {
  const abort = () => reject(signal?.reason);
  if (signal?.aborted) abort();
  signal?.addEventListener("abort", abort);
  void work.then(resolve, reject).then(() => signal?.removeEventListener("abort", abort));
});

/** @param {number | undefined} ms */
export const duration = (ms) => (ms === undefined ? undefined : `${Math.round(ms)}ms`);

/**
 * Refuses a response of another protocol. A client only reads until it is open, so it has not changed anything then.
 * @param {import("node:http").IncomingMessage} response
 */
function ofOwnProtocol(response) {
  const daemon = Number(response.headers["overlane-protocol"] ?? 1);
  if (daemon === PROTOCOL) return response;
  response.destroy();
  const remedy = daemon < PROTOCOL ? "restart the daemon with the new program" : "upgrade this package";
  throw new OverlaneError("api/other_protocol", "usage", `the running daemon has protocol ${daemon}, and this client has protocol ${PROTOCOL}: ${remedy}`);
}

/**
 * Reads a body of JSON. The `json` of `node:stream/consumers` iterates asynchronously, which adds a fifth to a small call.
 * @param {import("node:http").IncomingMessage} response
 * @returns {Promise<any>}
 */
const json = (response) => new Promise((resolve, reject) => {
  /** @type {Buffer[]} */
  const chunks = [];
  response.on("data", (chunk) => chunks.push(chunk)).on("error", reject).on("end", () => resolve(Buffer.concat(chunks).toString()));
}).then(JSON.parse);

/** Ends one call. An `AbortController` and its listeners would add a fifth to a small call. */
class Limit {
  aborted = false;
  /** @type {unknown} */
  reason;
  /** Ends the step that the call is waiting for. */
  interrupt = () => {};

  /** @param {unknown} reason */
  abort(reason) {
    if (this.aborted) return;
    this.aborted = true;
    this.reason = reason;
    this.interrupt();
  }
}

/** Calls the daemon's HTTP API, and reports every failure as an `OverlaneError`. */
export class Api {
  #name;
  #socket;
  #origin;
  #token;
  #restarts;
  #closed = false;
  /** @type {Set<{ destroy(): void }>} */
  #requests = new Set();

  /**
   * @param {string} name The home or the URL, for error messages.
   * @param {{ socket?: () => string, url?: string }} address
   * @param {{ token?: string, responseTimeoutMs?: number, restarts?: () => boolean }} options While `restarts` returns
   * true, a call waits for a daemon that is not running.
   */
  constructor(name, address, { token, responseTimeoutMs, restarts }) {
    this.#name = name;
    this.#socket = address.socket;
    const { protocol, hostname, port, auth } = urlToHttpOptions(new URL(address.url ?? "http://overlane"));
    this.#origin = { protocol, hostname, port, auth };
    this.#token = token;
    this.#restarts = restarts;
    this.responseTimeoutMs = responseTimeoutMs;
  }

  /**
   * @param {number} ms
   * @returns {OverlaneError}
   */
  unanswered(ms) {
    const cause = `the node on ${this.#name} has not answered in ${Math.round(ms)} ms`;
    return new Unanswered("api/broken", "unreachable", `${cause}; the call may or may not have taken effect`);
  }

  /**
   * @param {string} method
   * @param {string} path
   * @param {Call} [call]
   * @returns {Promise<any>}
   */
  call(method, path, call = {}) {
    return this.#exchange(method, path, call, json);
  }

  /**
   * Reads the first line of a response that stays open. `ended` says whether the daemon completed the response.
   * @param {string} method
   * @param {string} path
   * @param {Call} [call]
   * @returns {Promise<{ report: any, ended: Promise<boolean>, close(): void, unref(): void }>}
   */
  subscribe(method, path, call = {}) {
    return this.#exchange(method, path, call, (response) => new Promise((resolve, reject) => {
      const ended = new Promise((resolve) => response.on("close", () => resolve(response.complete)));
      let text = "";
      response.setEncoding("utf8").on("error", reject).on("data", (chunk) => (text += chunk).includes("\n") && resolve({ text, ended }));
      void ended.then(() => reject(new OverlaneError("api/stopping", "unreachable", "the node is stopping")));
    }).then(({ text, ended }) => ({ report: JSON.parse(text), ended, close: () => response.destroy(), unref: () => response.socket?.unref() })));
  }

  /**
   * Passes on each line of JSON until the call's signal aborts. Resolves at the response's head, and `ended` at its end.
   * @param {string} method
   * @param {string} path
   * @param {Call} call
   * @param {(report: any) => void} onLine
   * @returns {Promise<{ ended: Promise<void> }>}
   */
  stream(method, path, call, onLine) {
    return this.#exchange(method, path, call, async (response) => {
      const abort = () => response.destroy();
      if (call.signal?.aborted) abort();
      call.signal?.addEventListener("abort", abort);
      const read = async () => {
        let rest = "";
        for await (const chunk of response.setEncoding("utf8")) {
          const lines = (rest + chunk).split("\n");
          rest = lines.pop() ?? "";
          for (const line of lines) if (line) onLine(JSON.parse(line));
        }
      };
      const ended = read().catch((cause) => Promise.reject(this.#failure(cause, call.signal)));
      return { ended: ended.finally(() => call.signal?.removeEventListener("abort", abort)) };
    });
  }

  /**
   * Resolves to a socket that speaks `protocol`. The caller must close it.
   * @param {string} path
   * @param {string} protocol
   * @param {Call} [call]
   * @returns {Promise<unknown>}
   */
  upgrade(path, protocol, call = {}) {
    return this.#exchange("GET", path, { ...call, upgrade: protocol }, async (response) => response.socket);
  }

  /**
   * Sends a request and reads its response, within the call's time limit.
   * @template T
   * @param {string} method
   * @param {string} path
   * @param {Call} call
   * @param {(response: import("node:http").IncomingMessage) => Promise<T>} read
   */
  async #exchange(method, path, { query = {}, body = "", json: document, key, headers = {}, signal, waitMs, workMs = 0, limitMs, after, upgrade }, read) {
    signal?.throwIfAborted();
    const params = new URLSearchParams();
    for (const [name, value] of Object.entries({ ...query, wait: duration(waitMs) })) if (value !== undefined) params.append(name, String(value));
    for (const [name, value] of Object.entries(headers)) {
      if (name.includes("=")) throw new OverlaneError("delivery/bad_header", "usage", `the header name ${name} contains "="`);
      params.append("header", `${name}=${value}`);
    }
    const search = params.toString(), target = search ? `${path}?${search}` : path;
    const headBytes = target.length + encodeURIComponent(key ?? "").length;
    if (headBytes > HEAD_MAX_BYTES) {
      const cause = `the names, headers and key take ${headBytes} bytes, and at most ${HEAD_MAX_BYTES} can be sent`;
      throw new OverlaneError("api/options_too_long", "usage", `${cause}; put large values in the body`);
    }
    const content = document ? JSON.stringify(document) : body;
    const http = {
      "content-length": Buffer.byteLength(content),
      // Without it, a call with a short wait would make do with the saved names and posts.
      "overlane-ready": "wait",
      "user-agent": `overlane/node protocol/${PROTOCOL}`,
      ...(document && { "content-type": "application/json" }),
      ...(upgrade && { connection: "upgrade", upgrade }),
      ...(this.#token && { authorization: `Bearer ${this.#token}` }),
      ...(key !== undefined && { "idempotency-key": `%"${encodeURIComponent(key)}"` }),
    };
    const patienceMs = this.responseTimeoutMs ?? (waitMs ? GRACE_MS : RESPONSE_MS);
    const totalMs = limitMs ?? Number(waitMs ?? 0) + workMs + patienceMs + content.length / SLOW_DISK_BYTES_PER_MS;
    const limit = new Limit(), abort = () => limit.abort(signal?.reason);
    const lift = this.#limitTime(limit, totalMs, limitMs === undefined ? READY_MAX_MS : 0);
    signal?.addEventListener("abort", abort);
    try {
      if (after) {
        await new Promise((resolve, reject) => {
          limit.interrupt = () => reject(limit.reason);
          after.then(resolve, reject);
        });
      }
      for (;;) {
        try {
          return await read(await this.#send({ method, path: target, headers: http }, content, limit));
        } catch (cause) {
          const error = this.#failure(cause, limit);
          if (!hasCode(error, "api/not_running") || !this.#restarts?.()) throw error;
        }
        await sleep(RECONNECT_MS);
      }
    } finally {
      lift();
      signal?.removeEventListener("abort", abort);
    }
  }

  /**
   * Aborts a call after `totalMs`, which begins anew when the daemon is ready. Returns a function that lifts the limit.
   * @param {Limit} limit
   * @param {number} totalMs
   * @param {number} extraMs The most that the daemon's waits may add.
   */
  #limitTime(limit, totalMs, extraMs) {
    const lastMs = Math.min(LAST_MS, totalMs / 2), latest = performance.now() + totalMs + extraMs;
    let isLifted = false;
    // The last seconds have their own timer, so that a blocked event loop still reads a response that came in time.
    const startLast = () => {
      timer = setTimeout(() => limit.abort(this.unanswered(totalMs)), lastMs);
      if (extraMs > 0) void this.#delayAgeMs().then(prolong);
    };
    const prolong = (/** @type {number} */ ageMs) => {
      const leftMs = Math.min(totalMs - ageMs, latest - performance.now());
      if (isLifted || leftMs <= lastMs) return;
      clearTimeout(timer);
      timer = setTimeout(startLast, leftMs - lastMs);
    };
    /** @type {NodeJS.Timeout | undefined} */
    let timer = totalMs <= TIMER_MAX_MS ? setTimeout(startLast, totalMs - lastMs) : undefined;
    return () => {
      isLifted = true;
      clearTimeout(timer);
    };
  }

  /**
   * How long ago a call last waited until the daemon was ready.
   * @returns {Promise<number>}
   */
  #delayAgeMs() {
    return this.call("GET", "/v1/queue/ready/delay", { limitMs: LAST_MS }).then((report) => report.age_ms ?? Infinity, () => Infinity);
  }

  /**
   * Resolves to a successful response, whose body is unread.
   * @param {import("node:http").RequestOptions} options
   * @param {string | Uint8Array} content
   * @param {Limit} limit
   */
  async #send(options, content, limit) {
    if (limit.aborted || this.#closed) throw this.#failure(undefined, limit);
    const outgoing = new ClientRequest({ ...this.#origin, ...options, agent, socketPath: this.#socket?.() });
    limit.interrupt = () => outgoing.destroy(new Error("the call was aborted"));
    this.#requests.add(outgoing);
    outgoing.on("close", () => this.#requests.delete(outgoing));
    /** @type {import("node:http").IncomingMessage} */
    const response = await new Promise((resolve, reject) => {
      outgoing.on("response", resolve).on("error", reject).on("upgrade", (upgraded, socket, head) => {
        // The first frames may have come with the response.
        socket.unshift(head);
        resolve(upgraded);
      }).end(content);
    });
    if (response.statusCode === (outgoing.hasHeader("upgrade") ? 101 : 200)) return ofOwnProtocol(response);
    const { error, fault, message } = /** @type {{ error?: string, fault: Fault, message: string }} */ (await json(response));
    if (!error) throw new Error(`HTTP status ${response.statusCode}`);
    ofOwnProtocol(response);
    throw new OverlaneError(error, fault, message);
  }

  /**
   * @param {unknown} cause
   * @param {{ aborted: boolean, reason: unknown }} [signal]
   * @returns {unknown}
   */
  #failure(cause, signal) {
    if (signal?.aborted) return signal.reason;
    if (cause instanceof OverlaneError) return cause;
    if (this.#closed) return new OverlaneError("node/closed", "usage", "this client is closed");
    const { code, syscall } = /** @type {NodeJS.ErrnoException} */ (cause);
    if (code === "EACCES") return new OverlaneError("api/not_ours", "usage", `the node on ${this.#name} runs as another user`);
    if (syscall === "connect" || code === "ECONNREFUSED") {
      return new OverlaneError("api/not_running", "unreachable", `no node is running on ${this.#name}; start it with \`overlane --home DIR start\``);
    }
    const message = `the connection to ${this.#name} broke (${cause}); the call may or may not have taken effect`;
    return new OverlaneError("api/broken", "unreachable", message);
  }

  close() {
    this.#closed = true;
    for (const outgoing of this.#requests) outgoing.destroy();
  }
}
