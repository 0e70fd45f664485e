// What real pages meet: the back/forward cache, a daemon that is down or full at a load, and several tabs.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createServer, request } from "node:http";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { serve } from "../example/server.mjs";
import { exchange } from "./messages.test.mjs";
import { numbered, scratch, until } from "./support.mjs";
import { MOUNTS, randomFile } from "./world.mjs";

/** @import { Tab } from "./browser.mjs" */
/** @import { Test, World } from "./world.mjs" */

/**
 * Opens a node that takes Chromium for a browser whose cached pages lose their locks.
 * @param {World} world
 */
export async function cacheableTab(world) {
  const tab = await world.page();
  await tab.run(() => Reflect.deleteProperty(Document.prototype, "onfreeze"));
  await tab.open("tab");
  return tab;
}

/**
 * @param {Tab} tab
 * @param {"pagehide" | "pageshow"} type
 */
export const fire = (tab, type) => tab.run((_, type) => dispatchEvent(new PageTransitionEvent(type, { persisted: true })), type);

/** @type {Test} */
const webKit = {
  name: "pages: Back in WebKit",
  async run(world) {
    const daemon = await world.daemon();
    const display = spawn("Xvfb", ["-displayfd", "1", "-nolisten", "tcp", "-nolisten", "unix"], { stdio: ["ignore", "pipe", "ignore"] });
    world.defer(() => display.kill());
    const [number] = await once(createInterface(display.stdout), "line");
    const env = { PATH: process.env.PATH, HOME: scratch(), DISPLAY: `:${number}`, NO_AT_BRIDGE: "1", WEBKIT_DISABLE_COMPOSITING_MODE: "1" };
    const browser = spawn(String(process.env.WEBKIT), [`${world.url}back.html#${await daemon.invite()}`], { env, stdio: "ignore" });
    world.defer(() => browser.kill());

    const texts = [];
    let from = "";
    const receiver = daemon.spawn("recv", "--json");
    world.defer(() => receiver.kill());
    for await (const line of createInterface(receiver.stdout)) {
      const message = JSON.parse(line);
      assert.equal(message.from, (from ||= message.from));
      if (message.text === "echo ping") break;
      if (message.text === "done") await daemon.json("send", from, "ping");
      else texts.push(message.text);
    }
    assert.deepEqual(texts.filter((text) => text !== "away"), numbered("count ", texts.length - 1));
  },
};

/** @type {Test[]} */
export default [
  ...(process.env.WEBKIT ? [webKit] : []),
  {
    name: "pages: calls, iterators and downloads outlive the back/forward cache",
    async run(world) {
      const [daemon, tab] = await Promise.all([world.daemon(), cacheableTab(world)]);
      const { path, digest } = randomFile("film", 1_000_000);
      await tab.join(daemon.url);
      await daemon.sendLines(tab.did, ["first", "prefetched"]);
      await tab.run(async (node, ticket) => {
        const [messages, parts] = [node.messages(), (await node.fetch(ticket))[Symbol.asyncIterator]()];
        window.kept = { messages, parts, first: (await messages.next()).value, file: [(await parts.next()).value], sends: [] };
      }, await daemon.text(["share", path]));
      // The page is hidden before, during and after the write of a send.
      const texts = numbered("", 8);
      for (const turns of [0, 1, 2, 20]) {
        await tab.run(async (node, to, turns) => {
          await node.usage();
          const { sends } = window.kept, buffer = new Uint8Array(1);
          const send = () => sends.push(node.send(to, buffer.fill(48 + sends.length)));
          const { port1, port2 } = new MessageChannel();
          send();
          for (let n = 0; n < turns; n++) await new Promise((resolve) => ((port1.onmessage = resolve), port2.postMessage(0)));
          dispatchEvent(new PageTransitionEvent("pagehide", { persisted: true }));
          send();
          dispatchEvent(new PageTransitionEvent("pageshow", { persisted: true }));
        }, daemon.did, turns);
      }
      assert.deepEqual((await daemon.receive(texts.length)).map(({ text }) => text), texts);

      await fire(tab, "pagehide");
      const next = await world.tab("tab", { wait: true });
      assert.equal(await next.deliver(daemon.did, "from the next page"), "delivered");
      await next.close();
      assert.equal((await daemon.receive(1))[0].text, "from the next page");
      await fire(tab, "pageshow");
      const seen = await tab.run(async () => {
        const { messages, parts, first, file, sends } = window.kept;
        await Promise.all([...sends, first.ack()]);
        const second = (await messages.next()).value;
        await second.ack();
        await messages.return();
        for await (const part of parts) file.push(part);
        return [first.text(), second.text(), await window.sha256(new Blob(file))];
      });
      assert.deepEqual(seen, ["first", "prefetched", digest]);
      await exchange(tab, daemon);
    },
  },
  {
    name: "pages: a cached node is closed, taken over or deleted",
    async run(world) {
      const tab = await cacheableTab(world);
      await tab.run((node) => void (window.kept = node.receive().catch(({ code }) => code)));
      await fire(tab, "pagehide");
      assert.deepEqual(await tab.run(async (node) => [await node.close(), await node.closed, await window.kept]), [null, null, "node/closed"]);

      await tab.open("tab");
      await fire(tab, "pagehide");
      const other = await world.tab("tab", { wait: true });
      await fire(tab, "pageshow");
      await assert.rejects(tab.run((node) => node.usage()), { name: "OverlaneError", code: "store/locked" });
      await other.close();

      await tab.open("tab", { wait: true });
      await fire(tab, "pagehide");
      await tab.run(() => window.overlane.deleteNode("tab"));
      await fire(tab, "pageshow");
      assert.deepEqual(await tab.run(async (node) => [(await node.closed)?.code, node.status().error?.code]), ["store/poisoned", "store/poisoned"]);
      assert.equal(await tab.open("tab"), true);
    },
  },
  {
    name: "pages: joining again while the daemon behind a proxy is down",
    async run(world) {
      const [daemon, tab] = await Promise.all([world.daemon(), world.tab()]);
      let status = 0;
      const proxy = createServer((incoming, outgoing) => {
        const { method, headers, url: path } = incoming;
        // Without these headers, the page would see a network error instead of the status.
        const cors = { "access-control-allow-origin": "*", "access-control-allow-headers": "*" };
        if (status) return void outgoing.writeHead(method === "OPTIONS" ? 204 : status, cors).end();
        const forwarded = request({ host: "10.0.0.2", port: daemon.port, method, headers, path }, (response) =>
          response.pipe(outgoing.writeHead(response.statusCode ?? 502, response.headers)));
        incoming.pipe(forwarded.on("error", () => outgoing.destroy()));
      });
      await once(proxy.listen(0, "127.0.0.1"), "listening");
      world.defer(() => proxy.close().closeAllConnections());
      const url = `http://localhost:${/** @type {import("node:net").AddressInfo} */ (proxy.address()).port}`;
      const ticket = await daemon.text(["invite", "--url", url]);
      await tab.join(ticket);
      await tab.run((node) => node.close());

      status = 502;
      await tab.open("tab");
      const stranger = await world.tab("stranger");
      for (status of [502, 503, 504]) {
        assert.deepEqual([await tab.join(ticket), await tab.join(url)], [daemon.did, daemon.did]);
        await assert.rejects(stranger.join(ticket), { code: "link/unreachable", message: new RegExp(`${status}`) });
      }
      for (status of [404, 429]) {
        assert.equal(await tab.join(ticket), daemon.did);
        await assert.rejects(stranger.join(ticket), { code: "link/not_a_node" });
      }
      status = 0;
      await tab.join(ticket);
      await exchange(tab, daemon);
    },
  },
  {
    name: "pages: a visitor beyond the limit keeps retrying",
    async run(world) {
      const [daemon, first, second] = await Promise.all([world.daemon(), world.tab("first"), world.tab("second")]);
      await daemon.kill("SIGTERM");
      await daemon.start("--set", "leaves.max=1");
      await first.join(daemon.url);
      await assert.rejects(second.join(daemon.url), { code: "leaf/full" });
      await until("the status names the limit", () => second.run((node) => node.status().peers[0].error?.code === "leaf/full"));
      assert.equal(await second.join(daemon.url), daemon.did);
      await first.run((node) => node.close());
      await exchange(second, daemon);
    },
  },
  {
    name: "pages: two tabs share a node in a SharedWorker",
    async run(world) {
      const [daemon, first, second] = await Promise.all([world.daemon(), world.page(), world.page()]);
      const ticket = await daemon.invite();
      for (const tab of [first, second]) await tab.run(() => void (window.kept = new SharedWorker("worker.js", { type: "module" }).port));
      let did = "";
      for (const tab of [first, second]) {
        const answer = tab.run((_, ticket) => new Promise((resolve) => {
          window.kept.onmessage = (/** @type {MessageEvent} */ { data }) => resolve(data);
          window.kept.postMessage({ ticket, text: "hello" });
        }), ticket);
        const [{ from }] = await daemon.receive(1);
        await daemon.json("send", from, "welcome");
        assert.deepEqual(await answer, { did: (did ||= from), transport: "websocket", reply: "welcome" });
        await tab.close();
      }
    },
  },
  {
    name: "pages: the example's link on another network",
    async run(world) {
      const [daemon, server] = await Promise.all([
        world.daemon("--network", "7"),
        serve({ ...MOUNTS, "/": join(import.meta.dirname, "../example/page") }),
      ]);
      world.defer(server.close);
      let link = `${server.url}#join=${await daemon.invite()}`;
      for (let visitors = 0; visitors < 2; visitors++) {
        const { page } = await world.page(link);
        await page.waitForFunction(() => document.getElementById("status")?.textContent === "Online", { polling: 50 });
        link = await page.$eval("a#second", ({ href }) => href);
      }
    },
  },
];
