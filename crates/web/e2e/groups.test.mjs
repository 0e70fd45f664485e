// What a chat needs of a group, and code that runs unchanged in a tab and in Node.js.
import assert from "node:assert/strict";
import { join } from "node:path";
import { numbered, required, until } from "./support.mjs";

/** @import { OverlaneNode } from "../../../clients/javascript/index.js" */
/** @import { OverlaneNode as Client } from "../../../clients/javascript/daemon/index.js" */

/**
 * Reads the 300 posts of the group `team` in every way.
 * @param {OverlaneNode | Client} node
 */
async function readEveryWay(node) {
  const group = await node.group("team");
  const texts = (/** @type {{ text(): string }[]} */ posts) => [posts.length, posts[0]?.text(), posts.at(-1)?.text()];
  let followed = 0;
  for await (const post of group.posts()) if (post.text() === `${followed++}` && followed === 300) break;
  const latest = await group.read({ last: 50 });
  const first = await group.readAfter(undefined, { limit: 200 }), rest = await group.readAfter(first.cursor, { limit: 200 });
  const failure = (/** @type {any} */ error) => (typeof error.code === "string" ? error.code : error.name);
  return {
    latest: texts(latest),
    earlier: texts(await group.read({ last: 50, before: latest[0].seq })),
    earliest: texts(await group.read({ last: 1000, before: latest[0].seq })),
    all: texts(await group.read({ last: 299, before: Number.MAX_SAFE_INTEGER })),
    forwards: texts(await group.read({ from: latest[0].seq, limit: 2 })),
    pages: [texts(first.posts), first.more, texts(rest.posts), rest.more, rest.missed],
    waited: (await group.readAfter(rest.cursor, { waitMs: 50 })).posts.length,
    refused: await group.refused(),
    errors: await Promise.all([
      group.read({ from: 1, last: 1 }), group.read({ last: 0 }), group.readAfter("nonsense"), node.group("none"),
      group.readAfter(rest.cursor, { waitMs: 600_000, signal: AbortSignal.timeout(20) }),
    ].map((call) => call.then(() => "none", failure))),
  };
}

/** @type {import("./world.mjs").Test[]} */
export default [
  {
    name: "groups: a tab watches and writes a table",
    async run(world) {
      const { daemon, tab } = await world.pair();
      /** @type {typeof import("../../../clients/javascript/daemon/index.js")} */
      const { open } = await import(join(required("PACKAGE"), "daemon/index.js"));
      const client = await open(daemon.home, { start: false });
      world.defer(() => client.close());
      const prices = await client.createTable("prices");
      await prices.putBatch(numbered("", 300).map((key) => [key, "1"]));
      const seen = await tab.run(async (node, ticket) => {
        await node.joinGroup(ticket);
        const table = await node.table("prices"), changes = [];
        let isCurrent = false;
        for await (const event of table.watch("299")) {
          if (event.type !== "marker") changes.push(`${event.type} ${event.key}`);
          if (event.type === "delete") break;
          if (event.type === "marker" && event.current && !isCurrent) {
            isCurrent = true;
            await Promise.all([table.delete("299"), table.put("tab", "hello")]);
          }
        }
        return [changes, (await table.list()).entries.length, (await table.get("tab")).entry?.text()];
      }, await prices.group.invite(tab.didKey, { writer: true }));
      assert.deepEqual(seen, [["put 299", "delete 299"], 300, "hello"]);
      for await (const event of prices.watch("tab")) if (event.type === "put") break;
      assert.equal((await prices.get("tab")).entry?.author, tab.did);
    },
  },
  {
    name: "groups: the same code reads in a tab and in Node.js",
    async run(world) {
      const { daemon, tab } = await world.pair();
      /** @type {typeof import("../../../clients/javascript/daemon/index.js")} */
      const { open } = await import(join(required("PACKAGE"), "daemon/index.js"));
      const client = await open(daemon.home, { start: false });
      world.defer(() => client.close());
      const group = await client.createGroup("team");
      assert.deepEqual(await group.read({ last: 50 }), []);
      await group.postBatch(numbered("", 300));
      await tab.run((node, ticket) => node.joinGroup(ticket), await group.invite(tab.didKey, { history: true }));
      const expected = {
        latest: [50, "250", "299"],
        earlier: [50, "200", "249"],
        earliest: [250, "0", "249"],
        all: [299, "1", "299"],
        forwards: [2, "250", "251"],
        pages: [[200, "0", "199"], true, [100, "200", "299"], false, 0],
        waited: 0,
        refused: [],
        errors: ["TypeError", "RangeError", "api/bad_request", "api/no_such_group", "TimeoutError"],
      };
      assert.deepEqual([await tab.run(readEveryWay), await readEveryWay(client)], [expected, expected]);

      // A cursor also moves to another member's node.
      const { cursor } = await group.readAfter(undefined, { limit: 256 }).then((page) => group.readAfter(page.cursor));
      const waiting = tab.run(async (node, cursor) => (
        (await (await node.group("team")).readAfter(cursor, { waitMs: 600_000 })).posts.map((post) => post.text())
      ), cursor);
      await group.post("new");
      assert.deepEqual(await waiting, ["new"]);

      const starts = await tab.run(async (node) => {
        const group = await node.group("team");
        const pages = await Promise.all([group.readAfter(null, { from: "last" }), group.readAfter(null, { from: "now" })]);
        return pages.map(({ posts }) => posts.map((post) => post.text()));
      });
      assert.deepEqual(starts, [["new"], []]);
      const late = await world.tab("late");
      const fetched = await late.run(async (node, ticket) => {
        const group = await node.joinGroup(ticket, { last: 2 });
        await group.posts().next();
        return (await group.read()).map((post) => post.text());
      }, await group.invite(late.didKey, { history: true }));
      assert.deepEqual(fetched, ["299", "new"]);
    },
  },
  {
    name: "groups: an empty group differs from one that is loading",
    async run(world) {
      const [{ daemon, tab }, member] = await Promise.all([world.pair(), world.daemon()]);
      /** @type {typeof import("../../../clients/javascript/daemon/index.js")} */
      const { open } = await import(join(required("PACKAGE"), "daemon/index.js"));
      const [owner, client] = await Promise.all([daemon, member].map(({ home }) => open(home, { start: false })));
      world.defer(() => Promise.all([owner.close(), client.close()]));
      await member.json("join", await daemon.invite());
      /** @type {(node: OverlaneNode | Client, ticket: string, options: object) => Promise<string[]>} */
      const latest = async (node, ticket, options) => {
        const group = await node.joinGroup(ticket, options);
        await group.synced();
        return (await group.read({ last: 2 })).map((post) => post.text());
      };
      const invitation = { history: true };
      for (const { name, posts, options = {}, expected } of [
        { name: "empty", posts: 0, expected: [] },
        { name: "busy", posts: 300, expected: ["298", "299"] },
        { name: "skipped", posts: 3, options: { from: "now" }, expected: [] },
        { name: "unread", posts: 3, options: { publishOnly: true }, expected: [] },
      ]) {
        const group = await owner.createGroup(name);
        await group.synced();
        if (posts > 0) await group.postBatch(numbered("", posts));
        assert.deepEqual(await tab.run(latest, await group.invite(tab.didKey, invitation), options), expected);
        assert.deepEqual(await latest(client, await group.invite(client.did, invitation), options), expected);
      }

      // Nobody gives a later member an earlier key.
      const rekeyed = await owner.createGroup("rekeyed");
      await rekeyed.invite(client.did);
      await rekeyed.post("secret");
      await rekeyed.remove(client.did);
      assert.deepEqual(await tab.run(latest, await rekeyed.invite(tab.didKey), {}), [""]);

      await (await owner.group("busy")).remove(tab.did);
      await daemon.kill();
      await tab.page.reload();
      await tab.open("tab", { shared: true });
      const offline = tab.run(async (node) => (await node.group("empty")).synced({ signal: AbortSignal.timeout(200) }));
      await assert.rejects(offline, { name: "TimeoutError" });
      await daemon.start();
      await tab.join(daemon.url);
      await tab.run(async (node) => (await node.group("empty")).synced());
      const removed = tab.run(async (node) => (await node.group("busy")).synced());
      await assert.rejects(removed, { code: "group/not_a_member" });
    },
  },
  {
    name: "groups: unsent posts, keys, refusals and unknown options",
    async run(world) {
      const { daemon, tab } = await world.pair();
      await daemon.json("group", "create", "team");
      await tab.run((node, ticket) => node.joinGroup(ticket), (await daemon.json("group", "invite", "team", tab.didKey)).ticket);
      await daemon.kill();
      const post = () => tab.run(async (node) => {
        const group = await node.group("team");
        const ids = [await group.post("first", { key: "a" }), ...await group.postBatch(["x".repeat(50_000), "third"], { key: "b" })];
        return { ids, unsent: (await group.unsent()).map(({ id, text }) => [id, text().slice(0, 5)]) };
      });
      const { ids, unsent } = await post();
      assert.deepEqual(unsent, [[ids[0], "first"], [ids[1], "xxxxx"], [ids[2], "third"]]);
      await tab.page.reload();
      await tab.open("tab", { wait: true });
      assert.deepEqual(await post(), { ids, unsent });
      await assert.rejects(tab.run(async (node) => (await node.group("team")).post("other", { key: "a" })), { code: "group/key_reused" });

      await daemon.start();
      await tab.join(daemon.url);
      assert.equal(await tab.run(async (node) => (await (await node.group("team")).read()).length), 3);
      assert.deepEqual(await post(), { ids, unsent: [] });

      // A host refuses a post that has waited for more than a month.
      const late = await tab.run(async (node) => {
        const group = await node.group("team"), now = Date.now;
        await node.leave(node.status().peers[0].url);
        Date.now = () => now() - 40 * 86_400_000;
        const id = await group.post("stale");
        const steady = performance.now.bind(performance);
        [Date.now, performance.now] = [now, () => steady() + 40 * 86_400_000];
        return id;
      });
      await tab.join(daemon.url);
      const [refusal] = await until("the post is refused", () => tab.run(async (node) => {
        const refused = (await (await node.group("team")).refused()).map(({ id, code, refusedMs }) => ({ id, code, refusedMs }));
        return refused.length > 0 ? refused : undefined;
      }));
      assert.deepEqual([refusal.id, refusal.code, typeof refusal.refusedMs], [late, "log/too_old", "number"]);
      const retried = await tab.run(async (node) => {
        const group = await node.group("team"), [post] = await group.refused();
        return [post.text(), (await group.retry([post.id])).length, await group.refused()];
      });
      assert.deepEqual(retried, ["stale", 1, []]);

      const refused = await tab.run((node) => node.send("self", "", /** @type {object} */ ({ id: "k" })).then(() => "sent", String));
      assert.match(refused, /send\(\) has no option "id"/);
    },
  },
];
