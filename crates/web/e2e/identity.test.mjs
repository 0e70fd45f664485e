// Exporting and importing an identity.
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { exchange } from "./messages.test.mjs";
import { scratch, until } from "./support.mjs";

/** @import { Tab } from "./browser.mjs" */

const PASSPHRASE = "caf\u00e9 au lait";

/** @param {Tab} tab */
const exportFrom = (tab, passphrase = PASSPHRASE) => tab.run(async (node, passphrase) => [...await node.exportIdentity(passphrase)], passphrase);

/**
 * @param {Tab} tab
 * @param {string} name
 * @param {number[]} file
 */
const importTo = (tab, name, file, passphrase = PASSPHRASE) => (
  tab.run((_, name, file, passphrase) => window.overlane.importIdentity(name, new Blob([Uint8Array.from(file)]), passphrase), name, file, passphrase)
);

/**
 * @param {Tab} tab
 * @param {number} ms
 */
const shiftClock = (tab, ms) => tab.run((_, ms) => {
  const { now } = Date;
  Date.now = () => now() + ms;
}, ms);

/** @type {import("./world.mjs").Test[]} */
export default [
  {
    name: "identity: an old export carries on in a private overlay, on a slower clock",
    core: true,
    async run(world) {
      const [daemon, old, moved] = await Promise.all([world.daemon("--private", "--network", "7"), world.page(), world.page()]);
      await Promise.all([shiftClock(old, 200_000), shiftClock(moved, -200_000)]);
      await old.open("old", { network: 7 });
      await old.join(await daemon.invite());
      const file = await exportFrom(old);
      await exchange(old, daemon);
      await until("the daemon's outbox is empty", async () => (await daemon.json("outbox", "list")).messages.length === 0);
      await old.run((node) => node.close());
      await daemon.json("send", old.did, "while moving", "--wait", "0");

      assert.deepEqual(await importTo(moved, "moved", file, PASSPHRASE.normalize("NFD")), { did: old.did, network: 7 });
      assert.equal(await moved.open("moved"), false);
      assert.equal(moved.did, old.did);
      assert.equal((await moved.receive(1))[0].text, "while moving");
      await exchange(moved, daemon);
      assert.deepEqual(await moved.run((node) => node.queue()), []);
    },
  },
  {
    name: "identity: it moves away and back, and another tab reaches it throughout",
    async run(world) {
      const [{ daemon, tab }, friend, moved] = await Promise.all([world.pair(), world.tab("friend"), world.page()]);
      await friend.join(daemon.url);
      /**
       * @param {Tab} copy
       * @param {string} text
       * @param {string} [taken] What another copy received. One that ran without a fence may have fetched it as mail too.
       */
      const talk = async (copy, text, taken) => {
        assert.deepEqual([await friend.deliver(tab.did, text), await copy.deliver(friend.did, "back")], ["delivered", "delivered"]);
        let [message] = await copy.receive(1);
        if (message.mail && message.text === taken) [message] = await copy.receive(1);
        assert.deepEqual([message.text, (await friend.receive(1))[0].text], [text, "back"]);
      };
      await talk(tab, "at home");
      const file = await exportFrom(tab);
      await tab.run(async (node) => void (await node.send("self", "kept", { namespace: "notes" }), await node.close()));
      await importTo(moved, "moved", file);
      await moved.open("moved");
      await talk(moved, "away");
      await moved.run((node) => node.close());

      await tab.open("tab");
      await tab.run((node, to) => node.send(to, "from the older copy"), friend.did);
      await until("the older copy is refused", () => friend.run((node) => node.status().refused["replay/stale"]));
      await tab.run((node) => node.close());
      await importTo(tab, "tab", file);
      await tab.open("tab");
      assert.deepEqual([(await tab.receive(1))[0].text, (await friend.receive(1))[0].text], ["kept", "from the older copy"]);
      await talk(tab, "home again", "away");
      await exchange(tab, daemon);
    },
  },
  {
    name: "identity: a refused import changes nothing",
    async run(world) {
      const [daemon, tab, other] = await Promise.all([world.daemon(), world.tab(), world.tab("other")]);
      await assert.rejects(exportFrom(tab, "short"), { name: "OverlaneError", code: "home/key_weak_lock" });
      const file = await exportFrom(tab);
      await assert.rejects(importTo(other, "new", file, "another passphrase"), { code: "home/key_wrong_lock" });
      const [secret, key] = ["secret", "key"].map((name) => join(scratch(), name));
      writeFileSync(secret, PASSPHRASE, { mode: 0o600 });
      await daemon.text(["key", "export", key, "--passphrase-file", secret]);
      for (const damaged of [[], file.slice(0, -1), [...readFileSync(key)]]) {
        await assert.rejects(importTo(other, "new", damaged), { code: "key/bad_export" });
      }
      await assert.rejects(importTo(other, "other", file), { code: "store/locked", message: /close it/ });
      await other.run((node) => node.close());
      await assert.rejects(importTo(other, "other", file), { code: "key/exists", message: /deleteNode/ });

      const { did } = other;
      assert.deepEqual([await other.open("other"), other.did], [false, did]);
      assert.equal(await other.open("new"), true);
    },
  },
];
