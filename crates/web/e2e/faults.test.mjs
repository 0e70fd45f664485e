// After each fault the node recovers or gives a clear error, and loses nothing that it acknowledged.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import { serve } from "../example/server.mjs";
import { killTabs } from "./browser.mjs";
import { exchange } from "./messages.test.mjs";
import { numbered, scratch, until } from "./support.mjs";
import { MOUNTS, randomFile, sha256 } from "./world.mjs";

/** @import { Tab } from "./browser.mjs" */
/** @import { Daemon } from "./daemon.mjs" */
/** @import { World } from "./world.mjs" */

const TRANSFER_BYTES = 4_000_000;

/**
 * A fork is one sequence number signed for two transactions. Also checks that neither queue holds an extra message.
 * @param {Tab} tab
 * @param {Daemon} daemon
 */
export async function assertNoForkOrDuplicate(tab, daemon) {
  await until("the tab's outbox is empty", () => tab.run(async (node) => (await node.usage()).outbox.messages === 0));
  await until("the daemon's outbox is empty", async () => (await daemon.json("outbox", "list")).messages.length === 0);
  assert.deepEqual((await daemon.json("queue", "list")).messages, []);
  assert.deepEqual(await tab.run((node) => node.queue()), []);
  const verdicts = (await daemon.text(["metrics"])).split("\n").filter((line) => /^overlane_not_admitted_total.*"fork"/.test(line));
  assert.notDeepEqual(verdicts, [], "the daemon has no metric for forks");
  assert.deepEqual(verdicts.filter((line) => Number(line.split(" ").at(-1)) !== 0), []);
}

/** @type {import("./world.mjs").Test[]} */
export default [
  {
    name: "1,000 messages each way across five tab kills",
    core: true,
    async run(world) {
      const TOTAL = 1000;
      const KILLS = 5;
      const pair = await world.pair();
      const { daemon } = pair;
      const { did } = pair.tab;
      let { tab } = pair;
      const [up, down] = [numbered("up ", TOTAL), numbered("down ", TOTAL)];

      // The page reports each step to this process. A report that the kill cuts off only causes a repeat.
      /** @type {Map<string, string>} */
      const idsByText = new Map();
      const acked = new Set();
      /** @type {string[]} */
      const problems = [];
      let accepted = 0;
      let queued = 0;
      let onProgress = () => {};
      /** @param {string} report */
      const record = (report) => {
        const [kind, id, text] = report.split("|");
        if (kind === "accepted") accepted = Math.max(accepted, Number(id) + 1);
        if (kind === "acked") acked.add(id);
        if (kind === "received" && acked.has(id)) problems.push(`${text} came again after its ack`);
        if (kind === "received" && (idsByText.get(text) ?? id) !== id) problems.push(`${text} was queued twice`);
        if (kind === "received") idsByText.set(text, id);
        onProgress();
      };

      for (let life = 1; life <= KILLS + 1; life++) {
        const last = life > KILLS;
        const goal = Math.floor((TOTAL * life) / (KILLS + 1));
        // More is offered than the goal, so that the kill interrupts both directions.
        const offered = Math.min(TOTAL, goal + 100);
        await tab.onReport(record);
        const reached = new Promise((resolve) => {
          onProgress = () => {
            if (accepted < goal || idsByText.size < goal) return;
            onProgress = () => {};
            if (!last) killTabs(world.browser);
            resolve(undefined);
          };
        });
        await tab.run((node, to, texts, first) => {
          const { report } = /** @type {{ report(text: string): Promise<void> }} */ (/** @type {unknown} */ (window));
          window.kept = new Set();
          (async () => {
            for await (const message of node.messages()) {
              // The ack waits until the test has the message, as an application would store it first.
              const done = report(`received|${message.id}|${message.text()}`)
                .then(message.ack)
                .then(() => report(`acked|${message.id}`));
              window.kept.add(done);
            }
          })();
          (async () => {
            // Sending starts once the link works, and keeps pace with receiving.
            for (let n = first; n < texts.length; n += 10) {
              while (window.kept.size === 0) await new Promise((resolve) => setTimeout(resolve, 5));
              const sends = texts.slice(n, n + 10).map((text) => node.send(to, text, { key: text }));
              await Promise.all(sends);
              void report(`accepted|${n + sends.length - 1}`);
            }
          })();
        }, daemon.did, up.slice(0, offered), accepted);
        for (; queued < offered; queued += 50) await daemon.sendLines(did, down.slice(queued, queued + 50));
        await reached;
        if (last) break;
        await tab.close();
        tab = await world.tab("tab", { wait: true });
        assert.equal(tab.did, did);
      }

      await tab.run(() => Promise.all(window.kept));
      assert.deepEqual((await daemon.receive(TOTAL)).map(({ text }) => text), up);
      assert.deepEqual([...idsByText.keys()], down);
      assert.deepEqual(problems, []);
      await assertNoForkOrDuplicate(tab, daemon);
    },
  },
  ...["reload", "kill"].map((fault) => ({
    name: `a ${fault} in mid-transfer`,
    core: true,
    /** @param {World} world */
    async run(world) {
      const { daemon, tab } = await world.pair();
      const download = randomFile("download", TRANSFER_BYTES);
      const upload = Uint8Array.from({ length: TRANSFER_BYTES }, (_, n) => n % 251);
      // Halfway through its upload the page makes a synchronous request, and it transmits nothing more until the fault.
      const trigger = createServer().listen(0, "127.0.0.1");
      world.defer(() => trigger.close().closeAllConnections());
      await once(trigger, "listening");
      const sending = daemon.json("send", tab.did, "--file", download.path, "--wait", "0");
      const reported = once(trigger, "request");
      await tab.run(async (node, to, length, port) => {
        const { send } = RTCDataChannel.prototype;
        let remaining = length / 2;
        RTCDataChannel.prototype.send = function (/** @type {any} */ frame) {
          if (remaining <= 0) return;
          send.call(this, frame);
          if ((remaining -= frame.byteLength) > 0) return;
          const request = new XMLHttpRequest();
          request.open("GET", `http://127.0.0.1:${port}/`, false);
          request.send();
          location.reload();
        };
        void node.send(to, Uint8Array.from({ length }, (_, n) => n % 251), { fileName: "upload" });
      }, daemon.did, TRANSFER_BYTES, /** @type {import("node:net").AddressInfo} */ (trigger.address()).port);
      const [, response] = await reported;

      let reopened = tab;
      if (fault === "kill") {
        killTabs(world.browser);
        await tab.close();
        reopened = await world.page();
      } else {
        await Promise.all([tab.page.waitForNavigation(), response.setHeader("access-control-allow-origin", "*").end()]);
      }
      await reopened.open("tab", { wait: true });
      const received = await reopened.run(async (node) => {
        const message = await node.receive();
        await message.ack();
        return window.sha256(message.body);
      });
      assert.equal(received, download.digest);
      const folder = scratch();
      await daemon.text(["recv", "--count", "1", "--save", folder]);
      assert.equal(sha256(readFileSync(join(folder, "upload"))), sha256(upload));
      await sending;
      await assertNoForkOrDuplicate(reopened, daemon);
    },
  })),
  {
    name: "a frozen tab wakes",
    async run(world) {
      const { daemon, tab } = await world.pair();
      await exchange(tab, daemon);
      const session = await tab.page.createCDPSession();
      await tab.run(() => document.addEventListener("resume", () => (window.kept = "resumed")));
      await session.send("Page.setWebLifecycleState", { state: "frozen" });
      await daemon.json("send", tab.did, "while frozen", "--wait", "0");
      await until("the daemon has dropped the link", async () => (await daemon.json("status")).links.length === 0);
      await session.send("Page.setWebLifecycleState", { state: "active" });

      assert.equal(await tab.run(() => window.kept), "resumed");
      assert.equal((await tab.receive(1))[0].text, "while frozen");
      await exchange(tab, daemon);
      await assertNoForkOrDuplicate(tab, daemon);
    },
  },
  {
    name: "a second tab of one identity",
    core: true,
    async run(world) {
      const { daemon, tab: first } = await world.pair();
      const second = await world.page();
      await assert.rejects(second.open("tab"), { code: "store/locked" });
      await assert.rejects(second.run(() => window.overlane.open("tab", { wait: true, signal: AbortSignal.timeout(20) })), { name: "TimeoutError" });
      const takeover = second.open("tab", { wait: true });
      await exchange(first, daemon);
      await first.close();
      await takeover;
      assert.equal(second.did, first.did);
      await exchange(second, daemon);
      await assertNoForkOrDuplicate(second, daemon);
    },
  },
  {
    name: "storage quota exceeded",
    async run(world) {
      const [daemon, tab] = await Promise.all([world.daemon(), world.page()]);
      const session = await tab.page.createCDPSession();
      const { origin } = new URL(world.url);
      // Chromium caches the free space, so the quota is set before the first write.
      await session.send("Storage.overrideQuotaForOrigin", { origin, quotaSize: 2_000_000 });
      await tab.open("tab");
      const { accepted, code, stoppedBy } = await tab.run(async (node, to) => {
        for (let accepted = 0; accepted < 200; accepted++) {
          try {
            await node.send(to, crypto.getRandomValues(new Uint8Array(60_000)), { key: `k${accepted}` });
          } catch (error) {
            return { accepted, code: /** @type {{ code: string }} */ (error).code, stoppedBy: (await node.closed)?.code };
          }
        }
        throw new Error("the quota was never reached");
      }, daemon.did);
      assert.deepEqual([code, stoppedBy], ["store/full", "store/full"]);
      assert.ok(accepted > 0);

      await session.send("Storage.overrideQuotaForOrigin", { origin });
      assert.equal(await tab.open("tab"), false);
      await tab.join(daemon.url);
      assert.equal(new Set((await daemon.receive(accepted)).map(({ id }) => id)).size, accepted);
      await assertNoForkOrDuplicate(tab, daemon);
    },
  },
  {
    name: "site data cleared",
    async run(world) {
      const { daemon, tab } = await world.pair();
      await exchange(tab, daemon);
      const before = tab.did;
      const session = await tab.page.createCDPSession();
      await session.send("Storage.clearDataForOrigin", { origin: new URL(world.url).origin, storageTypes: "all" });
      await assert.rejects(tab.deliver(daemon.did, "lost storage"), { code: "store/poisoned" });
      assert.equal(await tab.run(async (node) => (await node.closed)?.code), "store/poisoned");

      assert.equal(await tab.open("tab"), true);
      assert.notEqual(tab.did, before);
      await tab.join(daemon.url);
      await exchange(tab, daemon);
      await assertNoForkOrDuplicate(tab, daemon);
    },
  },
  {
    name: "an identity without its replay records does not sign again",
    core: true,
    async run(world) {
      const { daemon, tab } = await world.pair();
      await exchange(tab, daemon);
      await tab.run(async (node) => {
        await node.close();
        await new Promise((resolve) => (indexedDB.deleteDatabase("overlane-replay/tab").onsuccess = resolve));
      });
      await assert.rejects(tab.open("tab"), { code: "store/rolled_back" });
      await tab.run(() => window.overlane.deleteNode("tab"));
      assert.equal(await tab.open("tab"), true);
    },
  },
  {
    name: "a daemon restart",
    core: true,
    async run(world) {
      const { daemon, tab } = await world.pair();
      assert.equal(await tab.deliver(daemon.did, "before"), "delivered");
      await daemon.kill();
      await tab.run((node, to) => node.send(to, "while down"), daemon.did);
      await daemon.start();
      assert.deepEqual((await daemon.receive(2)).map(({ text }) => text), ["before", "while down"]);
      await exchange(tab, daemon);
      await assertNoForkOrDuplicate(tab, daemon);
    },
  },
  {
    name: "a reload while the daemon is offline",
    async run(world) {
      const [daemon, tab] = await Promise.all([world.daemon(), world.tab()]);
      const ticket = await daemon.invite();
      await tab.join(ticket);
      await daemon.kill();
      await tab.page.reload();
      await tab.open("tab", { wait: true });
      assert.equal(await tab.join(ticket), daemon.did);
      await tab.run((node, to) => node.send(to, "while down"), daemon.did);
      await assert.rejects((await world.tab("stranger")).join(ticket), { code: "link/unreachable" });
      await daemon.start();
      assert.deepEqual((await daemon.receive(1)).map(({ text }) => text), ["while down"]);
    },
  },
  {
    name: "an http URL from an https page",
    core: true,
    async run(world) {
      const [key, cert] = ["key.pem", "cert.pem"].map((name) => join(scratch(), name));
      execFileSync("openssl", ["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
        "-subj", "/CN=localhost", "-keyout", key, "-out", cert], { stdio: "ignore" });
      const server = await serve(MOUNTS, { tls: { key: readFileSync(key), cert: readFileSync(cert) } });
      world.defer(server.close);
      const [daemon, tab] = await Promise.all([world.daemon(), world.page(server.url)]);
      await tab.open("tab");
      await assert.rejects(tab.join(await daemon.invite()), { code: "link/mixed_content", message: /https/i });
    },
  },
];
