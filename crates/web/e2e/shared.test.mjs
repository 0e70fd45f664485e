// Tabs that share one node, while they close, crash, freeze and hang.
import assert from "node:assert/strict";
import { FIREFOX, killTabs } from "./browser.mjs";
import { assertNoForkOrDuplicate } from "./faults.test.mjs";
import { exchange } from "./messages.test.mjs";
import { numbered, until } from "./support.mjs";
import { randomFile } from "./world.mjs";

/** @import { Tab } from "./browser.mjs" */
/** @import { World } from "./world.mjs" */

/** @param {World} world */
export const sharedTab = (world) => world.tab("tab", { shared: true });

/** Whether this tab runs the node. @param {Tab} tab */
const leads = (tab) => tab.run(() => navigator.locks.request("probe", async () => {
  const { held = [] } = await navigator.locks.query();
  const holder = (/** @type {string} */ name) => held.find((lock) => lock.name === name)?.clientId;
  return holder("probe") === holder("overlane-replay/tab");
}));

/** @param {Tab[]} tabs */
export const leaderOf = (tabs) => until("a tab runs the node", async () => {
  for (const tab of tabs) if (await leads(tab)) return tab;
});

/**
 * Stops a tab, and returns the function that lets it go on. A frozen page gets an event first, and a hung one does not.
 * @param {Tab} tab
 * @param {"freeze" | "hang"} how
 */
export async function stop(tab, how) {
  const session = await tab.page.createCDPSession();
  if (how === "freeze") {
    await session.send("Page.setWebLifecycleState", { state: "frozen" });
    return () => session.send("Page.setWebLifecycleState", { state: "active" });
  }
  await session.send("Debugger.enable");
  await session.send("Debugger.pause");
  return () => session.send("Debugger.disable");
}

/**
 * Kills the process of one tab.
 * @param {Tab} tab
 */
export async function crash(tab) {
  const crashed = new Promise((resolve) => tab.page.once("error", resolve));
  (await tab.page.createCDPSession()).send("Page.crash").catch(() => {});
  await crashed;
}

/**
 * The keys of the node's rows, as text.
 * @param {Tab} tab
 */
const rowsOf = (tab) => tab.run(async () => {
  const opening = indexedDB.open("overlane-node/tab");
  await new Promise((resolve) => (opening.onsuccess = resolve));
  const keys = opening.result.transaction("records").objectStore("records").getAllKeys();
  await new Promise((resolve) => (keys.onsuccess = resolve));
  opening.result.close();
  return keys.result.map((key) => new TextDecoder().decode(/** @type {ArrayBuffer} */ (key)));
});

/** @type {import("./world.mjs").Test[]} */
export default [
  {
    name: "shared: three tabs send and consume 1,000 messages while tabs end",
    core: true,
    async run(world) {
      const TOTAL = 1000;
      /** @type {["close" | "crash" | "freeze" | "hang", "leader" | "follower"][]} */
      const faults = FIREFOX
        ? [["close", "leader"], ["close", "follower"], ["close", "leader"]]
        : [["crash", "leader"], ["freeze", "leader"], ["crash", "follower"], ["hang", "leader"], ["freeze", "follower"], ["close", "leader"]];
      const daemon = await world.daemon();
      const [up, down] = [numbered("up ", TOTAL), numbered("down ", TOTAL)];
      /** @type {Map<string, { id: string, tabs: Tab[] }>} Who has handled each text. */
      const handled = new Map();
      /** @type {Set<Tab>} */
      const struck = new Set();
      /** @type {Map<Tab, string[]>} The texts that each tab was given to send, and has not confirmed. */
      const unconfirmed = new Map();
      /** @type {string[]} */
      const problems = [];
      let repeats = 0;

      async function start() {
        const tab = await sharedTab(world);
        unconfirmed.set(tab, []);
        await tab.onReport((text, id) => {
          if (!id) return void unconfirmed.set(tab, unconfirmed.get(tab)?.filter((other) => other !== text) ?? []);
          const first = handled.get(text) ?? { id, tabs: [] };
          if (first.id !== id) problems.push(`${text} was queued twice`);
          // Only the end of its own tab may interrupt a handler.
          if (first.tabs.length > 0 && ![tab, ...first.tabs].some((other) => struck.has(other))) problems.push(`${text} was handled twice`);
          if (first.tabs.push(tab) > 1) repeats += 1;
          handled.set(text, first);
        });
        await tab.run((node) => node.consume((message) => Reflect.get(window, "report")(message.text(), message.id), { concurrency: 4, prefetch: 16 }));
        return tab;
      }

      /** @type {(tab: Tab, texts: string[], keyed: boolean) => Promise<unknown>} */
      const send = (tab, texts, keyed) => {
        unconfirmed.get(tab)?.push(...texts);
        return tab.run((node, to, texts, keyed) => void (async () => {
          for (let at = 0; at < texts.length; at += 4) {
            await Promise.all(texts.slice(at, at + 4).map(async (text) => {
              await node.send(to, text, keyed ? { key: text } : {});
              void Reflect.get(window, "report")(text, "");
            }));
          }
        })(), daemon.did, texts, keyed);
      };

      const tabs = [await start(), await start(), await start()];
      assert.deepEqual(tabs.map(({ did }) => did), Array(3).fill(tabs[0].did));
      await tabs[2].join(daemon.url);
      const share = Math.ceil(TOTAL / faults.length);
      for (const [round, [fault, role]] of faults.entries()) {
        const leader = await leaderOf(tabs), victim = role === "leader" ? leader : tabs[(tabs.indexOf(leader) + 1) % 3];
        const [from, to] = [round * share, Math.min(TOTAL, (round + 1) * share)], isFinal = fault === "crash" || fault === "close";
        await daemon.text(["send", victim.did, "--lines", "--wait", "0"], `${down.slice(from, to).join("\n")}\n`);
        // Only a tab that will not return needs keys, for its successor's repeats.
        await Promise.all(tabs.map((tab, index) => send(tab, up.slice(from, to).filter((_, n) => n % 3 === index), tab === victim && isFinal)));
        struck.add(victim);
        let goOn;
        if (fault === "crash") await crash(victim);
        if (isFinal) await victim.close();
        else goOn = await stop(victim, fault);
        const others = tabs.filter((tab) => tab !== victim);
        await until(`the others carry on after a ${fault}`, () => handled.size === to && others.every((tab) => unconfirmed.get(tab)?.length === 0));
        await goOn?.();
        if (isFinal) await send((tabs[tabs.indexOf(victim)] = await start()), unconfirmed.get(victim) ?? [], true);
        await until("all sends are confirmed", () => tabs.every((tab) => unconfirmed.get(tab)?.length === 0));
        await until("all are acknowledged", () => others[0].run(async (node) => (await node.usage()).queue.messages === 0));
        struck.clear();
      }

      assert.deepEqual((await daemon.receive(TOTAL)).map(({ text }) => text).sort(), up.toSorted());
      assert.deepEqual([[...handled.keys()].sort(), problems], [down.toSorted(), []]);
      assert.ok(repeats <= 4 * faults.length, `${repeats} repeats are more than the interrupted handlers`);
      await assertNoForkOrDuplicate(tabs[0], daemon);
    },
  },
  {
    name: "shared: every tab has the whole API, and its errors",
    core: true,
    async run(world) {
      const [daemon, first, second] = await Promise.all([world.daemon(), world.page(), world.page()]);
      assert.deepEqual([await first.open("tab", { shared: true }), await second.open("tab", { shared: true })], [true, false]);
      const linked = await second.run(async (node, url) => {
        const events = node.events();
        await node.join(url);
        return [node.status().peers[0].linked, (await events.next()).value?.type];
      }, daemon.url);
      assert.deepEqual([linked, await second.links()], [[true, "link_up"], [{ peer: daemon.did, transport: "webrtc" }]]);
      await exchange(second, daemon);

      await assert.rejects(second.deliver("bob", ""), { name: "OverlaneError", code: "api/bad_destination", fault: "usage" });
      await assert.rejects(second.run((node) => node.send("self", "", { headers: /** @type {any} */ ({ a() {} }) })), { code: "api/bad_request" });
      await assert.rejects(second.run((node) => node.receive({ signal: AbortSignal.timeout(20) })), { name: "TimeoutError" });
      await assert.rejects(second.open("tab", { shared: true, network: 7 }), { code: "ticket/other_network" });
      await assert.rejects(second.open("tab", { shared: true, queueBytes: 0 }), { code: "api/bad_request" });
      await second.run(() => window.overlane.open("plain"));
      await Promise.all([
        assert.rejects(second.open("tab"), { code: "store/locked" }),
        assert.rejects(first.open("plain", { shared: true }), { code: "store/locked" }),
      ]);

      assert.equal(await second.run(() => new Promise((resolve) => {
        const code = `import { open } from "${location.origin}/package/index.js";
          const node = await open("tab", { shared: true });
          await node.close();
          postMessage(node.did);`;
        new Worker(URL.createObjectURL(new Blob([code], { type: "text/javascript" })), { type: "module" }).onmessage = ({ data }) => resolve(data);
      })), first.did);

      await first.run((node) => node.consume((request) => request.text().toUpperCase(), { namespace: "shout" }));
      assert.equal(await second.run(async (node) => (await node.request("self", "hi", { namespace: "shout", timeoutMs: 60_000 })).text()), "HI");

      // A held message, a download and a reader of a group outlast the leader.
      await daemon.json("group", "create", "team");
      const { path, digest } = randomFile("film", 1_000_000);
      const tickets = [await daemon.text(["share", path]), (await daemon.json("group", "invite", "team", first.didKey)).ticket];
      await second.run(async (node, [file, ticket]) => {
        await node.send("self", "held");
        const parts = (await node.fetch(file))[Symbol.asyncIterator](), group = await node.joinGroup(ticket);
        window.kept = { held: await node.receive(), parts, file: [(await parts.next()).value], group, post: group.posts().next() };
      }, tickets);
      const third = await sharedTab(world);
      await third.run((node) => void (window.kept = node.receive()));
      await first.run((node) => node.close());
      await assert.rejects(first.deliver("self", ""), { code: "node/closed" });
      const seen = await second.run(async (node) => {
        const { held, parts, file, group, post } = window.kept;
        await Promise.all([group.post("after"), node.send("self", "next")]);
        for await (const part of parts) file.push(part);
        return [await held.extend(1000), (await post).value.text(), await window.sha256(new Blob(file))];
      });
      assert.deepEqual([seen, await third.run(async () => (await window.kept).text())], [[true, "after", digest], "next"]);

      // The messages of a tab that has gone return without a failure.
      await second.close();
      assert.deepEqual(await third.run(async (node) => node.receive().then(({ text, failures }) => [text(), failures])), ["held", 0]);
    },
  },
  {
    name: "shared: a leader's write fails once a later owner has begun",
    core: true,
    async run(world) {
      const tab = await sharedTab(world);
      const seen = await tab.run(async (node) => {
        await node.usage();
        const opening = indexedDB.open("overlane-node/tab");
        await new Promise((resolve) => (opening.onsuccess = resolve));
        const fence = (/** @type {number} */ number) => new TextEncoder().encode(`\0fence/${String(number).padStart(20, "0")}`);
        const store = () => opening.result.transaction("records", "readwrite").objectStore("records");
        await new Promise((resolve) => (store().add(Uint8Array.of(1), fence(1)).onsuccess = resolve));
        // Had the refused write been stored, its repeat would be a duplicate.
        const { duplicate } = await node.send("ab".repeat(20), "once", { key: "k" }), reopened = store().count(fence(2));
        await new Promise((resolve) => (reopened.onsuccess = resolve));
        return [duplicate, reopened.result, (await node.usage()).outbox.messages];
      });
      assert.deepEqual(seen, [false, 1, 1]);
    },
  },
  {
    name: "shared: a call whose result was lost has one effect, and leaves no row",
    core: true,
    async run(world) {
      const [daemon, leader] = await Promise.all([world.daemon(), sharedTab(world)]), tab = await sharedTab(world);
      await tab.join(daemon.url);
      await daemon.json("group", "create", "team");
      await tab.run(async (node, ticket) => {
        // A request is declined after a second without a consumer, so the tab waits for it first.
        window.kept = { request: node.receive(), group: await node.joinGroup(ticket) };
      }, (await daemon.json("group", "invite", "team", tab.didKey)).ticket);
      const reply = daemon.text(["request", tab.did, "question", "--timeout", "100s"]);
      await tab.run(async () => void (window.kept.request = await window.kept.request));
      await leader.run(() => {
        const post = BroadcastChannel.prototype.postMessage;
        window.kept = [];
        BroadcastChannel.prototype.postMessage = function (/** @type {unknown} */ notes) {
          if (!Array.isArray(notes)) return post.call(this, notes);
          window.kept.push(...notes.filter(({ type }) => type === "result").map(({ value }) => value[0].id));
          post.call(this, notes.filter(({ type }) => type !== "result"));
        };
      });
      const results = tab.run((node, to) => (
        Promise.all([node.send(to, "once"), window.kept.group.post("once"), window.kept.request.reply("answer")])
      ), daemon.did);
      await until("the results are lost", () => leader.run(() => window.kept.length === 3));
      const lost = await leader.run(() => window.kept);
      await leader.close();
      const [sent, post] = await results;
      assert.deepEqual([lost.includes(sent.id), lost.includes(post), sent.duplicate], [true, true, false]);
      assert.equal(await reply, "answer");

      const before = (await rowsOf(tab)).length, texts = numbered("", 500);
      await tab.run(async (node, to, texts) => {
        await Promise.all(texts.map(async (text) => node.outcome((await node.send(to, text)).id)));
        await window.kept.group.post("last");
      }, daemon.did, texts);
      assert.deepEqual((await daemon.receive(texts.length + 1)).map(({ text }) => text), ["once", ...texts]);
      assert.match(await daemon.text(["group", "log", "team", "--follow", "--count", "2"]), /once\n.*last/);
      await until("the records are gone", async () => !(await rowsOf(tab)).some((key) => key.startsWith("\0call/")));
      assert.ok((await rowsOf(tab)).length < before + 25);
    },
  },
  {
    name: "shared: a forced deletion stops every tab",
    core: true,
    async run(world) {
      const tabs = [await sharedTab(world), await sharedTab(world), await sharedTab(world)];
      const thaw = FIREFOX ? undefined : await stop(tabs[1], "freeze");
      await assert.rejects(tabs[2].run(() => window.overlane.deleteNode("tab")), { code: "store/locked" });
      await tabs[2].run(() => Promise.all([0, 1].map(() => window.overlane.deleteNode("tab", { force: true }))));
      await thaw?.();
      for (const tab of tabs) assert.equal(await tab.run(async (node) => (await node.closed)?.code), "store/poisoned");
      assert.equal(await tabs[0].open("tab"), true);

      // It also stops a page that does not share the node.
      await tabs[2].run(() => window.overlane.deleteNode("tab", { force: true }));
      assert.equal(await tabs[0].run(async (node) => (await node.closed)?.code), "store/poisoned");
      assert.equal(await tabs[2].open("tab", { shared: true }), true);
    },
  },
  {
    name: "shared: a receive that is aborted during its lease hides no message from the next one",
    async run(world) {
      // The node's first tab, a second one, and a node that is not shared.
      for (const tab of [await sharedTab(world), await sharedTab(world), await world.tab("plain")]) {
        const rounds = await tab.run(async (node) => {
          const rounds = [];
          // Each round aborts the call some tasks later, to meet every stage of the lease.
          for (let tasks = 0; tasks < 12; tasks += 1) {
            const sent = await node.sendBatch("self", [{ body: "first" }, { body: "second" }]);
            await node.outcome(sent[1].id);
            const controller = new AbortController(), options = { unordered: true };
            const aborted = node.receive({ ...options, signal: controller.signal });
            // A write in the same round delays the lease's answer.
            const written = node.send("self", "third");
            for (let task = 0; task < tasks; task += 1) {
              const { port1, port2 } = new MessageChannel();
              await new Promise((resolve) => ((port1.onmessage = resolve), port2.postMessage(0)));
            }
            controller.abort();
            const messages = [await aborted.catch(() => node.receive(options))];
            await written;
            while (messages.length < 3) messages.push(await node.receive(options));
            rounds.push(messages.map((message) => `${message.text()} ${message.attempt}`).join());
            await Promise.all(messages.map((message) => message.ack()));
          }
          return rounds;
        });
        assert.deepEqual(rounds, Array(12).fill("first 1,second 1,third 1"));
      }
    },
  },
  {
    name: "shared: relayOnly binds every leader, and other options give a warning",
    async run(world) {
      const daemon = await world.daemon(), plain = [await sharedTab(world), await sharedTab(world)];
      await plain[0].join(daemon.url);
      assert.deepEqual([(await plain[0].links())[0].transport, plain[1].log], ["webrtc", ""]);
      // No TURN server runs, so a WebRTC link would be direct.
      const iceServers = [{ urls: "turn:10.0.0.2:3499", username: "user", credential: "secret" }];
      const tab = await world.tab("tab", { shared: true, relayOnly: true, iceServers, retryMs: 5 });
      assert.deepEqual(await tab.links(), []);
      await until("the tab is warned", () => tab.log.includes("another tab's retryMs;"));
      await until("the others are warned", () => plain[0].log.includes("another tab's iceServers, relayOnly;"));
      await (await leaderOf(plain)).close();
      assert.equal(await tab.deliver(daemon.did, "hidden"), "delivered");
      assert.deepEqual(await tab.links(), [{ peer: daemon.did, transport: "websocket" }]);
    },
  },
  {
    name: "shared: navigation, the end of all tabs, and a failure of the node",
    async run(world) {
      const [first, second] = [await sharedTab(world), await sharedTab(world)];
      // The leader navigates away, and returns from the back/forward cache.
      await first.page.goto(`${world.url}empty.html`);
      await second.run((node) => node.send("self", "kept"));
      await first.page.goBack();
      assert.equal(await first.run(async (node) => (await (node ?? await window.overlane.open("tab", { shared: true })).usage()).queue.messages), 1);
      killTabs(world.browser);
      await Promise.all([first.close(), second.close()]);
      const tabs = [await sharedTab(world), await sharedTab(world)];
      assert.equal((await tabs[1].receive(1))[0].text, "kept");
      const session = await tabs[0].page.createCDPSession();
      await session.send("Storage.clearDataForOrigin", { origin: new URL(world.url).origin, storageTypes: "all" });
      for (const tab of tabs) {
        assert.deepEqual(await tab.run(async (node) => [(await node.closed)?.code, node.status().error?.code]), Array(2).fill("store/poisoned"));
      }
    },
  },
];
