// A small quota in Firefox, which a preference sets for the whole browser. Chromium's is in starts.test.mjs.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { FIREFOX, launch } from "./browser.mjs";
import { until } from "./support.mjs";

/** @import { Test, World } from "./world.mjs" */

/**
 * Starts a daemon, and a tab whose site has a quota of 30 MB, and 20 MB of other data.
 * @param {World} world
 * @param {{ hasEstimate: boolean }} options
 */
async function crampedPair(world, { hasEstimate }) {
  // A site gets a fifth of this many KiB.
  const browser = (world.browser = await launch({ "dom.quotaManager.temporaryStorage.fixedLimit": 150_000 }));
  world.defer(() => browser.close());
  const [daemon, tab] = await Promise.all([world.daemon(), world.page()]);
  await tab.run(async (_, hasEstimate) => {
    if (!hasEstimate) navigator.storage.estimate = async () => ({});
    const parts = Array.from({ length: 400 }, () => crypto.getRandomValues(new Uint8Array(50_000)));
    const opening = indexedDB.open("other");
    opening.onupgradeneeded = () => opening.result.createObjectStore("data").put(new Blob(parts), 1);
    await new Promise((onsuccess, onerror) => Object.assign(opening, { onsuccess, onerror }));
    opening.result.close();
  }, hasEstimate);
  await tab.open("tab", { webSocket: "always" });
  await tab.join(daemon.url);
  return { daemon, tab };
}

/** 10 MB in numbered lines. */
const randomLines = () => (
  Array.from({ length: 166 }, (_, number) => `${number} ${randomBytes(45_000).toString("base64")}`)
);

/**
 * Sends such a tab more than it has room for.
 * @param {World} world
 * @param {{ hasEstimate: boolean }} options
 */
async function overfill(world, options) {
  const { daemon, tab } = await crampedPair(world, options), lines = randomLines();
  await daemon.text(["send", tab.did, "--lines", "--wait", "0"], `${lines.join("\n")}\n`);
  return { daemon, tab, count: lines.length };
}

/** @type {Test[]} */
const tests = [
  {
    name: "quota: a node stays below the browser's estimate",
    core: true,
    async run(world) {
      const { daemon, tab, count } = await overfill(world, { hasEstimate: true });
      await until("the sender waits", async () => (await daemon.text(["--json", "outbox", "list"])).includes("full"));
      const numbers = await tab.run(async (node, count) => {
        const numbers = [];
        for await (const message of node.messages()) {
          await message.ack();
          if (numbers.push(parseInt(message.text())) === count) break;
        }
        return numbers;
      }, count);
      assert.deepEqual(numbers, [...Array(count).keys()]);
    },
  },
  {
    name: "quota: a group pauses below the estimate, and resumes when there is room",
    core: true,
    async run(world) {
      const { daemon, tab } = await crampedPair(world, { hasEstimate: true });
      const lines = randomLines().slice(0, 120);
      await daemon.json("group", "create", "team");
      const { ticket } = await daemon.json("group", "invite", "team", tab.didKey);
      await tab.run((node, ticket) => node.joinGroup(ticket), ticket);
      await daemon.text(["group", "post", "team", "--lines"], `${lines.join("\n")}\n`);
      const refusal = await until("the tab refuses a post", () => tab.run(async (node) => (
        (await node.group("team")).post("own").then(() => undefined, (error) => error.code)
      )));
      assert.equal(refusal, "group/no_room");
      assert.equal(await tab.deliver(daemon.did, "messages still fit"), "delivered");

      const numbers = await tab.run(async (node, count) => {
        indexedDB.deleteDatabase("other");
        const numbers = [];
        for await (const post of (await node.group("team")).posts()) {
          if (post.author !== node.did && numbers.push(parseInt(post.text())) === count) break;
        }
        return numbers;
      }, lines.length);
      assert.deepEqual(numbers, [...lines.keys()]);
    },
  },
  {
    name: "quota: a queue that has filled it is drained",
    core: true,
    async run(world) {
      const { tab } = await overfill(world, { hasEstimate: false });
      assert.equal(await tab.run(async (node) => (await node.closed)?.code), "store/full");
      await tab.page.reload();
      await tab.open("tab");
      const { queued, numbers } = await tab.run(async (node) => {
        const queued = node.status().unread, numbers = new Set();
        for (let starts = 1; ; starts++) {
          try {
            for await (const message of node.messages()) {
              numbers.add(parseInt(message.text()));
              await message.ack();
              if (numbers.size === queued) return { queued, numbers: [...numbers] };
            }
          } catch (error) {
            if ((await node.closed)?.code !== "store/full" || starts === 3) throw error;
            node = await window.overlane.open("tab");
          }
        }
      });
      assert.deepEqual(numbers, [...Array(queued).keys()]);
    },
  },
];

export default FIREFOX ? tests : [];
