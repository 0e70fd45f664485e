// Remote objects in the packed entry `overlane/node`. daemon-client.mjs runs this.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { EventEmitter, once } from "node:events";
import { copyFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { bind } from "../../../clients/javascript/daemon/methods.js";
import { KEYWORDS } from "../../../clients/javascript/daemon/values.js";
import { readGuide } from "./guides.mjs";

/** @import { Remote } from "../../../clients/javascript/daemon/index.js" */

/**
 * @param {import("node:test").TestContext} context
 * @param {string} root The directory in which the package is installed.
 * @param {(program: string, ...args: string[]) => Promise<string>} run
 * @param {(home: string) => Promise<(signal: NodeJS.Signals) => Promise<unknown>>} daemon
 */
export async function testObjects(context, root, run, daemon) {
  /** @type {typeof import("../../../clients/javascript/daemon/index.js")} */
  const { ErrorReply, RemoteObject, currentCall, open, released } = await import(join(root, "entry.mjs"));
  const events = new EventEmitter();
  /** @type {unknown[]} */
  const seen = [];

  class Token extends RemoteObject {
    async wait() {
      const { signal } = currentCall() ?? assert.fail();
      if (!signal.aborted) await once(signal, "abort");
      events.emit("abandoned");
    }
    [released]() { events.emit("released"); }
  }

  class Service extends RemoteObject {
    token = new Token();
    field = () => assert.fail();
    get getter() { return assert.fail(); }
    _private() { assert.fail(); }
    echo(/** @type {any} */ value) { return value; }
    add(/** @type {number} */ left, /** @type {number} */ right) { return left + right; }
    refuse() { throw new ErrorReply("not today"); }
    lend() { return this.token; }
    note(/** @type {unknown} */ value) { seen.push(value); }
  }

  const home = join(root, "objects");
  let signal = await daemon(home);
  const owner = await open(home, { start: false }), guest = await open(home, { start: false }), { objects } = guest;
  context.after(() => Promise.all([owner.close(), guest.close()]).then(() => signal("SIGKILL")));
  const service = new Service(), ticket = await owner.objects.publish("service", service);
  const untyped = await objects.redeem(ticket), remote = /** @type {Remote<Service>} */ (untyped);

  await context.test("values and errors", async () => {
    const value = [null, -(2n ** 63n), 0.5, Uint8Array.of(0, 255), JSON.parse('{"b":1,"__proto__":{"$ref":"#"}}')];
    assert.deepEqual(await remote.echo(value), value);
    assert.deepEqual(Object.keys(await remote.echo({ second: 1, a: 2, absent: undefined })), ["second", "a"]);
    // @ts-expect-error The types know the method's parameters.
    assert.ok(Number.isNaN(await remote.add(1)));
    await assert.rejects(remote.refuse(), { code: "refs/refused", message: /not today/ });
    await assert.rejects(remote.echo(new Uint8Array(70_000)), { code: "refs/too_large" });
    value.push(value);
    for (const bad of [{ $ref: 0 }, new Date(), () => {}, value]) await assert.rejects(remote.echo(bad), /send|nested/);
    await assert.rejects(objects.publish("service", new Service()), { code: "refs/name_in_use" });
  });

  await context.test("only declared public methods can be called", async () => {
    for (const name of ["constructor", "toString", "__proto__", "_private", "field", "getter", "token"]) {
      await assert.rejects(untyped[name](), { code: "refs/unknown_method" });
    }
  });

  await context.test("identity, timeouts, release and revocation", async () => {
    const own = new RemoteObject(), first = await remote.lend(), second = await remote.lend();
    assert.ok(await remote.echo(own) === own && objects.same(first, second) && !objects.same(first, remote));
    objects.release(first);
    await assert.rejects(first.wait(), { code: "refs/reference_not_held" });
    const timedOut = assert.rejects(second.wait.withOptions({ timeoutMs: 50 })(), { code: "refs/timeout" });
    await Promise.all([timedOut, once(events, "abandoned")]);
    await Promise.all([objects.lost(second), once(events, "released"), objects.release(second)]);
    const third = await remote.lend();
    await owner.objects.revoke(service.token, "expired");
    assert.match((await objects.lost(third)).message, /expired/);
    assert.equal(await third.wait.tryNotify(), false);
  });

  await context.test("a method gets its caller's arguments, and an override runs", async () => {
    class Base extends RemoteObject {
      optional(/** @type {unknown} */ first, second = "default") { return [first, second]; }
      rest(/** @type {unknown[]} */ ...values) { return values; }
      aNameOfMoreThanTwentyThreeBytes(first = 0, second = 0) { return first + second; }
      pair(/** @type {number[]} */ [left, right]) { return left + right; }
      put() { return "base"; }
    }
    const target = new Base();
    Object.assign(target, { put: () => "override", pair: target.pair.bind(target) });
    const flexible = await objects.redeem(await owner.objects.publish("flexible", target));
    for (const values of [[1], [1, 2], [[1, 2]], [[1], [2]], [1, null], [1, undefined], Array(300).fill(7)]) {
      assert.deepEqual(await flexible.optional(...values), target.optional(values[0], values[1]));
      assert.deepEqual(await flexible.rest(...values), values.map((value) => value ?? null));
    }
    assert.equal(await flexible.aNameOfMoreThanTwentyThreeBytes(1, 2), 3);
    assert.deepEqual([await flexible.pair([1, 2]), await untyped.echo(1, 2)], [3, 1]);
    assert.equal(await flexible.put(), "override");
  });

  await context.test("Python's keywords arrive as one object, unless one of them names the first parameter", () => {
    class Shop extends RemoteObject {
      search(/** @type {unknown} */ query) { return query; }
      browse(query = {}) { return query; }
      page(query = "", limit = 10) { return [query, limit]; }
    }
    const keywords = { text: "tea", limit: 3 };
    for (const name of ["search", "browse"]) assert.equal(bind(new Shop(), name, keywords, KEYWORDS)?.(), keywords);
    for (const name of ["search", "page"]) assert.throws(() => bind(new Shop(), name, { query: "tea" }, KEYWORDS), /no keywords/);
  });

  class Orders extends RemoteObject {
    /** @type {(ids?: unknown, force?: unknown) => unknown} */
    remove(ids, force) { return [ids, String(force)]; }
  }

  await context.test("calls bind as local calls do, and give a publisher handles", async () => {
    const orders = await objects.redeem(await owner.objects.publish("orders", new Orders()));
    for (const values of [[["12", "34"]], [["12"]], [[]], [1], [null], [[1], true], [1, undefined], [1, null], [1, 2, 3]]) {
      assert.deepEqual(await orders.remove(...values), new Orders().remove(...values));
    }
    class Lobby extends RemoteObject {
      itself() { return this; }
      room() { return new Lobby(); }
      greet(/** @type {Remote} */ listener) { return listener.echo.withOptions({})("hello", "ignored"); }
    }
    const lobby = await owner.objects.redeem(await owner.objects.publish("lobby", new Lobby()));
    assert.ok(owner.objects.same(await lobby.itself(), lobby));
    assert.equal(await (await lobby.room()).greet(new Service()), "hello");
  });

  await context.test("dropped handles fill no table", async () => {
    class Factory extends RemoteObject {
      swap(/** @type {unknown[]} */ given) { return given.map(() => new RemoteObject()); }
    }
    const factory = await objects.redeem(await owner.objects.publish("factory", new Factory()));
    for (let round = 0; round < 80; round++) {
      assert.equal((await factory.swap(Array.from({ length: 64 }, () => new RemoteObject()))).length, 64);
    }
  });

  await context.test("the declarations describe what arrives", async () => {
    copyFileSync(new URL("object-types.mts", import.meta.url), join(root, "objects.mts"));
    // Like the declarations of Node.js, a worker's library has `Blob` and `AbortSignal` but no `RTCIceServer`.
    const libraries = ["--lib", "es2022,esnext.disposable,webworker", "--skipDefaultLibCheck"];
    await run("tsc", "--noEmit", "--strict", ...libraries, "--target", "es2022", "--module", "nodenext", "objects.mts");
  });

  await context.test("a burst after the daemon's restart starts in order", async () => {
    await Promise.all([objects.lost(remote), signal("SIGTERM")]);
    await assert.rejects(remote.add(1, 2), { code: "api/not_running" });
    signal = await daemon(home);
    const numbers = Array.from({ length: 1500 }, (_, number) => number);
    await Promise.all(numbers.map((number) => remote.note(number)));
    assert.deepEqual(seen, numbers);
  });

  await context.test("the guide's guest works", async () => {
    class Room extends RemoteObject {
      join(/** @type {string} */ name, /** @type {Remote} */ listener) {
        return new (class extends RemoteObject {
          say(/** @type {string} */ text) { return listener.heard(name, text); }
        })();
      }
    }
    const [, example] = /```js\n(.*?)```/s.exec(readGuide("objects.md")) ?? assert.fail();
    writeFileSync(join(root, "guest.mjs"), example);
    assert.equal(await run("node", "guest.mjs", await owner.objects.publish("room", new Room())), "cat: hello\n");
  });

  await context.test("the guide's staying guest keeps its seat through garbage collections", async (test) => {
    const seat = new (class extends RemoteObject { say() {} })();
    class Room extends RemoteObject {
      join(/** @type {string} */ name, /** @type {Remote} */ listener) {
        events.emit(name, listener);
        return seat;
      }
    }
    const [[, example], [, staying]] = readGuide("objects.md").matchAll(/```js\n(.*?)```/gs);
    const source = example.replace("node.objects.release(seat);", staying);
    writeFileSync(join(root, "staying.mjs"), `setInterval(gc, 50).unref();\n${source}`);
    const ticket = await owner.objects.publish("lounge", new Room());
    const child = spawn(process.execPath, ["--expose-gc", "staying.mjs", ticket], { cwd: root, stdio: ["ignore", "pipe", "inherit"] });
    test.after(() => child.kill("SIGKILL"));
    const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
    const [listener] = await once(events, "cat");
    for (let round = 0; round < 30; round++) {
      await listener.heard("ann", round);
      assert.equal((await lines.next()).value, `ann: ${round}`);
    }
    await owner.objects.revoke(seat, "closing time");
    assert.match((await lines.next()).value, /closing time/);
  });
}
