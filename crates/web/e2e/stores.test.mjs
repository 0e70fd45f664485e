// The budgets of a tab's stores, and downloads that outlive a process.
import assert from "node:assert/strict";
import { dirname } from "node:path";
import { numbered, until } from "./support.mjs";
import { randomFile } from "./world.mjs";

/** @type {import("./world.mjs").Test[]} */
export default [
  {
    name: "stores: a full outbox refuses, and a full queue holds the sender back",
    async run(world) {
      const [daemon, tab] = await Promise.all([world.daemon(), world.page()]);
      await tab.open("tab", { outboxBytes: 50_000, queueBytes: 100_000 });
      await assert.rejects(tab.run(async (node, to) => {
        for (let n = 0; n < 6; n++) await node.send(to, new Uint8Array(10_000));
      }, daemon.did), { code: "delivery/outbox_full" });

      await tab.join(daemon.url);
      const lines = numbered("x".repeat(10_000), 12);
      await daemon.text(["send", tab.did, "--lines", "--wait", "0"], `${lines.join("\n")}\n`);
      await until("the sender waits", async () => (await daemon.text(["--json", "outbox", "list"])).includes("full"));
      assert.ok((await tab.run((node) => node.usage())).queue.bytes <= 100_000);
      assert.deepEqual((await tab.receive(lines.length)).map(({ text }) => text), lines);
    },
  },
  {
    name: "stores: expired messages are retried, and a destination's are cancelled",
    async run(world) {
      const [daemon, tab] = await Promise.all([world.daemon(), world.page()]);
      await tab.open("tab");
      const { state, retried, cancelled } = await tab.run(async (node, to) => {
        await node.send(to, "cancelled", { fileName: "a.txt" });
        const cancelled = await node.cancelAll(to);
        const { id } = await node.send(to, "again", { fileName: "b.txt", ttlMs: 50 });
        const { state } = await node.outcome(id);
        const retried = await node.retryAll(to);
        return { state, retried, cancelled };
      }, daemon.did);
      assert.deepEqual(cancelled, { messages: 1, unconfirmed: 0 });
      assert.deepEqual([state, retried], ["expired", { messages: 1, unconfirmed: 0 }]);
    },
  },
  {
    name: "stores: a fetch after a reload, and across a restart of its owner",
    async run(world) {
      const [daemon, tab] = await Promise.all([world.daemon(), world.tab()]);
      const { path, digest } = randomFile("film.mp4", 1_500_000);
      const ticket = await daemon.text(["share", path]);
      // The tab has joined nobody, so it dials the ticket's URL.
      const begin = () => tab.run(async (node, ticket) => {
        const parts = (await node.fetch(ticket))[Symbol.asyncIterator]();
        window.kept = { parts, first: (await parts.next()).value };
      }, ticket);
      await begin();
      await tab.page.reload();
      await tab.open("tab", { wait: true });
      await begin();
      await daemon.kill();
      await daemon.start();
      const fetched = await tab.run(async () => {
        const all = [window.kept.first];
        for await (const part of window.kept.parts) all.push(part);
        return window.sha256(new Blob(all));
      });
      assert.equal(fetched, digest);
      await until("the link of the fetch is closed", () => tab.run((node) => node.status().links.length === 0));

      const folder = await daemon.text(["share", dirname(path)]);
      await assert.rejects(tab.run((node, ticket) => node.fetch(ticket), folder), { code: "share/not_a_file", message: /folder/ });
    },
  },
  {
    name: "stores: fetches from one owner overlap, and follow each other at once",
    async run(world) {
      const [daemon, tab] = await Promise.all([world.daemon(), world.tab()]);
      const { path, digest } = randomFile("song.ogg", 200_000);
      const ticket = await daemon.text(["share", path]);
      const digests = await tab.run(async (node, ticket) => {
        /** @param {Awaited<ReturnType<typeof node.fetch>>} file */
        const read = async (file) => {
          const parts = [];
          for await (const part of file) parts.push(part);
          return window.sha256(new Blob(parts));
        };
        // The first fetch dials the link, and ends before the second has read anything.
        const [first, second] = [await node.fetch(ticket), await node.fetch(ticket)];
        const digests = [await read(first), await read(second)];
        for (let n = 0; n < 3; n += 1) digests.push(await read(await node.fetch(ticket)));
        return digests;
      }, ticket);
      assert.deepEqual(digests, Array(5).fill(digest));
      await until("the link of the fetches is closed", () => tab.run((node) => node.status().links.length === 0));
    },
  },
];
