// Live messages between tabs and daemons, and in the tabs of a shared node.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { cacheableTab, fire } from "./pages.test.mjs";
import { crash, leaderOf, sharedTab, stop } from "./shared.test.mjs";
import { numbered, required, until } from "./support.mjs";

/** @import { Tab } from "./browser.mjs" */
/** @import { Daemon } from "./daemon.mjs" */
/** @import { Test, World } from "./world.mjs" */
/** @typedef {{ from: string, fromPublishedName?: string, text: string, missed: number | null }} Seen */

/** A listener keeps this many messages of each sender. */
const KEPT = 64;

/**
 * Starts a listener for `pose`, and returns a function that gives its messages so far. `window.kept.ended` tells how it ends.
 * @param {Tab} tab
 * @returns {Promise<() => Promise<Seen[]>>}
 */
async function listen(tab) {
  await tab.run((node) => {
    const listener = node.live("pose").listen(), kept = (window.kept = { seen: /** @type {object[]} */ ([]), ended: Promise.resolve("") });
    kept.ended = (async () => {
      for await (const { from, fromPublishedName, text, missed } of listener) kept.seen.push({ from, fromPublishedName, text: text(), missed });
    })().then(() => "ended", ({ code }) => code);
    return listener.ready;
  });
  return () => tab.run(() => window.kept.seen);
}

/**
 * The same for a daemon. Its listener may start after this returns.
 * @param {World} world
 * @param {Daemon} daemon
 */
function listenAt(world, daemon) {
  /** @type {Seen[]} */
  const seen = [];
  const child = daemon.spawn("recv", "--live", "--namespace", "pose", "--json");
  world.defer(() => child.kill());
  createInterface(child.stdout).on("line", (line) => seen.push(JSON.parse(line)));
  return async () => seen;
}

/** @type {(tab: Tab, to: string, ...texts: string[]) => Promise<unknown>} */
const send = (tab, to, ...texts) => tab.run((node, to, texts) => Promise.all(texts.map((text) => node.live("pose").send(to, text))), to, texts);

/** @type {(tab: Tab, to: string) => Promise<string>} */
const reach = (tab, to) => tab.run((node, to) => node.live("pose").reach(to), to);

/** @type {(messages: Seen[]) => string[]} */
const textsOf = (messages) => messages.map(({ text }) => text);

/** @type {(seen: () => Promise<Seen[]>, text: string) => Promise<Seen[]>} */
const arrival = (seen, text) => until(`"${text}" has arrived`, async () => {
  const messages = await seen();
  return textsOf(messages).includes(text) ? messages : undefined;
});

/** Sends the next number until every listener has one of them, because any single message may be dropped. */
class Counter {
  next = 0;

  /**
   * @param {Tab} tab
   * @param {string} to
   * @param {(() => Promise<Seen[]>)[]} listeners
   */
  async sendUntilSeen(tab, to, ...listeners) {
    const first = this.next;
    await until("every listener has a new message", async () => {
      await send(tab, to, String(this.next++));
      return (await Promise.all(listeners.map((seen) => seen()))).every((messages) => Number(messages.at(-1)?.text) >= first);
    });
  }
}

/** @param {Seen[]} messages */
function assertAscending(messages) {
  const numbers = textsOf(messages).map(Number);
  assert.deepEqual(numbers, [...new Set(numbers)].sort((earlier, later) => earlier - later));
}

/** @type {(tab: Tab, name: string) => Promise<number>} */
const count = (tab, name) => tab.run((node, name) => {
  const { live } = node.status();
  return Number(live?.outgoing[name] ?? live?.incoming[name]);
}, name);

/**
 * Blocks a tab in a synchronous request, and returns the function that answers it. A tab that the debugger has
 * paused would lose the messages of its channels.
 * @param {Tab} tab
 */
async function hang(tab) {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const requested = once(server, "request");
  const blocked = tab.run((_, port) => {
    const request = new XMLHttpRequest();
    request.open("GET", `http://127.0.0.1:${port}/`, false);
    request.send();
  }, /** @type {import("node:net").AddressInfo} */ (server.address()).port);
  const [, response] = await requested;
  return async () => {
    response.writeHead(200, { "access-control-allow-origin": "*", connection: "close" }).end();
    server.close();
    await blocked;
  };
}

/**
 * A daemon, a tab with a node of its own, and tabs that share another. The first of those runs it.
 * @param {World} world
 * @param {number} size
 */
async function sharing(world, size) {
  const [daemon, other] = await Promise.all([world.daemon(), world.tab("other")]);
  const tabs = [];
  while (tabs.length < size) tabs.push(await sharedTab(world));
  await Promise.all([other, tabs[0]].map((tab) => tab.join(daemon.url)));
  return { other, tabs, did: tabs[0].did };
}

/** @type {Test[]} */
export default [
  {
    name: "live: a tab and a daemon exchange messages in order, and store none",
    core: true,
    async run(world) {
      const { daemon, tab } = await world.pair();
      const [atTab, atDaemon] = [await listen(tab), listenAt(world, daemon)];
      assert.equal(await reach(tab, daemon.did), daemon.did);
      await new Counter().sendUntilSeen(tab, daemon.did, atDaemon);
      await tab.run((node, to) => {
        const buffer = new Uint8Array(1);
        for (const letter of "abc") void node.live("pose").send(to, buffer.fill(letter.charCodeAt(0)));
      }, daemon.did);
      const latest = (await arrival(atDaemon, "c")).slice(-3);
      assert.deepEqual(latest.map(({ from, text, missed }) => [from, text, missed]), [..."abc"].map((text) => [tab.did, text, 0]));

      await daemon.json("send", "--live", tab.did, "unheard", "--namespace", "other");
      for (const text of ["up", "down"]) await daemon.json("send", "--live", tab.did, text, "--namespace", "pose");
      assert.deepEqual(await arrival(atTab, "down"), ["up", "down"].map((text) => ({ from: daemon.did, text, missed: 0 })));
      assert.deepEqual([await count(tab, "received"), await count(tab, "no_listener")], [2, 1]);
      assert.ok(await count(tab, "sent") >= 4);
      const { outbox, queue } = await tab.run((node) => node.usage());
      assert.deepEqual([outbox.messages, queue.messages], [0, 0]);
    },
  },
  {
    name: "live: a slow reader keeps the newest messages, and learns how many it has missed",
    async run(world) {
      const [{ daemon, tab }, sender] = await Promise.all([world.pair(), world.tab("sender")]);
      await sender.join(daemon.url);
      const [quick, texts] = [await listen(tab), numbered("", KEPT + 6)];
      await tab.run((node) => (window.kept.slow = node.live("pose").listen()).ready);
      await tab.run((node) => (window.kept.latest = node.live("pose").listen({ latest: true })).ready);
      await reach(sender, tab.did);
      for (const text of texts) await send(sender, tab.did, text).then(() => arrival(quick, text));
      const slow = await tab.run(async (_, count) => {
        const messages = [];
        for await (const { text, missed } of window.kept.slow) if (messages.push([text(), missed]) === count) return messages;
      }, KEPT);
      assert.deepEqual(slow, texts.slice(-KEPT).map((text, index) => [text, index === 0 ? 6 : 0]));
      const latest = await tab.run(async () => {
        const { text, missed } = (await window.kept.latest.next()).value;
        return [text(), missed];
      });
      assert.deepEqual(latest, [texts.at(-1), texts.length - 1]);
    },
  },
  {
    name: "live: bad input fails, and listeners end with their signal or their node",
    async run(world) {
      const { daemon, tab } = await world.pair();
      await tab.run((node) => node.close());
      for (const shared of [false, true]) {
        await tab.open("tab", { shared });
        const outcomes = await tab.run(async (node, to) => {
          const outcome = (/** @type {Promise<unknown>} */ call) => call.then(() => "fine", (error) => (error.fault ? error.code : error.name));
          const live = node.live("pose"), invalid = node.live("x".repeat(1000)), stopping = new AbortController();
          const [aborted, closed] = [live.listen({ signal: stopping.signal }), live.listen()];
          await Promise.all([aborted.ready, closed.ready]);
          const early = [
            live.send(to, new Uint8Array(16_384)), live.send(to, new Uint8Array(16_385)), live.send(to, /** @type {any} */ ({})),
            live.send("nobody", "x"), invalid.send(to, "x"), invalid.listen().next(), live.reach("0".repeat(40)), aborted.next(),
          ].map(outcome);
          stopping.abort();
          const before = await Promise.all(early), last = closed.next();
          await node.close();
          return [...before, (await last).done, await outcome(live.send(to, "x")), (await live.listen().next()).done];
        }, daemon.did);
        assert.deepEqual(outcomes, [
          "fine", "live/too_large", "api/bad_request", "api/bad_destination", "delivery/bad_namespace", "delivery/bad_namespace",
          "live/offline", "AbortError", true, "node/closed", true,
        ]);
      }
      await tab.open("tab");
      await listen(tab);
      await tab.run(() => window.overlane.deleteNode("tab", { force: true }));
      assert.equal(await tab.run(() => window.kept.ended), "store/poisoned");
    },
  },
  {
    name: "live: a name is used only once it is current",
    async run(world) {
      const [{ hub, ben }, tab] = await Promise.all([world.team(), world.tab("ann")]);
      await tab.join(await hub.invite("ann"));
      const [atTab, atBen, counter] = [await listen(tab), listenAt(world, ben), new Counter()];
      await counter.sendUntilSeen(tab, "ben", atBen);
      await ben.json("send", "--live", "ann", "hello", "--namespace", "pose");
      assert.equal((await arrival(atTab, "hello"))[0].fromPublishedName, "ben");
      await tab.run((node) => node.close());

      await hub.json("member", "rename", "ben", "benjamin");
      const reached = await tab.run(async () => {
        const live = (window.node = await window.overlane.open("ann")).live("pose");
        await live.send("ben", "stale");
        return live.reach("benjamin");
      });
      assert.deepEqual([reached, await count(tab, "not_ready")], [ben.did, 1]);
      await assert.rejects(reach(tab, "ben"), { code: "api/bad_destination" });
      await send(tab, "benjamin", "current");
      assert.ok(!textsOf(await arrival(atBen, "current")).includes("stale"));
    },
  },
  {
    name: "live: every tab of a shared node sends and listens, through changes of the leader",
    async run(world) {
      const { other, tabs, did } = await sharing(world, 4), [up, down] = [new Counter(), new Counter()];
      const atOther = await listen(other), listeners = new Map();
      for (const tab of tabs) listeners.set(tab, await listen(tab));
      for (const end of [(/** @type {Tab} */ tab) => tab.run((node) => node.close()), crash, (/** @type {Tab} */ tab) => stop(tab, "freeze"), undefined]) {
        await down.sendUntilSeen(other, did, ...listeners.values());
        for (const [tab, seen] of listeners) {
          await up.sendUntilSeen(tab, other.did, atOther);
          assertAscending(await seen());
        }
        const leader = await leaderOf([...listeners.keys()]);
        listeners.delete(leader);
        await end?.(leader);
      }
      assertAscending(await atOther());
    },
  },
  {
    name: "live: a tab of a shared node stays in a group's room through a takeover",
    async run(world) {
      const [daemon, leader, tab] = [await world.daemon(), await sharedTab(world), await sharedTab(world)];
      await leader.join(daemon.url);
      /** @type {typeof import("../../../clients/javascript/daemon/index.js")} */
      const { open } = await import(join(required("PACKAGE"), "daemon/index.js"));
      const client = await open(daemon.home, { start: false });
      world.defer(() => client.close());
      const group = await client.createGroup("room"), atDaemon = group.live("pose").listen();
      await atDaemon.ready;
      const first = await tab.run(async (node, ticket) => {
        const group = await node.joinGroup(ticket), who = await group.who(), members = new Set();
        window.kept = { group, members, listener: group.live("pose").listen() };
        void (async () => {
          for await (const { change, member } of group.presence()) if (member) members[change === "left" ? "delete" : "add"](member);
        })().catch(() => {});
        return who;
      }, await group.invite(tab.didKey));
      assert.deepEqual(first, [daemon.did]);
      const both = [daemon.did, tab.did].sort();
      /** @type {(members: string[]) => Promise<unknown>} */
      const shown = (members) => until(`the tab shows ${members}`, async () => (
        String(await tab.run(() => [...window.kept.members].sort())) === String(members)
      ));
      await shown(both);

      await crash(leader);
      await until("the tab's new node listens", async () => (
        String((await tab.run(() => window.kept.group.live("pose").reach().catch(() => []))).sort()) === String(both)
      ));
      await tab.run(() => window.kept.group.live("pose").send("up"));
      assert.equal((await atDaemon.next()).value?.text(), "up");
      assert.equal(await tab.run(async () => (await window.kept.listener.next()).value.text()), "up");
      await shown(both);
      atDaemon.close();
      await shown([tab.did]);
    },
  },
  {
    name: "live: a frozen, hung or closed tab of a shared node gets no backlog",
    async run(world) {
      const { other, tabs: [leader, follower], did } = await sharing(world, 2), counter = new Counter();
      const [atLeader, atFollower] = [await listen(leader), await listen(follower)];
      for (const block of [(/** @type {Tab} */ tab) => stop(tab, "freeze"), hang]) {
        await counter.sendUntilSeen(other, did, atLeader, atFollower);
        const [before, resume] = [counter.next, await block(follower)];
        while (counter.next < before + 3 * KEPT) {
          await send(other, did, ...Array.from({ length: 8 }, () => String(counter.next++)));
          await counter.sendUntilSeen(other, did, atLeader);
        }
        const after = counter.next;
        await resume();
        await counter.sendUntilSeen(other, did, atLeader, atFollower);
        const late = (await atFollower()).filter(({ text }) => Number(text) >= before && Number(text) < after);
        // A hung tab has one call pending, whose answer has at most the messages of one round.
        assert.ok(late.length <= KEPT + 9, String(textsOf(late)));
      }
      assertAscending(await atFollower());

      await follower.run((node) => node.live("private").listen().ready);
      await follower.close();
      await until("the tab's listener has ended", async () => {
        await other.run((node, to) => node.live("private").send(to, ""), did);
        return count(leader, "no_listener");
      });
    },
  },
  {
    name: "live: messages for a leader that hangs are dropped and counted",
    async run(world) {
      const { other, tabs: [leader, follower] } = await sharing(world, 2), counter = new Counter();
      const atOther = await listen(other);
      await counter.sendUntilSeen(follower, other.did, atOther);
      const resume = await hang(leader);
      await follower.run(async (node, to) => {
        const live = node.live("pose");
        window.kept = Array.from({ length: 100 }, () => live.send(to, "stale"));
        await new Promise((resolve) => setTimeout(resolve, 1100));
        // This one does not even wait for the leader.
        await live.send(to, "stale");
      }, other.did);
      await resume();
      await follower.run(() => Promise.all(window.kept));
      await counter.sendUntilSeen(follower, other.did, atOther);
      assert.ok(!textsOf(await atOther()).includes("stale"));
      assert.ok(await count(follower, "congested") > 0);
    },
  },
  {
    name: "live: a listener outlives the back/forward cache, and a send from there is dropped",
    async run(world) {
      const [daemon, tab, other] = await Promise.all([world.daemon(), cacheableTab(world), world.tab("other")]);
      await Promise.all([tab, other].map((each) => each.join(daemon.url)));
      const [atTab, atOther, counter] = [await listen(tab), await listen(other), new Counter()];
      await counter.sendUntilSeen(other, tab.did, atTab);
      await fire(tab, "pagehide");
      await send(tab, other.did, "cached");
      await fire(tab, "pageshow");
      await counter.sendUntilSeen(other, tab.did, atTab);
      await counter.sendUntilSeen(tab, other.did, atOther);
      assertAscending(await atOther());
      assert.ok(await count(tab, "congested") > 0);
    },
  },
];
