// The Node.js worker.
import { spawn } from "node:child_process";
import { existsSync } from "node:fs";
import http from "node:http";
import { connect } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import * as overlane from "../../../clients/javascript/daemon/index.js";
import { ms, startConsumers } from "./handler.mjs";

// This is what proxy packages do, and what Node.js 24 does by itself with NODE_USE_ENV_PROXY.
if (process.env.PROXY_FOR_AGENT) {
  const { hostname, port } = new URL(process.env.PROXY_FOR_AGENT);
  http.globalAgent = Object.assign(new http.Agent(), { createConnection: () => connect(Number(port), hostname) });
}

const { start, program, url, token, response_timeout, ...options } = JSON.parse(process.argv[2]);
const node = await overlane.open(undefined, { start, program, url, token, responseTimeoutMs: ms(response_timeout) });

async function hold() {
  while (!existsSync("release")) await sleep(20);
}

function block() {
  while (!existsSync("release")) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20);
}

const fork = () => (spawn("sleep", ["600"], { stdio: "inherit" }), console.error("forked"), hold());

process.once("SIGTERM", () => node.close());
await startConsumers(overlane, node, options, { hold, first: { fork }, every: { block } });
