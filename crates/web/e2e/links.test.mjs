// How a tab links when the plain way does not work, and to nodes without a URL.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { request } from "node:http";
import { createServer } from "node:https";
import { connect } from "node:net";
import { join } from "node:path";
import { serve } from "../example/server.mjs";
import { exchange } from "./messages.test.mjs";
import { scratch, until } from "./support.mjs";
import { MOUNTS } from "./world.mjs";

/** @import { Tab } from "./browser.mjs" */

/**
 * @param {Tab} tab
 * @param {string} peer
 */
const transportTo = async (tab, peer) => (await tab.links()).find((link) => link.peer === peer)?.transport;

/**
 * Starts a TURN server, and returns its entry for `iceServers`.
 * @param {import("./world.mjs").World} world
 */
async function turnServer(world) {
  const folder = scratch();
  const server = spawn("turnserver", ["-n", "--listening-ip", "10.0.0.2", "--relay-ip", "10.0.0.2", "--relay-threads", "1",
    "--lt-cred-mech", "--realm", "test", "--user", "me:secret", "--no-tls", "--no-dtls", "--no-cli", "--log-file", "stdout",
    "--pidfile", join(folder, "pid"), "--userdb", join(folder, "db")], { stdio: "ignore" });
  await once(server, "spawn");
  world.defer(() => server.kill("SIGKILL"));
  await until("the TURN server listens", () => {
    const socket = connect(3478, "10.0.0.2");
    return once(socket, "connect").then(() => true, () => false).finally(() => socket.destroy());
  });
  return { urls: ["turn:10.0.0.2:3478"], username: "me", credential: "secret" };
}

/**
 * Starts an HTTPS reverse proxy that serves the daemon on `port` under a path prefix, and returns that URL.
 * @param {import("./world.mjs").World} world
 * @param {import("node:https").ServerOptions} tls
 * @param {number} port
 */
async function reverseProxy(world, tls, port) {
  const host = "10.0.0.2";
  const strip = (url = "") => url.replace(/^\/node/, "");
  const proxy = createServer(tls, (incoming, outgoing) => {
    const { method, headers } = incoming;
    const forwarded = request({ host, port, method, headers, path: strip(incoming.url) }, (response) =>
      response.pipe(outgoing.writeHead(response.statusCode ?? 502, response.headers)));
    incoming.pipe(forwarded.on("error", () => outgoing.destroy()));
  });
  proxy.on("upgrade", ({ url, headers }, client) => {
    const upstream = connect(port, host).on("error", () => client.destroy());
    const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`);
    upstream.write(`GET ${strip(url)} HTTP/1.1\r\n${lines.join("")}\r\n`);
    client.on("error", () => upstream.destroy()).pipe(upstream).pipe(client);
  });
  await once(proxy.listen(8443, host), "listening");
  world.defer(() => proxy.close());
  return `https://${host}:8443/node`;
}

/** @type {import("./world.mjs").Test[]} */
export default [
  {
    name: "links: a silent path falls back, and WebRTC later replaces the WebSocket",
    async run(world) {
      const [daemon, tab] = await Promise.all([world.daemon(), world.page()]);
      // Without the daemon's candidates no check is sent, as if a firewall dropped them all.
      await tab.run(() => {
        window.kept = RTCPeerConnection;
        window.RTCPeerConnection = class extends RTCPeerConnection {
          /** @param {RTCSessionDescriptionInit} description */
          setRemoteDescription({ type, sdp }) {
            return super.setRemoteDescription({ type, sdp: sdp?.replaceAll(/^a=candidate:.*\r\n/gm, "") });
          }
        };
      });
      await tab.open("tab");
      await tab.join(daemon.url);
      assert.equal(await transportTo(tab, daemon.did), "websocket");
      await tab.run(() => void (window.RTCPeerConnection = window.kept));
      await exchange(tab, daemon);
      await until("the link is WebRTC", async () => (await transportTo(tab, daemon.did)) === "webrtc");
      await exchange(tab, daemon);
    },
  },
  {
    name: "links: a browser without WebRTC, across a daemon restart",
    async run(world) {
      const [daemon, tab] = await Promise.all([world.daemon(), world.page()]);
      await tab.run(() => Reflect.deleteProperty(window, "RTCPeerConnection"));
      await tab.open("tab", { iceServers: [{ urls: "stun:10.0.0.2:3479" }] });
      await tab.join(daemon.url);
      await daemon.kill();
      await daemon.start();
      // It is larger than every window and send buffer.
      const state = await tab.run(async (node, to) => {
        const { id } = await node.send(to, new Uint8Array(3_000_000), { namespace: "bulk" });
        return (await node.outcome(id)).state;
      }, daemon.did);
      assert.deepEqual([state, await transportTo(tab, daemon.did)], ["delivered", "websocket"]);
    },
  },
  {
    name: "links: a ticket's dead and foreign URLs are skipped",
    async run(world) {
      const [daemon, other, tab] = await Promise.all([world.daemon(), world.daemon(), world.tab()]);
      const ticket = await daemon.text(["invite", "--url", "http://10.0.0.2:7499", "--url", other.url, "--url", daemon.url]);
      assert.equal(await tab.join(ticket), daemon.did);
      assert.deepEqual(await tab.links(), [{ peer: daemon.did, transport: "webrtc" }]);
      await assert.rejects(tab.join(await daemon.text(["invite", "--url", other.url])), { code: "link/other_signer" });
    },
  },
  {
    name: "links: a daemon and a tab link through the overlay, whichever offers",
    core: true,
    async run(world) {
      const [{ daemon: gateway, tab: ann }, ben, leaf] = await Promise.all([world.pair(), world.tab("ben"), world.daemon()]);
      await leaf.kill("SIGTERM");
      await leaf.start("--leaf", "--set", `listen=127.0.0.1:${leaf.port}`);
      await Promise.all([leaf.join(gateway), ben.join(gateway.url)]);
      await until("the leaf is registered", async () => (await leaf.json("status")).leaf.registrars.length > 0);
      await ann.run((node, peer) => node.connect(peer), leaf.did);
      // A leaf offers a link to a leaf whose message it has admitted.
      assert.equal(await ben.deliver(leaf.did, "hello"), "delivered");
      await leaf.receive(1);
      await until("the second tab is linked", () => transportTo(ben, leaf.did));
      await gateway.kill();
      await exchange(ann, leaf);
      await exchange(ben, leaf);
    },
  },
  {
    name: "links: an https page reaches a daemon behind a reverse proxy",
    async run(world) {
      const [key, cert] = ["key.pem", "cert.pem"].map((name) => join(scratch(), name));
      execFileSync("openssl", ["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
        "-subj", "/CN=localhost", "-keyout", key, "-out", cert], { stdio: "ignore" });
      const tls = { key: readFileSync(key), cert: readFileSync(cert) };
      const [daemon, server] = await Promise.all([world.daemon(), serve(MOUNTS, { tls })]);
      world.defer(server.close);
      // The ticket's first URL is http, which this page must skip.
      const ticket = await daemon.invite("--url", await reverseProxy(world, tls, daemon.port));
      for (const [webSocket, transport] of /** @type {const} */ ([["never", "webrtc"], ["always", "websocket"]])) {
        const tab = await world.page(server.url);
        await tab.open(transport, { webSocket });
        await tab.join(ticket);
        assert.equal(await transportTo(tab, daemon.did), transport);
        assert.equal(await tab.deliver(daemon.did, "hello"), "delivered");
      }
    },
  },
  {
    name: "links: through a TURN server",
    core: true,
    async run(world) {
      const [daemon, server] = await Promise.all([world.daemon(), turnServer(world)]);
      /** @type {import("../../../clients/javascript/index.js").OpenOptions} */
      const options = { iceServers: [server], relayOnly: true, webSocket: "never" };
      const [ann, ben] = [await world.tab("ann", options), await world.tab("ben", options)];
      await Promise.all([ann.join(daemon.url), ben.join(daemon.url)]);
      await exchange(ann, daemon);
      await ann.run((node, peer) => node.connect(peer), ben.did);
      await daemon.kill();
      assert.equal(await ann.deliver(ben.did, "relayed"), "delivered");

      const invalid = { code: "transport/open", message: /iceServers/ };
      await assert.rejects(ann.open("other", { iceServers: [{ urls: "turn:10.0.0.2" }] }), invalid);
      await assert.rejects(ann.open("other", { relayOnly: true }), invalid);
    },
  },
];
