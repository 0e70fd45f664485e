// A small quota in Firefox, which a preference sets for the whole browser. Chromium's is in starts.test.mjs.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { FIREFOX, launch } from "./browser.mjs";
import { until } from "./support.mjs";

/** @import { Test, World } from "./world.mjs" */

/**
 * Sends 10 MB to a tab whose site has a quota of 30 MB, and 20 MB of other data.
 * @param {World} world
 * @param {{ hasEstimate: boolean }} options
 */
async function overfill(world, { hasEstimate }) {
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
  }, hasEstimate);
  await tab.open("tab", { webSocket: "always" });
  await tab.join(daemon.url);
  const lines = Array.from({ length: 166 }, (_, number) => `${number} ${randomBytes(45_000).toString("base64")}`);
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
