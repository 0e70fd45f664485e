// Mail, groups and shared files.
import assert from "node:assert/strict";
import { until } from "./support.mjs";
import { randomFile } from "./world.mjs";

/** @type {import("./world.mjs").Test[]} */
export default [
  {
    name: "mail waits while the tab is closed",
    core: true,
    async run(world) {
      const [{ daemon: holder, tab }, sender] = await Promise.all([world.pair(), world.daemon()]);
      await sender.join(holder);
      // The tab has not joined the sender, so this also shows that any node reaches a tab by its DID.
      await sender.json("send", tab.did, "while open");
      assert.equal((await tab.receive(1))[0].text, "while open");
      await tab.run((node) => node.close());
      await tab.close();

      await sender.json("send", tab.did, "while closed", "--wait", "0");
      await until("the holder has the mail", async () => {
        /** @type {{ inboxes: { owner: string, mails: number }[] }} */
        const { inboxes } = await holder.json("inbox", "list");
        return inboxes.some(({ owner, mails }) => owner === tab.did && mails > 0);
      });
      await sender.kill();
      const [mail] = await (await world.tab()).receive(1);
      assert.deepEqual([mail.from, mail.text, mail.mail, mail.sealed], [sender.did, "while closed", true, true]);
    },
  },
  {
    name: "groups",
    core: true,
    async run(world) {
      const { daemon, tab } = await world.pair();
      await daemon.json("group", "create", "team");
      const { ticket } = await daemon.json("group", "invite", "team", tab.didKey);
      await daemon.json("group", "post", "team", "on friday?");
      const first = await tab.run(async (node, ticket) => {
        const group = await node.joinGroup(ticket);
        const { value: post } = await group.posts().next();
        await group.post("yes");
        return post && [post.author, post.text()];
      }, ticket);
      assert.deepEqual(first, [daemon.did, "on friday?"]);
      const log = (await daemon.text(["--json", "group", "log", "team", "--follow", "--count", "2"])).split("\n");
      const { author, text } = JSON.parse(log[1]);
      assert.deepEqual([author, text], [tab.did, "yes"]);

      await tab.page.reload();
      await daemon.json("group", "post", "team", "while away");
      await tab.open("tab");
      const texts = await tab.run(async (node) => {
        const [group] = await node.groups();
        const texts = [];
        for await (const post of group.posts()) if (texts.push(post.text()) === 3) break;
        return texts;
      });
      assert.deepEqual(texts, ["on friday?", "yes", "while away"]);

      await tab.run(async (node) => (await node.groups())[0].leave());
      assert.deepEqual(await tab.run((node) => node.groups()), []);
    },
  },
  {
    name: "fetching a shared file, and its revocation",
    core: true,
    async run(world) {
      const { daemon, tab } = await world.pair();
      const small = randomFile("plan.pdf", 700_000);
      const fetched = await tab.run(async (node, ticket) => {
        const download = await node.fetch(ticket);
        const streamed = await new Response((await node.fetch(ticket)).stream()).blob();
        return [download.name, download.size, download.from, await window.sha256(await download.blob()), await window.sha256(streamed)];
      }, await daemon.text(["share", small.path]));
      assert.deepEqual(fetched, ["plan.pdf", 700_000, daemon.did, small.digest, small.digest]);

      // Larger than the fetch's window, so that the revocation interrupts it.
      const ticket = await daemon.text(["share", randomFile("film.mp4", 32_000_000).path]);
      await tab.run(async (node, ticket) => {
        window.kept = (await node.fetch(ticket))[Symbol.asyncIterator]();
        await window.kept.next();
      }, ticket);
      await daemon.json("ref", "revoke", "2", "--reason", "out of date");
      const revoked = { code: "refs/revoked", message: /out of date/ };
      await assert.rejects(tab.run(async () => {
        while (!(await window.kept.next()).done);
      }), revoked);
      await assert.rejects(tab.run(async (node, ticket) => (await node.fetch(ticket)).blob(), ticket), revoked);
    },
  },
];
