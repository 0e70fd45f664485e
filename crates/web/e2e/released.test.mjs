// The browser's part of the compatibility gate: the stored data of each release's tab. See compat/README.md.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { scratch, until } from "./support.mjs";

/** @import { Tab } from "./browser.mjs" */
/** @import { Daemon } from "./daemon.mjs" */
/** @import { Test, World } from "./world.mjs" */

const COMPAT = join(import.meta.dirname, "../../../compat");
const ARCHIVE = "browser.tar.xz";
/** 2026-01-01. The messages have expired by the real clock, so a broken clock shift fails at once. */
const RECORDING_MS = 1_767_225_600_000;
/** The tab of 0.2.0 has saved this port. Later releases count downwards from it, and other tests upwards. */
const PORT = 7499;
/** Four parts, which differ so that their order shows. */
const LARGE = [0, 1, 2, 3].map((part) => `part ${part}\n`.repeat(4_000)).join("");

const releases = readdirSync(COMPAT).filter((version) => existsSync(join(COMPAT, version, ARCHIVE)));

/**
 * A stopped daemon and a page without a node, whose wall clocks start at `startMs`.
 * @param {World} world
 * @param {number} startMs
 * @param {number} port
 */
async function pairAt(world, startMs, port) {
  const offsetSeconds = Math.ceil((startMs - Date.now()) / 1000);
  const library = readdirSync("/usr/lib").map((it) => `/usr/lib/${it}/faketime/libfaketimeMT.so.1`).find(existsSync);
  assert.ok(library, "libfaketime is missing; run this through scripts/wasm");
  const daemon = world.stoppedDaemon();
  daemon.port = port;
  daemon.url = `http://10.0.0.2:${port}`;
  daemon.env = { ...daemon.env, LD_PRELOAD: library, FAKETIME: String(offsetSeconds), FAKETIME_DONT_FAKE_MONOTONIC: "1", NO_FAKE_STAT: "1" };
  const tab = await world.page();
  await tab.page.evaluate((offsetMs) => {
    const now = Date.now;
    Date.now = () => now() + offsetMs;
  }, offsetSeconds * 1000);
  return { daemon, tab };
}

/**
 * Sends under the idempotency key `key`.
 * @param {Tab} tab
 * @param {string} to
 * @param {string} key
 */
const send = (tab, to, key) => tab.run((node, to, key, body) => node.send(to, body, { key }), to, key, key === "large" ? LARGE : key);

/** @param {{ id: string, text: string }[]} messages */
const idsAndTexts = (messages) => messages.map(({ id, text }) => ({ id, text: text === LARGE ? "large" : text }));

/**
 * Waits for the first `count` posts of the tab's group.
 * @param {Tab} tab
 * @param {number} count
 */
const readPosts = (tab, count) => tab.run(async (node, count) => {
  const posts = [];
  for await (const post of (await node.groups())[0].posts()) {
    if (posts.push({ seq: post.seq, id: post.id, text: post.text() }) === count) break;
  }
  return posts;
}, count);

/**
 * @param {Tab} tab
 * @param {string} text
 */
const post = (tab, text) => tab.run(async (node, text) => (await node.groups())[0].post(text), text);

/**
 * @param {World} world
 * @param {string} release
 */
async function record(world, release) {
  const { daemon, tab } = await pairAt(world, RECORDING_MS, PORT - releases.length);
  await daemon.init("--private");
  // A shared node also stores fences.
  await tab.open("tab", { shared: true });
  await tab.join(await daemon.invite());
  await daemon.json("group", "create", "team");
  await daemon.json("group", "post", "team", "from the daemon");
  await tab.run(async (node, ticket) => {
    const posts = (await node.joinGroup(ticket)).posts();
    await posts.next();
    await (await node.groups())[0].post("from the tab");
    await posts.next();
  }, await daemon.text(["group", "invite", "team", tab.didKey, "--history"]));

  const deliver = async (/** @type {string} */ text) => {
    const { id } = JSON.parse(await daemon.text(["--json", "send", tab.did], text === "large" ? LARGE : text));
    await daemon.json("outbox", "show", id, "--wait", "60s");
    return { id, text };
  };
  await deliver("acknowledged");
  await tab.receive(1);
  const parked = await deliver("parked");
  await tab.run(async (node) => {
    while ((await node.queue({ parked: true })).length === 0) await (await node.receive({ unordered: true })).nack({ delayMs: 0 });
  });
  const waiting = [await deliver("leased"), await deliver("large"), await deliver("waiting")];
  await tab.run(async (node) => void (await node.receive()));

  const delivered = (await send(tab, daemon.did, "delivered")).id;
  await tab.run((node, id) => node.outcome(id), delivered);
  await daemon.receive(1);
  await daemon.kill("SIGTERM");
  await until("the link is closed", async () => (await tab.links()).length === 0);
  const pending = [];
  for (const text of ["pending", "large"]) pending.push({ id: (await send(tab, daemon.did, text)).id, text });
  const cancelled = await tab.run(async (node, to) => node.cancel((await node.send(to, "cancelled")).id), "0f".repeat(20));
  // The node keeps the result of the last post, because the tab's acknowledgement is lost.
  await tab.run(() => {
    const post = BroadcastChannel.prototype.postMessage;
    BroadcastChannel.prototype.postMessage = function (/** @type {unknown} */ notes) {
      post.call(this, Array.isArray(notes) ? notes.filter(({ method }) => method !== "forgetCalls") : notes);
    };
  });
  const unsent = [];
  for (const text of ["unsent 1", "unsent 2"]) unsent.push({ id: await post(tab, text), text });
  const group = { posts: await readPosts(tab, 2), unsent };

  // The node is not closed, as in a killed tab.
  const writtenMs = await tab.run(() => Date.now());
  await tab.page.reload();
  const databases = await tab.page.evaluate('import("./databases.js").then((it) => it.exportAll())');
  for (const row of ["fence", "call"]) {
    assert.ok(JSON.stringify(databases).includes(Buffer.from(`\0${row}/`).toString("hex")), `the tab has no ${row}`);
  }
  const root = dirname(daemon.home);
  const expected = { did: tab.did, daemon: daemon.did, port: daemon.port, writtenMs, parked, waiting, delivered, pending, cancelled };
  writeFileSync(join(root, "expected.json"), JSON.stringify({ ...expected, group, shared: true }));
  writeFileSync(join(root, "indexeddb.json"), JSON.stringify(databases));
  // The reserve only occupies disk space, and its filler does not compress.
  const reserve = join(daemon.home, "queues/reserve");
  writeFileSync(reserve, readFileSync(reserve).fill(0));
  execFileSync("tar", ["-cJf", join(release, ARCHIVE), "-C", root, ...readdirSync(root)]);
}

/**
 * @param {World} world
 * @param {string} release
 */
async function verify(world, release) {
  const root = scratch();
  execFileSync("tar", ["--no-same-owner", "-xf", join(release, ARCHIVE), "-C", root]);
  const read = (/** @type {string} */ name) => readFileSync(join(root, name), "utf8");
  const expected = JSON.parse(read("expected.json"));
  const { daemon, tab } = await pairAt(world, expected.writtenMs + 2_000, expected.port ?? PORT);
  daemon.home = join(root, "home");
  await tab.page.evaluate(`import("./databases.js").then((it) => it.importAll(${read("indexeddb.json")}))`);

  // The daemon is still stopped, so a retransmission cannot hide lost data.
  assert.equal(await tab.open("tab", { shared: expected.shared }), false);
  assert.equal(tab.did, expected.did);
  const { overlay, peers } = await tab.run((node) => node.status());
  assert.deepEqual([overlay?.owner, overlay?.admitted, peers.map(({ url }) => url)], [expected.daemon, true, [daemon.url]]);
  const posts = await readPosts(tab, 2);
  // The tab of 0.12.0 was invited without the group's history, so it has never read the first post.
  const first = release.endsWith("0.12.0") ? "" : "from the daemon";
  assert.deepEqual(posts.map(({ text }) => text), [first, "from the tab"]);
  if (expected.group) assert.deepEqual(posts, expected.group.posts);
  assert.deepEqual(idsAndTexts(await tab.receive(expected.waiting.length)), expected.waiting);
  await tab.run(async (node) => node.retry((await node.queue({ parked: true })).map(({ id }) => id)));
  assert.deepEqual(idsAndTexts(await tab.receive(1)), [expected.parked]);
  assert.equal((await tab.run((node, id) => node.sendStatus(id), expected.cancelled.id)).state, expected.cancelled.state);
  const repeats = [await send(tab, expected.daemon, "delivered"), await send(tab, expected.daemon, "pending")];
  assert.deepEqual(repeats.map(({ id, duplicate }) => [id, duplicate]), [[expected.delivered, true], [expected.pending[0].id, true]]);
  assert.equal(repeats[0].state, "delivered");

  await daemon.start();
  const { id } = await send(tab, daemon.did, "new");
  assert.deepEqual(idsAndTexts(await daemon.receive(expected.pending.length + 1)), [...expected.pending, { id, text: "new" }]);
  assert.equal((await tab.run((node, id) => node.outcome(id), id)).state, "delivered");
  await daemon.json("send", tab.did, "answer");
  assert.equal((await tab.receive(1))[0].text, "answer");
  const { outbox, queue } = await tab.run((node) => node.usage());
  assert.deepEqual([outbox.messages, queue.messages], [0, 0]);
  // Releases before 0.5.0 were recorded without unsent posts.
  if (expected.group) await verifyGroup(tab, daemon, [...posts, ...expected.group.unsent]);
}

/**
 * The tab's unsent posts reach the host once and before a new one, and the tab reads what the host posts then.
 * @param {Tab} tab
 * @param {Daemon} daemon
 * @param {{ id: string, text: string }[]} stored
 */
async function verifyGroup(tab, daemon, stored) {
  const written = [...idsAndTexts(stored), { id: await post(tab, "new"), text: "new" }];
  const log = await daemon.text(["--json", "group", "log", "team", "--follow", "--count", String(written.length)]);
  assert.deepEqual(idsAndTexts(log.trim().split("\n").map((line) => JSON.parse(line))), [{ ...written[0], text: "from the daemon" }, ...written.slice(1)]);
  await daemon.json("group", "post", "team", "answer");
  const read = idsAndTexts(await readPosts(tab, written.length + 1));
  assert.equal(read.pop()?.text, "answer");
  assert.deepEqual(read, written);
}

const recording = process.env.RECORD_RELEASE;

/** @type {Test[]} */
export default recording
  ? [{ name: "released: record", run: (world) => record(world, join(COMPAT, recording)) }]
  : releases.map((version) => ({ name: `released: a tab of ${version}`, run: (world) => verify(world, join(COMPAT, version)) }));
