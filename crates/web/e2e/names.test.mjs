// Published names, and groups without tickets.
import assert from "node:assert/strict";
import { until } from "./support.mjs";

/** @type {import("./world.mjs").Test[]} */
export default [
  {
    name: "names: a tab uses the team's names, joins a room, and refuses a name that has moved",
    async run(world) {
      const [{ hub, ben }, tab] = await Promise.all([world.team(), world.tab("ann")]);
      await tab.run((node, ticket) => node.join(ticket).then(() => node.send("Ben", "hello")), await hub.invite("ann"));
      const names = () => tab.run((node) => node.names());
      assert.equal((await names()).length, 3);
      assert.equal((await ben.receive(1))[0].from, tab.did);
      await ben.json("send", "ann", "welcome");
      const sender = await tab.run(async (node) => (await node.receive({ from: "ben" })).fromPublishedName);
      assert.equal(sender, "ben");
      await assert.rejects(tab.run((node) => node.send("bem", "hello")), { message: /did you mean ben/ });

      await ben.json("group", "create", "lunch");
      const join = () => tab.run(async (node) => (await node.joinGroup("lunch")).name);
      await assert.rejects(join(), { code: "group/not_invited" });
      await ben.json("group", "invite", "lunch", "--all");
      await ben.json("group", "post", "lunch", "noon?");
      assert.deepEqual([await join(), await join()], ["lunch", "lunch"]);
      assert.equal(await tab.run(async (node) => (await (await node.group("lunch")).read())[0]?.authorPublishedName), "ben");

      await hub.json("member", "rename", "ben", "benjamin");
      await hub.json("member", "rename", "self", "ben");
      const hasMoved = async () => (await names()).some(({ name, did }) => name === "ben" && did === hub.did);
      await until("the name has moved", hasMoved);
      await tab.run((node) => node.close());
      await tab.open("ann");
      assert.ok(await hasMoved());
      assert.equal(await tab.run(async (node) => (await node.send("ben", "hello")).to), hub.did);
    },
  },
];
