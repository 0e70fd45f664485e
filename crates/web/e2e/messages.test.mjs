// Links, sending and receiving.
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { numbered, scratch, until } from "./support.mjs";
import { randomFile, sha256 } from "./world.mjs";

/** @import { Tab } from "./browser.mjs" */
/** @import { Daemon } from "./daemon.mjs" */

/**
 * Delivers one message in each direction.
 * @param {Tab} tab
 * @param {Daemon} daemon
 */
export async function exchange(tab, daemon) {
  assert.equal(await tab.deliver(daemon.did, "grüße from a tab"), "delivered");
  const [up] = await daemon.receive(1);
  assert.deepEqual([up.from, up.text, up.sealed], [tab.did, "grüße from a tab", true]);
  await daemon.json("send", tab.did, "from a daemon");
  const [down] = await tab.receive(1);
  assert.deepEqual([down.from, down.text, down.sealed], [daemon.did, "from a daemon", true]);
}

/** @type {import("./world.mjs").Test[]} */
export default [
  {
    name: "tab to daemon",
    core: true,
    async run(world) {
      const { daemon, tab } = await world.pair();
      assert.deepEqual(await tab.links(), [{ peer: daemon.did, transport: "webrtc" }]);
      await exchange(tab, daemon);
    },
  },
  {
    name: "tab to tab, linked directly",
    core: true,
    async run(world) {
      const { daemon, tab: ann } = await world.pair();
      const ben = await world.tab("ben");
      assert.equal(await ben.join(daemon.url), daemon.did);
      assert.equal(await ann.deliver(ben.did, "through the daemon"), "delivered");
      await ann.run((node, peer) => node.connect(peer), ben.did);
      await until("both have the link", async () => (await ben.links()).some(({ peer }) => peer === ann.did));

      await daemon.kill();
      assert.equal(await ann.deliver(ben.did, "without the daemon"), "delivered");
      assert.equal(await ben.deliver(ann.did, "and back"), "delivered");
      assert.deepEqual((await ben.receive(2)).map(({ from, text }) => [from, text]), [
        [ann.did, "through the daemon"],
        [ann.did, "without the daemon"],
      ]);
      assert.equal((await ann.receive(1))[0].text, "and back");
    },
  },
  {
    name: "tab to tab, when both connect repeatedly",
    async run(world) {
      const { daemon, tab: ann } = await world.pair();
      const ben = await world.tab("ben");
      await ben.join(daemon.url);
      // Later offers replace links that are just opening, and which may carry the answers to other offers.
      await Promise.all([[ann, ben], [ben, ann]].map(([tab, other]) => tab.run(async (node, peer) => {
        await Promise.all([0, 40, 80, 120, 160].map(async (delay) => {
          await new Promise((resolve) => setTimeout(resolve, delay));
          await node.connect(peer);
        }));
      }, other.did)));

      await daemon.kill();
      assert.equal(await ann.deliver(ben.did, "without the daemon"), "delivered");
    },
  },
  {
    name: "WebSocket fallback",
    core: true,
    async run(world) {
      const [daemon, tab] = await Promise.all([world.daemon(), world.page()]);
      // With only relayed candidates allowed and no relay, WebRTC finds no path, as behind a firewall that drops UDP.
      await tab.run(() => {
        window.RTCPeerConnection = class extends RTCPeerConnection {
          constructor() {
            super({ iceTransportPolicy: "relay" });
          }
        };
      });
      await tab.open("tab");
      await tab.join(await daemon.invite());
      assert.deepEqual(await tab.links(), [{ peer: daemon.did, transport: "websocket" }]);
      await exchange(tab, daemon);
    },
  },
  {
    name: "a daemon on loopback",
    core: true,
    async run(world) {
      const [daemon, tab] = await Promise.all([world.daemon(), world.tab()]);
      await daemon.kill("SIGTERM");
      await daemon.start("--set", `listen=127.0.0.1:${daemon.port}`);
      await tab.join(await daemon.text(["invite"]));
      await exchange(tab, daemon);
    },
  },
  {
    name: "private overlay",
    core: true,
    async run(world) {
      const [owner, member, stranger] = await Promise.all([world.daemon("--private"), world.tab("member"), world.tab("stranger")]);
      const invitation = await owner.invite();
      await assert.rejects(stranger.join(owner.url), { name: "OverlaneError", code: "overlay/not_member" });
      await member.join(invitation);
      await assert.rejects(stranger.join(invitation), { code: "overlay/invitation_used" });

      await member.page.reload();
      await member.open("member");
      await exchange(member, owner);
      assert.deepEqual(await member.run((node) => node.status().overlay), { owner: owner.did, admitted: true });

      await owner.json("member", "remove", member.did);
      await until("the tab reports its removal", () =>
        member.run((node) => node.status().peers.some(({ error }) => error?.code === "overlay/removed")));
      await assert.rejects(member.run((node, to) => node.request(to, "hello"), owner.did), { code: "overlay/removed" });
    },
  },
  {
    name: "private overlay: a tab saves a name that it is given on its open link",
    async run(world) {
      const [owner, tab] = await Promise.all([world.daemon("--private"), world.tab()]);
      await tab.join(await owner.invite("--uses", "2", "--shared", "--tag", "staff"));
      await owner.json("member", "rename", tab.did, "front-desk");
      const stored = () => tab.page.evaluate('import("./databases.js").then((databases) => databases.exportAll())');
      const name = Buffer.from("front-desk").toString("hex");
      await until("the tab has saved its new name", async () => JSON.stringify(await stored()).includes(name));
    },
  },
  {
    name: "idempotent sends and receipts",
    core: true,
    async run(world) {
      const { daemon, tab } = await world.pair();
      /** @param {string} text */
      const pay = (text) => tab.run((node, to, text) => node.send(to, text, { key: "order-7" }), daemon.did, text);
      const first = await pay("pay 100");
      await tab.page.reload();
      await tab.open("tab");
      const again = await pay("pay 100");
      assert.deepEqual([first.duplicate, again.duplicate, again.id], [false, true, first.id]);
      await assert.rejects(pay("pay 200"), { code: "delivery/key_reused" });

      const receipt = await tab.run(async (node, to) => {
        const { id } = await node.send(to, "contract", { receipt: true });
        return [...(await node.receipt(id))];
      }, daemon.did);
      const file = join(scratch(), "receipt");
      writeFileSync(file, Buffer.from(receipt));
      const verified = await daemon.text(["--json", "receipt", "verify", file]);
      assert.ok(verified.includes(tab.did) && verified.includes(daemon.did), verified);
      assert.deepEqual((await daemon.receive(2)).map(({ text }) => text), ["pay 100", "contract"]);

      const signedByTab = join(scratch(), "receipt");
      await daemon.json("send", tab.did, "countersign", "--receipt-file", signedByTab);
      assert.ok((await daemon.text(["--json", "receipt", "verify", signedByTab])).includes(tab.did));
    },
  },
  {
    name: "files keep their names and their order among messages",
    core: true,
    async run(world) {
      const { daemon, tab } = await world.pair();
      const { path, digest } = randomFile("photo 1.jpg", 1_000_000);
      await daemon.json("send", tab.did, "--file", path);
      const received = await tab.run(async (node) => {
        const message = await node.receive();
        await Promise.all([
          node.send(message.from, new File([message.body], `copy of ${message.fileName}`)),
          node.send(message.from, new DataView(new TextEncoder().encode("..after..").buffer, 2, 5)),
          message.ack(),
        ]);
        return window.sha256(message.body);
      });
      assert.equal(received, digest);
      const folder = scratch();
      await daemon.text(["recv", "--count", "1", "--save", folder]);
      assert.equal(sha256(readFileSync(join(folder, "copy of photo 1.jpg"))), digest);
      assert.equal((await daemon.receive(1))[0].text, "after");
    },
  },
  {
    name: "retries, leases and parked messages",
    async run(world) {
      const { daemon, tab } = await world.pair();
      await daemon.sendLines(tab.did, numbered("m", 3));
      await until("all three are queued", () => tab.run(async (node) => (await node.usage()).queue.messages === 3));
      const order = await tab.run(async (node) => {
        const seen = [];
        for await (const message of node.messages()) {
          seen.push([message.text(), message.reason ?? ""]);
          if (seen.length === 1) await message.nack({ reason: "down" });
          else await message.ack();
          if (seen.length === 4) break;
        }
        return seen;
      });
      assert.deepEqual(order, [["m0", ""], ["m0", "down"], ["m1", ""], ["m2", ""]]);

      await daemon.sendLines(tab.did, ["poison", "later"]);
      const leases = await tab.run(async (node) => {
        const late = await node.receive({ leaseMs: 1 });
        await new Promise((resolve) => void setTimeout(resolve, 50));
        const current = await node.receive({ leaseMs: 60_000 });
        await late.nack();
        const extended = [await late.extend(60_000), await current.extend(60_000)];
        await current.nack({ delayMs: 3_600_000 });
        const passing = await node.receive({ unordered: true });
        await passing.ack();
        await node.retry([current.lease]);
        return [current.text(), extended, passing.text()];
      });
      assert.deepEqual(leases, ["poison", [false, true], "later"]);

      const parked = await tab.run(async (node) => {
        for (let failures = 2; failures < 8; failures++) await (await node.receive()).nack({ delayMs: 0 });
        await (await node.receive()).nack({ park: true, reason: "bad" });
        const listed = await node.queue({ parked: true, bodies: true });
        const read = await Promise.all(listed.map(({ id }) => node.inspect(id)));
        return [...listed, ...read].map((it) => [new TextDecoder().decode(it?.body), it?.reason, it?.failures]);
      });
      assert.deepEqual(parked, [["poison", "bad", 9], ["poison", "bad", 9]]);
    },
  },
  {
    name: "iterators, acks and AbortSignal",
    core: true,
    async run(world) {
      const { daemon, tab } = await world.pair();
      const aborted = await tab.run((node) => {
        const signal = AbortSignal.timeout(20);
        const waits = [node.receive({ signal }), node.messages({ signal }).next(), node.events({ signal }).next()];
        return Promise.all(waits.map((wait) => wait.catch((error) => error === signal.reason)));
      });
      assert.deepEqual(aborted, [true, true, true]);

      await daemon.sendLines(tab.did, numbered("m", 4));
      await until("all four are queued", () => tab.run(async (node) => (await node.usage()).queue.messages === 4));
      await tab.run(async (node) => {
        for await (const message of node.messages()) {
          if (message.text() === "m1") break;
          await message.ack();
        }
      });
      const rest = (await tab.receive(3)).map(({ text, attempt }) => [text, attempt]);
      assert.deepEqual(rest, [["m1", 2], ["m2", 1], ["m3", 1]]);

      await daemon.json("send", tab.did, "other");
      await daemon.json("send", tab.did, "selected", "--namespace", "jobs");
      const attempts = await tab.run(async (node) => {
        await (await node.receive({ namespace: "jobs" })).nack();
        const again = await node.receive({ namespace: "jobs" });
        await again.ack();
        return [again.text(), again.attempt, (await node.queue()).length];
      });
      assert.deepEqual(attempts, ["selected", 2, 1]);

      const ends = await tab.run(async (node) => {
        const events = node.events();
        const waiting = node.messages({ namespace: "none" }).next();
        await node.close();
        let last;
        for await (const event of events) last = event.type;
        return [(await waiting).done, last, (await node.closed) === undefined];
      });
      assert.deepEqual(ends, [true, "closed", true]);
      await assert.rejects(tab.deliver(daemon.did, "late"), { code: "node/closed" });
    },
  },
  {
    name: "headers, requests and self",
    async run(world) {
      const tab = await world.tab();
      const seen = await tab.run(async (node) => {
        await node.send("self", "job", { headers: Object.fromEntries([["__proto__", "é"]]) });
        const job = await node.receive();
        await job.ack();
        const asked = node.request("self", "ping", { headers: { a: "1" }, timeoutMs: 60_000 });
        const request = await node.receive();
        await request.reply(new Blob(["pong"]), { headers: { b: "2" } });
        const reply = await asked;
        return [Object.entries(job.headers ?? {}), request.request, request.headers, reply.text(), reply.headers];
      });
      assert.deepEqual(seen, [[["__proto__", "é"]], true, { a: "1" }, "pong", { b: "2" }]);
      const unanswered = tab.run((node) => node.request("self", "x", { namespace: "none", timeoutMs: 60_000 }));
      await assert.rejects(unanswered, { code: "request/no_consumer" });
      const unsent = tab.run((node) => node.request("ab".repeat(20), "x", { timeoutMs: 60_000 }));
      await assert.rejects(unsent, { code: "request/offline", message: /the handler has not run/ });
      await assert.rejects(tab.run((node) => node.send("self", "x", { headers: { "a b": "" } })), { code: "delivery/bad_header" });
    },
  },
  {
    name: "bad input has the node's error codes",
    async run(world) {
      const tab = await world.tab();
      const nobody = "0f1e2d3c4b5a69788796a5b4c3d2e1f00f1e2d3c";
      await assert.rejects(tab.join("nonsense"), { name: "OverlaneError", code: "ticket/malformed", fault: "usage" });
      await assert.rejects(tab.join("http://10.0.0.2:7499"), { name: "OverlaneError", fault: "unreachable" });
      assert.deepEqual(await tab.run((node) => node.status().peers), []);
      await assert.rejects(tab.deliver("bob", "hello"), { code: "api/bad_destination" });
      await assert.rejects(tab.run((node, to) => node.send(to, /** @type {any} */ ({})), nobody), { code: "api/bad_request" });
      await assert.rejects(tab.run((node, to) => node.send(to, new Uint8Array(60_000_001)), nobody), { code: "delivery/too_large" });
      await assert.rejects(tab.run((node, to) => node.send(to, "x", { fileName: "../x" }), nobody), { code: "delivery/bad_file_name" });
      await assert.rejects(tab.run((node) => node.fetch("ref:nonsense")), { code: "refs/bad_ticket" });

      const states = await tab.run(async (node, to) => {
        const { id, state } = await node.send(to, "offline");
        const listed = (await node.outbox()).map((status) => status.id === id);
        await node.cancel(id);
        return [state, listed, (await node.outcome(id)).state];
      }, nobody);
      assert.deepEqual(states, ["queued", [true], "cancelled"]);
    },
  },
];
