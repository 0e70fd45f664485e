// A page's start-up code runs at every load: on a silent network, with a wrong clock, and with a full quota.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { until } from "./support.mjs";

/** @type {import("./world.mjs").Test[]} */
export default [
  {
    name: "starts: a known peer and group are joined while the daemon is silent, and unread messages stay",
    async run(world) {
      const { daemon, tab } = await world.pair();
      await daemon.json("group", "create", "team");
      const tickets = { peer: await daemon.invite(), group: (await daemon.json("group", "invite", "team", tab.didKey)).ticket };
      await tab.run((node, ticket) => Promise.all([1, 2].map(async () => (await node.joinGroup(ticket)).post("hi"))), tickets.group);
      await assert.rejects(tab.run((node, ticket) => node.joinGroup(ticket, { name: "other" }), tickets.group), { code: "group/known_already" });
      await daemon.sendLines(tab.did, ["one", "two", "three"]);
      await until("all three are queued", () => tab.run((node) => node.status().unread === 3));

      daemon.signal("SIGSTOP");
      for (let load = 0; load < 7; load++) {
        await tab.page.reload();
        await tab.open("tab", { wait: true });
        const seen = await tab.run(async (node, tickets, load) => {
          // The dial has not failed yet, so the join has not waited for it.
          const joined = load > 0 || (await node.join(tickets.peer) === node.status().peers[0].did && !node.status().peers[0].error);
          const { name } = await node.joinGroup(tickets.group);
          const leaving = new AbortController(), messages = node.messages({ signal: leaving.signal });
          const shown = [await messages.next(), await messages.next(), await messages.next()].map(({ value }) => value?.failures);
          if (load % 2 === 1) await Promise.allSettled([messages.next(), leaving.abort()]);
          return [joined, name, shown, node.status().unread];
        }, tickets, load);
        assert.deepEqual(seen, [true, "team", [0, 0, 0], 3]);
      }
      await tab.page.reload();
      await tab.open("tab", { wait: true });
      const batch = await tab.run(async (node) => {
        // A suspect would be leased alone, and leave the others in the queue.
        const messages = node.messages(), first = await messages.next();
        return [first.value?.attempt, await node.queue()];
      });
      assert.deepEqual(batch, [8, []]);
    },
  },
  {
    name: "starts: a wrong clock is named, and a closed database is not called cleared",
    async run(world) {
      const [daemon, tab] = await Promise.all([world.daemon(), world.page()]);
      const errors = await tab.run(async (_, url) => {
        const now = Date.now, errors = [];
        for (const hours of [-1, 1, -24 * 400]) {
          Date.now = () => now() + hours * 3_600_000;
          const node = await window.overlane.open(`clock ${hours}`);
          errors.push(await node.join(url).catch(({ code, message }) => `${code} ${message.split(":")[0]}`));
          await node.close();
        }
        Date.now = now;
        return errors;
      }, daemon.url);
      const named = (/** @type {string} */ side) => `link/refused_by_peer this device's clock is too far ${side} the node's`;
      assert.deepEqual(errors, ["behind", "ahead of", "behind"].map(named));

      const failure = await tab.run(async () => {
        const { open } = IDBFactory.prototype, /** @type {IDBOpenDBRequest[]} */ requests = [];
        IDBFactory.prototype.open = function (/** @type {[string, number?]} */ ...args) {
          return requests[requests.push(open.apply(this, args)) - 1];
        };
        const node = await window.overlane.open("tab");
        for (const request of requests) if (request.readyState === "done") request.result.dispatchEvent(new Event("close"));
        return (await node.closed)?.message;
      });
      assert.match(String(failure), /the browser closed the database: reload the page$/);
      assert.equal(await tab.open("tab"), false);
    },
  },
  {
    name: "starts: a queue that has filled the quota is drained",
    async run(world) {
      const [daemon, tab] = await Promise.all([world.daemon(), world.page()]);
      const session = await tab.page.createCDPSession();
      await session.send("Storage.overrideQuotaForOrigin", { origin: new URL(world.url).origin, quotaSize: 4_000_000 });
      await tab.open("tab");
      await tab.join(daemon.url);
      const lines = Array.from({ length: 250 }, () => randomBytes(15_000).toString("base64"));
      await daemon.text(["send", tab.did, "--lines", "--wait", "0"], `${lines.join("\n")}\n`);
      assert.equal(await tab.run(async (node) => (await node.closed)?.code), "store/full");

      await tab.page.reload();
      await tab.open("tab");
      const queued = await tab.run((node) => node.status().unread);
      assert.ok(queued > 0 && queued < lines.length);
      await assert.rejects(tab.deliver(daemon.did, "no room"), { fault: "refused_by_bound" });
      // Chromium's use of a quota this small is erratic, so the node may stop again.
      const texts = await tab.run(async (node, count) => {
        const texts = new Set();
        for (let starts = 1; ; starts++) {
          try {
            for await (const message of node.messages()) {
              texts.add(message.text());
              await message.ack();
              if (texts.size === count) return node.close().then(() => [...texts]);
            }
          } catch (error) {
            if ((await node.closed)?.code !== "store/full" || starts === 10) throw error;
            node = await window.overlane.open("tab");
          }
        }
      }, queued);
      assert.deepEqual(texts, lines.slice(0, queued));

      await session.send("Storage.overrideQuotaForOrigin", { origin: new URL(world.url).origin });
      await tab.open("tab");
      assert.deepEqual((await tab.receive(lines.length - queued)).map(({ text }) => text), lines.slice(queued));
      assert.equal(await tab.deliver(daemon.did, "room again"), "delivered");
    },
  },
];
