// Live messages in the packed entry `overlane/node`. daemon-client.mjs runs this.
import assert from "node:assert/strict";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { LISTENER_MAX_BYTES, LISTENER_MESSAGES_MAX, LIVE_BODY_MAX_BYTES, LiveBuffer } from "../../../clients/javascript/live.js";

/** @import { LiveListener, LiveMessage } from "../../../clients/javascript/daemon/index.js" */

/** @param {LiveListener} listener */
const next = async (listener) => (await listener.next()).value ?? assert.fail("the listener has ended");

/**
 * Reads numbered messages up to `last`, and checks that each gap is counted.
 * @param {LiveListener} listener
 * @param {number} last
 */
async function readUpTo(listener, last) {
  /** @type {LiveMessage[]} */
  const messages = [];
  for (let expected = 0; expected <= last; expected += 1) {
    const message = await next(listener);
    assert.equal(Number(message.text()), (expected += message.missed ?? NaN));
    messages.push(message);
  }
  return messages;
}

/**
 * @param {import("node:test").TestContext} context
 * @param {string} root The directory in which the package is installed.
 * @param {(home: string) => Promise<(signal: NodeJS.Signals) => Promise<unknown>>} daemon
 */
export async function testLive(context, root, daemon) {
  /** @type {typeof import("../../../clients/javascript/daemon/index.js")} */
  const { open } = await import(join(root, "entry.mjs"));
  const home = join(root, "live/ben");
  let signalDaemon = await daemon(home);
  const ben = await open(home, { start: false });
  const ann = await open(join(root, "live/ann"));
  context.after(() => Promise.all([ann.close(), ben.close(), signalDaemon("SIGKILL")]));
  await ann.join(await ben.invite());
  await ben.addContact("ann", ann.did);

  await context.test("every listener gets the body and its sender", async () => {
    const listeners = [ben.live("pose").listen(), ben.live("pose").listen()];
    await Promise.all(listeners.map((listener) => listener.ready));
    assert.equal(await ann.live("pose").reach(ben.did), ben.did);
    for (const body of [Uint8Array.of(0, 255, 10), new Uint8Array(LIVE_BODY_MAX_BYTES), new Uint8Array()]) {
      await ann.live("pose").send(ben.did, body);
      for (const listener of listeners) {
        const message = await next(listener);
        assert.deepEqual([message.from, message.fromName, message.body, message.missed], [ann.did, "ann", body, 0]);
      }
    }
    for (const listener of listeners) listener.close();
    assert.equal((await listeners[0].next()).done, true);
  });

  await context.test("bad input is refused", async () => {
    await assert.rejects(ann.live("pose").send(ben.did, "x".repeat(LIVE_BODY_MAX_BYTES + 1)), { code: "live/too_large" });
    await assert.rejects(ann.live("pose").send(ben.did, /** @type {any} */ ({ x: 1 })), /JSON.stringify/);
    // So soon after a join, a member drops a send to an unknown name, because that name may yet be published.
    await assert.rejects(ann.live("pose").reach("nobody"), { fault: "usage" });
    await assert.rejects(ben.live("pose").send("nobody", "x"), { fault: "usage" });
    const listener = ann.live("x".repeat(65)).listen();
    await assert.rejects(listener.ready, { name: "OverlaneError" });
    await assert.rejects(listener.next(), { name: "OverlaneError" });
    const stopping = new AbortController();
    const waiting = ann.live("pose").listen({ signal: stopping.signal }).next();
    stopping.abort();
    await assert.rejects(waiting, { name: "AbortError" });
  });

  await context.test("sends that are not awaited keep their order and build no backlog", async () => {
    const listener = ben.live("burst").listen();
    await listener.ready;
    const sends = Array.from({ length: 1000 }, (_, number) => ben.live("burst").send("self", String(number)));
    assert.ok((await readUpTo(listener, 999)).length <= LISTENER_MESSAGES_MAX + 1);
    await Promise.all(sends);
    listener.close();
  });

  await context.test("a slow reader gets the newest", async () => {
    const slow = ben.live("slow").listen();
    const fast = ben.live("slow").listen();
    await Promise.all([slow.ready, fast.ready]);
    for (let number = 0; number < 300; number += 1) {
      await ben.live("slow").send("self", String(number));
      await next(fast);
    }
    assert.ok((await readUpTo(slow, 299)).length < 2 * LISTENER_MESSAGES_MAX);
    for (const listener of [slow, fast]) listener.close();
  });

  await context.test("a reader that does synchronous work lets newer messages in", async () => {
    const latest = ben.live("busy").listen({ latest: true });
    const all = ben.live("busy").listen();
    await Promise.all([latest.ready, all.ready]);
    for (let number = 0; number < 10; number += 1) await ben.live("busy").send("self", String(number));
    while ((await next(all)).text() !== "0");
    let hasTimerRun = false;
    setTimeout(() => (hasTimerRun = true));
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 300);
    await next(all);
    assert.ok(hasTimerRun);
    const newest = await next(latest);
    assert.deepEqual([newest.text(), newest.missed], ["9", 9]);
    for (const listener of [latest, all]) listener.close();
  });

  await context.test("missed is exact or unknown across connections", () => {
    const buffer = new LiveBuffer(true);
    /** @param {[string, number, number, number | null][]} reports */
    const missedAfter = (...reports) => {
      for (const [from, stream, index, missed] of reports) buffer.push({ from, stream, index, missed, body: new Uint8Array() });
      const counts = [];
      for (let message; (message = buffer.shift());) counts.push(message.missed);
      return counts;
    };
    assert.deepEqual(missedAfter(["ann", 1, 4, 0], ["cem", 7, 0, 0]), [0, 0]);
    buffer.interrupt();
    assert.deepEqual(missedAfter(["ann", 1, 9, null], ["ann", 1, 10, 0], ["cem", 8, 0, 0], ["dan", 3, 5, 0]), [5, null, null]);
  });

  await context.test("a listener's memory is bounded", () => {
    const buffer = new LiveBuffer();
    const body = new Uint8Array(LIVE_BODY_MAX_BYTES);
    for (let sender = 0; sender < 10_000; sender += 1) buffer.push({ from: String(sender), body, missed: 0, stream: 1, index: 0 });
    let bytes = 0;
    while (buffer.shift()) bytes += body.length;
    assert.ok(bytes > LISTENER_MAX_BYTES / 2 && bytes <= LISTENER_MAX_BYTES);
  });

  await context.test("a group's members see and hear each other", async () => {
    const group = await ben.createGroup("room");
    const atAnn = await ann.joinGroup(await group.invite(ann.didKey));
    assert.deepEqual(await group.who(), []);
    const presence = group.presence();
    const change = async () => (await presence.next()).value;
    assert.deepEqual([(await change())?.member, await change()], [ben.did, { change: "current" }]);
    const listener = atAnn.live("pose").listen();
    assert.deepEqual(await change(), { change: "joined", member: ann.did, name: "ann" });
    assert.deepEqual(await group.live("pose").reach(), [ann.did]);
    await group.live("pose").send("up");
    assert.equal((await next(listener)).text(), "up");
    listener.close();
    assert.deepEqual(await change(), { change: "left", member: ann.did, name: "ann" });
    presence.close();
  });

  await context.test("a listener outlasts the daemon, and ends with its client", async () => {
    const presence = (await ben.group("room")).presence();
    const change = async () => (await presence.next()).value?.change;
    assert.deepEqual([await change(), await change()], ["here", "current"]);
    const listener = ben.live("restart").listen();
    await listener.ready;
    await signalDaemon("SIGKILL");
    await assert.rejects(ben.live("restart").send("self", "lost"), { fault: "unreachable" });
    assert.equal(await change(), "unknown");
    signalDaemon = await daemon(home);
    assert.equal(await change(), "current");
    const received = next(listener);
    do await ben.live("restart").send("self", "again");
    while (!await Promise.race([received, sleep(50)]));
    assert.equal((await received).text(), "again");
    await ben.close();
    assert.equal((await listener.next()).done, true);
  });
}
