// Runs each snippet of the guide twice, across a reload.
import assert from "node:assert/strict";
import { readGuide } from "./guides.mjs";
import { until } from "./support.mjs";
import { randomFile } from "./world.mjs";

const guide = readGuide("browser.md");

/** The snippets by the heading of their section. */
const snippets = guide.split("\n## ").flatMap((section) => (
  [...section.matchAll(/```js\n(.*?)```/gs)].map(([, code]) => ({ heading: section.split("\n")[0], code }))
));

/** @type {import("./world.mjs").Test[]} */
export default [
  {
    name: "the guide's snippets run twice, across a reload",
    async run(world) {
      const [daemon, tab] = await Promise.all([world.daemon(), world.tab("my-app")]);
      await daemon.json("group", "create", "team");
      const [{ hub, ben }, member] = await Promise.all([world.team(), world.tab("my-team")]);
      await hub.json("group", "create", "lunch");
      const invitation = await hub.invite("ann");
      await member.run((node, ticket) => node.join(ticket).then(() => node.close()), invitation);
      await member.close();
      await hub.json("group", "invite", "lunch", "--all");
      const given = {
        invitation,
        peer: daemon.did,
        ticket: await daemon.invite(),
        groupTicket: (await daemon.json("group", "invite", "team", tab.didKey)).ticket,
        fileTicket: await daemon.text(["share", randomFile("plan", 1000).path]),
        passphrase: "correct horse",
      };
      const answer = async (/** @type {string[]} */ ...options) => void (await daemon.json("send", tab.did, "welcome", ...options));
      /** @type {Record<string, { act?: () => Promise<unknown>, logs: string }>} What each section's snippets wait for, and print. */
      const scenes = {
        "Send and receive": { act: () => daemon.receive(1).then(() => answer()), logs: `${daemon.did} welcome` },
        "Consume with a handler": { act: () => answer("--namespace", "notices"), logs: "notice: welcome" },
        "Live messages": {
          act: () => until("the listener gets one", async () => {
            // This fails until the reloaded page has linked.
            await daemon.json("send", "--live", tab.did, "3,4", "--namespace", "cursor").catch(() => {});
            return tab.log.includes("is at") || tab.uncaught.length > 0;
          }),
          logs: `${daemon.did} is at 3,4`,
        },
        "Teams": { act: () => ben.receive(1), logs: "members: ann, ben, hub" },
        "Several tabs": { logs: tab.did },
        "Groups": { logs: `${tab.did} hello` },
        "Shared files": { logs: "plan 1000" },
        "Back up the identity": { logs: tab.did },
        "Log out": { logs: "logged out" },
      };
      assert.deepEqual([...new Set(snippets.map(({ heading }) => heading))], Object.keys(scenes));
      for (const { heading, code } of snippets.flatMap((snippet) => [snippet, snippet])) {
        await tab.page.reload();
        tab.log = "";
        // A snippet that opens no node continues the first one.
        const start = code.includes("await open(") ? "" : 'const node = await open("my-app");';
        await tab.page.evaluate(`void (async ({ ${Object.keys(given)} }, { open, importIdentity, deleteNode }, signal) => {
          ${start} ${code.replace(/^import .*/, "")}
        })(${JSON.stringify(given)}, overlane)`);
        await scenes[heading].act?.();
        await until(`"${heading}" prints its result`, () => tab.log.includes(scenes[heading].logs) || tab.uncaught.length > 0);
        world.verify();
        assert.doesNotMatch(tab.log, /overlane:/);
      }
    },
  },
];
