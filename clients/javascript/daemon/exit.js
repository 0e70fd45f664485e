import { readlinkSync } from "node:fs";
import { Worker } from "node:worker_threads";

/** Linux gives its first PID namespace this fixed number. */
const FIRST_PID_NAMESPACE = "pid:[4026531836]";
const [PENDING, STOPPING, STAYING] = [0, 1, 2];

/** An exit handler cannot await, so a thread makes the request. It may be read as a script or as a module. */
const DETACH = `
Promise.all([import("node:http"), import("node:worker_threads")]).then(([http, { workerData }]) => {
  const { socketPath, path, answer } = workerData;
  const finish = (value) => (Atomics.store(answer, 0, value), Atomics.notify(answer, 0));
  http.request({ socketPath, path, method: "POST", agent: false }, (response) => {
    let text = "";
    response.on("data", (chunk) => (text += chunk));
    response.on("end", () => finish(response.statusCode === 200 && JSON.parse(text).stopping ? ${STOPPING} : ${STAYING}));
  }).on("error", () => finish(${STAYING})).end();
});`;

/** @type {Set<() => void>} */
const handlers = new Set();

function runHandlers() {
  for (const handler of handlers) handler();
}

function isInContainer() {
  try {
    return readlinkSync("/proc/self/ns/pid") !== FIRST_PID_NAMESPACE;
  } catch {
    return false;
  }
}

/**
 * Runs `handler` when this process exits in a container, which may then kill the daemon at once. Elsewhere, the daemon
 * outlives the process and stops by itself.
 * @param {() => void} handler
 */
export function addExitHandler(handler) {
  if (!isInContainer()) return;
  if (handlers.size === 0) process.on("exit", runHandlers);
  handlers.add(handler);
}

/** @param {() => void} handler */
export function removeExitHandler(handler) {
  handlers.delete(handler);
  if (handlers.size === 0) process.off("exit", runHandlers);
}

/**
 * Ends an attachment while blocking this thread, and returns whether the daemon stops.
 * @param {string} socketPath
 * @param {string} attachment
 * @param {number} limitMs
 */
export function detachNow(socketPath, attachment, limitMs) {
  const answer = new Int32Array(new SharedArrayBuffer(4));
  const path = `/v1/detach?${new URLSearchParams({ attachment })}`;
  new Worker(DETACH, { eval: true, execArgv: [], workerData: { socketPath, path, answer } }).unref();
  Atomics.wait(answer, 0, PENDING, limitMs);
  return Atomics.load(answer, 0) === STOPPING;
}
