// The consumers of the JavaScript workers. This file runs unchanged in Node.js and in a tab.
// scenarios.py describes what the handler does.

/** @import { OverlaneNode } from "../../../clients/javascript/daemon/index.js" */
/** @typedef {Record<string, (argument: string, attempt: number) => unknown>} Actions */

/** @param {number | undefined} seconds */
export const ms = (seconds) => seconds && seconds * 1000;

/**
 * Resolves to the running consumers.
 * @param {Pick<typeof import("../../../clients/javascript/daemon/index.js"), "ErrorReply" | "Retry">} overlane
 * @param {Pick<OverlaneNode, "send" | "request" | "consume" | "group">} node
 * @param {Record<string, any>} options With the Python client's names.
 * @param {{ hold: () => Promise<unknown>, first?: Actions, every?: Actions }} platform Its own actions.
 */
export async function startConsumers({ ErrorReply, Retry }, node, { group, time_limit, idle_timeout, consumers = 1, ...options }, platform) {
  const { hold } = platform;
  /** @type {Actions} */
  const firstAttempt = {
    cancel: () => AbortSignal.abort().throwIfAborted(),
    hang: () => new Promise(() => {}),
    delay: (seconds) => Promise.reject(new Retry(Number(seconds) * 1000)),
    unprintable: () => Promise.reject(Object.create(null)),
    ...platform.first,
  };
  /** @type {Actions} */
  const everyAttempt = {
    fail: (_, attempt) => attempt < 8 && Promise.reject(new Error("boom")),
    refuse: () => Promise.reject(new ErrorReply("no such order")),
    stall: firstAttempt.hang,
    hold,
    forward: () => hold().then(() => node.send("self", "forwarded", { namespace: options.namespace })),
    call: (peer) => hold().then(() => node.request(peer, "", { namespace: "nobody", timeoutMs: 1000 })).catch((error) => console.error(`called ${error.code}`)),
    ...platform.every,
  };

  /** @type {import("../../../clients/javascript/daemon/index.js").Handler} */
  async function handle({ text, attempt }) {
    const [action, argument] = text().split(" ");
    console.error(`begin ${text()} ${attempt}`);
    await ((attempt === 1 && firstAttempt[action]) || everyAttempt[action])?.(argument, attempt);
    console.error(`end ${text()} ${attempt}`);
    if (action === "oversize") return new Blob([new Uint8Array(61_000_000)]);
    return action === "object" ? { not: "a body" } : text();
  }

  const limits = { timeLimitMs: ms(time_limit), idleTimeoutMs: ms(idle_timeout) };
  const source = group ? await (await node.group(group)).subscribe(options.namespace) : node;
  const running = await Promise.all(Array.from({ length: consumers }, () => source.consume(handle, { ...options, ...limits })));
  console.error("ready");
  return running;
}
