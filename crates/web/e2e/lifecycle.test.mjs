// A tab's first and last seconds. The conformance suite runs its short programs over a delayed line.
import assert from "node:assert/strict";
import { numbered, until } from "./support.mjs";

/**
 * A team with the tab `ann`, which has joined the server's group `news` and closed its node.
 * @param {import("./world.mjs").World} world
 */
async function returningMember(world) {
  const [{ hub, ben }, tab] = await Promise.all([world.team(), world.tab("ann")]);
  await tab.join(await hub.invite("ann"));
  await hub.json("group", "create", "news");
  await hub.json("group", "invite", "news", "--all");
  await tab.run((node) => node.joinGroup("news").then(() => node.close()));
  return { hub, ben, tab };
}

/** @type {import("./world.mjs").Test[]} */
export default [
  {
    name: "lifecycle: unawaited sends between open and close use the current names, and arrive in order",
    core: true,
    async run(world) {
      const { hub, ben, tab } = await returningMember(world);
      for (const [name, shared] of Object.entries({ benjamin: false, benny: true })) {
        await hub.json("member", "rename", ben.did, name);
        const texts = numbered(name, 12);
        await tab.run(async (_, shared, destinations, texts) => {
          const node = await window.overlane.open("ann", { shared });
          await Promise.all([...texts.map((text, index) => node.send(destinations[index % 2], text)), node.close()]);
        }, shared, [name, ben.did], texts);
        assert.deepEqual((await ben.receive(texts.length)).map(({ text }) => text), texts);
      }
    },
  },
  {
    name: "lifecycle: an idle timeout begins once the waiting mail has arrived",
    async run(world) {
      const { ben, tab } = await returningMember(world);
      for (const [text, shared] of Object.entries({ alone: false, shared: true })) {
        assert.equal((await ben.json("send", "ann", text, "--wait", "60s")).state, "held");
        const seen = await tab.run(async (_, shared) => {
          const node = await window.overlane.open("ann", { shared });
          /** @type {string[]} */
          const texts = [];
          const consumer = await node.consume((message) => void texts.push(message.text()), { idleTimeoutMs: 1 });
          await consumer.wait();
          const isCurrent = await node.ready();
          await node.close();
          return { texts, isCurrent };
        }, shared);
        assert.deepEqual(seen, { texts: [text], isCurrent: true });
      }
    },
  },
  {
    name: "lifecycle: close mails the confirmation of a message whose sender is offline",
    async run(world) {
      const { ben, tab } = await returningMember(world);
      const { id, state } = await ben.json("send", "ann", "hello", "--wait", "60s");
      assert.equal(state, "held");
      await ben.kill();
      await tab.run(async () => {
        const node = await window.overlane.open("ann");
        for await (const message of node.messages()) {
          await message.ack();
          break;
        }
        await node.close();
      });
      await ben.start();
      assert.equal((await ben.json("outbox", "show", id, "--wait", "60s")).state, "delivered");
    },
  },
  {
    name: "lifecycle: a silent server holds up neither saved names, reads nor close",
    async run(world) {
      const { hub, ben, tab } = await returningMember(world);
      hub.signal("SIGSTOP");
      const seen = await tab.run(async () => {
        const node = await window.overlane.open("ann");
        const hurried = await node.request("ben", "now?", { timeoutMs: 50 }).catch(({ code }) => code);
        const { to } = await node.send("ben", "later");
        const posts = await (await node.group("news")).read();
        await node.close();
        return [hurried, to, posts];
      });
      assert.deepEqual(seen, ["request/offline", ben.did, []]);
      hub.signal("SIGCONT");
      await tab.open("ann");
      assert.equal((await ben.receive(1))[0].text, "later");
    },
  },
  {
    name: "lifecycle: close reports the messages and posts that it could not hand over",
    async run(world) {
      const { hub, ben, tab } = await returningMember(world);
      /** @type {(shared: boolean, texts: string[]) => Promise<unknown>} */
      const leftAfter = (shared, texts) => tab.run(async (_, shared, to, texts) => {
        const node = await window.overlane.open("ann", { shared }), group = await node.group("news");
        for (const text of texts) await Promise.all([node.send(to, text), node.send(to, text), group.post(text)]);
        await node.close();
        return node.status().left;
      }, shared, hub.did, texts);
      assert.equal(await leftAfter(false, ["online"]), undefined);
      assert.doesNotMatch(tab.log, /overlane:/);

      await ben.kill();
      hub.signal("SIGSTOP");
      assert.deepEqual(await leftAfter(false, ["silent"]), { messages: 2, posts: 1, dialling: true });
      await until("the console has the report", () => /messages: 2, posts: 1.*still dialling/.test(tab.log));
      await hub.kill();
      assert.deepEqual(await leftAfter(true, ["refused"]), { messages: 4, posts: 2, dialling: false });
      await hub.start();
      assert.equal(await leftAfter(true, []), undefined);
      assert.equal((await hub.receive(6)).length, 6);
    },
  },
  {
    name: "lifecycle: a first read turns to the spare host if the group's owner is offline",
    async run(world) {
      const { hub, ben, tab } = await returningMember(world);
      await ben.json("group", "create", "lunch");
      await hub.json("group", "join", (await ben.json("group", "invite", "lunch", "hub", "--host")).ticket);
      const { ticket } = await ben.json("group", "invite", "lunch", tab.didKey);
      await tab.open("ann");
      await tab.run(async (node, ticket) => (await node.joinGroup(ticket)).synced().then(() => node.close()), ticket);
      await ben.json("group", "post", "lunch", "noon?");
      await hub.json("group", "sync", "lunch");
      await ben.kill("SIGTERM");
      const texts = await tab.run(async () => {
        const group = await (await window.overlane.open("ann")).group("lunch");
        return (await group.read()).map((post) => post.text());
      });
      assert.deepEqual(texts, ["noon?"]);
    },
  },
  {
    name: "lifecycle: a server's copy lets the sender leave, and a removed member is not called offline",
    async run(world) {
      const { hub, ben, tab } = await returningMember(world);
      await ben.kill("SIGTERM");
      await tab.open("ann");
      const { id } = await tab.run((node) => node.send("ben", "for tomorrow"));
      const status = () => tab.run((node, id) => node.sendStatus(id), id);
      assert.ok(await until("the server has a copy", async () => (await status()).serverUntilMs) > Date.now());
      await tab.run((node) => node.close());

      await hub.json("member", "remove", "ben");
      const request = tab.run(async () => (window.node = await window.overlane.open("ann")).request("ben", "there?", { timeoutMs: 60_000 }));
      await assert.rejects(request, { code: "overlay/removed" });
      assert.equal((await status()).problem, "overlay/removed");
      assert.deepEqual((await tab.run((node) => node.names())).filter(({ removed }) => removed).map(({ name }) => name), ["ben"]);
    },
  },
  {
    name: "lifecycle: every wait ends with its node, and a group's readers end at leave",
    async run(world) {
      const { hub, ben, tab } = await returningMember(world);
      hub.signal("SIGSTOP");
      const ends = await tab.run(async (_, to) => {
        /** @type {(waits: Promise<unknown>[]) => Promise<string[]>} */
        const outcomes = (waits) => Promise.all(waits.map((wait) => wait.then(() => "ended", ({ code }) => code)));
        /** @param {import("../../../clients/javascript/index.js").Group} group */
        const readers = (group) => outcomes([group.posts().next(), group.readAfter(undefined, { waitMs: 3_600_000 }), group.synced()]);
        let node = await window.overlane.open("ann");
        const { id } = await node.send(to, "unsent", { receipt: true });
        const consumer = await node.consume(() => {});
        const [read, loops, calls] = await Promise.all([
          readers(await node.group("news")),
          outcomes([node.messages({ from: "ben" }).next(), node.events().next(), consumer.wait(), node.closed]),
          outcomes([node.receive(), node.outcome(id), node.receipt(id), node.request("ben", "there?", { timeoutMs: 3_600_000 })]),
          outcomes([node.names(), node.connect("ben"), node.joinGroup("other")]),
          node.close(),
        ]);
        node = await window.overlane.open("ann");
        const group = await node.group("news");
        const [left] = await Promise.all([readers(group), group.leave()]);
        return { read, loops, calls, left };
      }, ben.did);
      assert.deepEqual(ends, {
        read: ["ended", "node/closed", "node/closed"],
        loops: Array(4).fill("ended"),
        calls: Array(4).fill("node/closed"),
        left: Array(3).fill("group/not_known"),
      });
    },
  },
];
