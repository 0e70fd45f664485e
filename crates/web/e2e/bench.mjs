// The package's size, start time, message rate and longest task, each beside its yardstick.
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { brotliCompressSync } from "node:zlib";
import { launch } from "./browser.mjs";
import { required } from "./support.mjs";
import { randomFile, World } from "./world.mjs";

/** @import { Daemon } from "./daemon.mjs" */

const STARTS = 7;
const BODY = "x".repeat(100);
const IN_FLIGHT = 4096;
const DAEMON_MESSAGES = 300_000;
const TAB_MESSAGES = 60_000;
const LARGE_BYTES = 20_000_000;

/** @param {number[]} values */
const median = (values) => values.toSorted((a, b) => a - b)[values.length >> 1];

/** @param {number[]} values */
const spread = (values) => `${median(values).toFixed(0)} ms (${Math.min(...values).toFixed(0)} to ${Math.max(...values).toFixed(0)})`;

/** @param {string[]} cells */
const row = (...cells) => console.log(`| ${cells.join(" | ")} |`);

/** @param {number} value */
const whole = (value) => Math.round(value).toLocaleString("en");

/**
 * The time from `new RTCPeerConnection` to an open data channel. A daemon answers only signed offers, so an idle node signs it.
 * @param {World} world
 * @param {Daemon} daemon
 * @param {string} name
 */
async function bareChannel(world, daemon, name) {
  const tab = await world.tab(name);
  const elapsed = await tab.run((node, url) => new Promise((resolve, reject) => {
    window.RTCPeerConnection = class extends RTCPeerConnection {
      start = performance.now();
      /** @type {RTCPeerConnection["createDataChannel"]} */
      createDataChannel = (label, options) => {
        const channel = RTCPeerConnection.prototype.createDataChannel.call(this, label, options);
        channel.addEventListener("open", () => resolve(performance.now() - this.start));
        return channel;
      };
    };
    node.join(url).catch(reject);
  }), daemon.url);
  await tab.run((node) => node.close());
  await tab.close();
  return Number(elapsed);
}

/**
 * The time from the start of navigation until the daemon has confirmed a message, with a new identity.
 * @param {World} world
 * @param {Daemon} daemon
 * @param {string} name
 * @returns {Promise<number[]>} The times at which the script ran, the wasm was loaded, the node was open, joined and had delivered.
 */
async function firstMessage(world, daemon, name) {
  const tab = await world.page(`${world.url}start.html?${new URLSearchParams({ name, url: daemon.url })}`);
  const times = await tab.page.evaluate(() => window.kept);
  await tab.close();
  await daemon.receive(1);
  return times;
}

/**
 * Messages per second until `overlane recv` has acknowledged them all.
 * @param {Daemon} receiver
 * @param {number} count
 * @param {() => Promise<unknown>} send
 */
async function rate(receiver, count, send) {
  const consumer = receiver.spawn("recv", "--count", String(count), "--timeout", "60s");
  consumer.stdout.resume();
  const start = performance.now();
  const [[code]] = await Promise.all([once(consumer, "exit"), send()]);
  if (code !== 0) throw new Error(`recv exited ${code}: ${receiver.log}`);
  return count / ((performance.now() - start) / 1000);
}

/** @param {World} world */
async function start(world) {
  const daemon = await world.daemon();
  const [bare, loads] = [/** @type {number[]} */ ([]), /** @type {number[][]} */ ([])];
  const empty = [];
  for (let n = 0; n < STARTS; n++) {
    const tab = await world.page(`${world.url}empty.html`);
    empty.push(Number(await tab.page.evaluate(() => window.kept)));
    await tab.close();
    bare.push(await bareChannel(world, daemon, `bare-${n}`));
    loads.push(await firstMessage(world, daemon, `load-${n}`));
  }
  const totals = loads.map((times) => times[4]);
  row("Page load to first delivered message", spread(totals), `bare data channel: ${spread(bare)}`,
    `${(median(totals) / median(bare)).toFixed(2)} (target: at most 3)`);
  const phases = ["scripts", "wasm", "open", "join", "deliver"].map((phase, n) =>
    `${phase} ${median(loads.map((times) => times[n] - (times[n - 1] ?? 0))).toFixed(0)}`);
  row("Its phases, ms", phases.join(", "), `an empty page's first script: ${spread(empty)}`, "");
}

/** @param {World} world */
async function throughput(world) {
  const [{ daemon, tab }, sender] = await Promise.all([world.pair(), world.daemon()]);
  await sender.join(daemon);
  const native = await rate(daemon, DAEMON_MESSAGES, () => sender.sendLines(daemon.did, Array(DAEMON_MESSAGES).fill(BODY)));
  await sender.kill("SIGTERM");
  const browser = await rate(daemon, TAB_MESSAGES, () => tab.run(async (node, to, body, count, inFlight) => {
    let sent = 0;
    const loop = async () => {
      while (sent++ < count) await node.send(to, body);
    };
    await Promise.all(Array.from({ length: inFlight }, loop));
  }, daemon.did, BODY, TAB_MESSAGES, IN_FLIGHT));
  row("Tab to daemon, 100 B", `${whole(browser)}/s`, `daemon to daemon: ${whole(native)}/s`, `${(browser / native).toFixed(2)} (target: at least 0.1)`);
}

/** @param {World} world */
async function longestTask(world) {
  const { daemon, tab } = await world.pair();
  const { path } = randomFile("large", LARGE_BYTES);
  /** @type {[string, number, () => Promise<unknown>][]} */
  const loads = [
    [`${whole(TAB_MESSAGES)} messages of 100 B`, TAB_MESSAGES, () => daemon.sendLines(tab.did, Array(TAB_MESSAGES).fill(BODY))],
    [`one of ${LARGE_BYTES / 1e6} MB`, 1, () => daemon.json("send", tab.did, "--file", path)],
  ];
  for (const [load, count, send] of loads) {
    await tab.page.tracing.start({ categories: ["-*", "blink.user_timing", "disabled-by-default-devtools.timeline"] });
    const start = performance.now();
    await Promise.all([send(), tab.run(async (node, count) => {
      performance.mark("receiving");
      for await (const message of node.messages()) {
        const acked = message.ack();
        if (--count === 0) return acked;
      }
    }, count)]);
    const seconds = (performance.now() - start) / 1000;
    /** @type {{ name: string, pid: number, tid: number, dur?: number, tdur?: number }[]} */
    const events = JSON.parse(new TextDecoder().decode(await tab.page.tracing.stop())).traceEvents;
    // The mark identifies this tab's main thread among those of the browser's own pages.
    const mark = events.find(({ name }) => name === "receiving");
    const tasks = events.filter(({ name, pid, tid, dur }) => name === "RunTask" && dur && pid === mark?.pid && tid === mark.tid);
    const [longest] = tasks.sort((a, b) => Number(b.dur) - Number(a.dur));
    const [ms, cpuMs] = [Number(longest.dur) / 1000, Number(longest.tdur) / 1000];
    row(`Longest task while receiving ${load} in ${seconds.toFixed(1)} s`, `${ms.toFixed(0)} ms (${cpuMs.toFixed(0)} ms of CPU)`,
      "limit: 50 ms", `${(ms / 50).toFixed(2)} (target: at most 1)`);
  }
}

const browser = await launch();
console.log(`${await browser.version()}\n`);
row("Measure", "Result", "Yardstick", "Ratio");
row("---", "---", "---", "---");
const megabytes = brotliCompressSync(readFileSync(join(required("PACKAGE"), "bindings_bg.wasm"))).length / 1e6;
row("Wasm with Brotli", `${megabytes.toFixed(2)} MB`, "limit: 1.4 MB", (megabytes / 1.4).toFixed(2));
const filters = process.argv.slice(2);
for (const part of [start, throughput, longestTask]) {
  if (filters.length > 0 && !filters.includes(part.name)) continue;
  const world = await World.create(browser);
  await part(world);
  await world.end();
}
await browser.close();
process.exit(0);
