// Byte streams in the packed entry `overlane/node`. daemon-client.mjs runs this.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:net";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";

/**
 * @param {import("node:test").TestContext} context
 * @param {string} root
 * @param {typeof import("../../../clients/javascript/daemon/index.js").open} open
 */
export async function testStreams(context, root, open) {
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    socket.on("error", (error) => server.emit("reset", error)).write("hello");
    socket.pipe(socket);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = /** @type {import("node:net").AddressInfo} */ (server.address());
  const shop = await open(join(root, "stream-shop")), ann = await open(join(root, "stream-ann"));
  context.after(() => Promise.all([shop.close(), ann.close(), server.close()]));
  await ann.join(await shop.invite({ name: "ann" }));
  await assert.rejects(ann.openStream(shop.did, port), { code: "stream/not_exposed" });
  await shop.expose(port, { to: ["ann"] });

  const data = randomBytes(700_000);
  const whole = await ann.openStream(shop.did, port);
  assert.deepEqual(await buffer(whole.end(data)), Buffer.concat([Buffer.from("hello"), data]));

  const aborted = await ann.openStream(shop.did, port);
  await once(aborted, "data");
  aborted.destroy();
  assert.equal((await once(server, "reset"))[0].code, "ECONNRESET");

  const revoked = assert.rejects(buffer(await ann.openStream(shop.did, port)), { code: "stream/revoked" });
  assert.equal(await shop.unexpose(port), true);
  await revoked;

  // This target never closes, and reads only when the test does.
  const silent = createServer({ allowHalfOpen: true }, (socket) => context.after(() => socket.on("error", () => {}).destroy()));
  await once(silent.listen(0, "127.0.0.1"), "listening");
  context.after(() => silent.close());
  const silentPort = /** @type {import("node:net").AddressInfo} */ (silent.address()).port;
  await shop.expose(silentPort, { to: ["ann"] });
  /** @param {Buffer} bytes */
  const uploadAndClose = async (bytes) => {
    const client = await open(join(root, "stream-ann"));
    const [[socket], stream] = await Promise.all([once(silent, "connection"), client.openStream(shop.did, silentPort)]);
    stream.end(bytes);
    return { socket: socket.on("error", () => {}), closing: client.close() };
  };

  const read = await uploadAndClose(data);
  const chunks = /** @type {Buffer[]} */ ([]);
  read.socket.on("data", (/** @type {Buffer} */ chunk) => chunks.push(chunk));
  await Promise.all([read.closing, once(read.socket, "end")]);
  assert.deepEqual(Buffer.concat(chunks), data);

  const unread = await uploadAndClose(Buffer.alloc(32 << 20));
  await Promise.all([assert.rejects(unread.closing, { code: "stream/revoked" }), shop.unexpose(silentPort)]);
}
