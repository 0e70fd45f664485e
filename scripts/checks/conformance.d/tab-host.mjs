// Runs the command in its arguments, and opens a tab for each tab-worker.mjs that it starts. Workers share one node.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:net";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { launch, Tab } from "../../../crates/web/e2e/browser.mjs";
import { scratch } from "../../../crates/web/e2e/support.mjs";
import { MOUNTS, sha256 } from "../../../crates/web/e2e/world.mjs";
import { serve } from "../../../crates/web/example/server.mjs";

const OPTIONS = { shared: true, retryMs: 5 };

const [browser, server] = await Promise.all([launch(), serve({ "/conformance/": import.meta.dirname, ...MOUNTS })]);

/**
 * Runs in the page, until its consumers have stopped.
 * @param {any} node
 * @param {Record<string, unknown>} options
 */
async function work(node, options) {
  const handler = "/conformance/handler.mjs", { startConsumers } = await import(handler);
  const released = new Promise((resolve) => addEventListener("release", resolve));
  const running = startConsumers(window.overlane, node, options, { hold: () => released });
  addEventListener("stop", () => void node.close());
  window.kept = running.then((/** @type {any[]} */ consumers) => Promise.all(consumers.map((consumer) => consumer.wait())));
}

/**
 * Runs in the page, as the short program of team.py.
 * @param {unknown} _
 * @param {string[]} args
 */
async function runShort(_, [name, text, ...steps]) {
  const module = "/conformance/short-steps.mjs";
  const { takeSteps } = await import(module);
  return takeSteps(await window.overlane.open(name), text, steps);
}

/** @param {import("node:net").Socket} worker */
async function serveWorker(worker) {
  const lines = createInterface(worker.on("error", () => {}))[Symbol.asyncIterator]();
  const reply = (/** @type {object} */ message) => `${JSON.stringify(message)}\n`;
  const { ticket, short, ...options } = JSON.parse((await lines.next()).value);
  const tab = await Tab.at(browser, server.url);
  if (short) {
    const [home, ...rest] = short;
    const name = sha256(Buffer.from(home)).slice(0, 16);
    const outcome = await tab.run(runShort, [name, ...rest]).then((result) => ({ result }), (error) => ({ log: String(error) }));
    await tab.close();
    return void worker.end(reply(outcome));
  }
  await tab.open("tab", OPTIONS);
  // The tab that joins stays open, so that the node runs between two workers.
  if (ticket) return void worker.end(reply({ result: await tab.join(ticket).then(() => tab.did) }));
  tab.page.on("console", (message) => worker.write(reply({ log: message.text() })));
  await tab.run(work, options);
  tab.run((node) => window.kept.then(() => node.close()))
    .then(() => worker.end(reply({ result: "" })), (error) => worker.end(reply({ log: String(error) })));
  try {
    for await (const type of lines) await tab.run((_, type) => dispatchEvent(new Event(type)), type);
  } finally {
    await tab.close();
  }
}

const TAB_HOST = join(scratch(), "socket");
await once(createServer((worker) => serveWorker(worker).catch(() => worker.destroy())).listen(TAB_HOST), "listening");
const [status] = await once(spawn(process.argv[2], process.argv.slice(3), { stdio: "inherit", env: { ...process.env, TAB_HOST } }), "exit");
await browser.close();
process.exit(status ?? 1);
