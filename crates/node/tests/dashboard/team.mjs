// A member of a team sees its colleagues by name, checks who answers, and joins a room. As an administrator, it changes the directory.
//
//   node team.mjs FOLDER     # saves screenshots in FOLDER
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { Browser, tests } from "../../../../scripts/checks/browser.mjs";
import { Daemon } from "./nodes.mjs";

const shots = process.argv[2];
mkdirSync(shots, { recursive: true });
const { test, end } = tests("team");

const server = await new Daemon("server").init();
await server.run("--enrol", "--team", "--name", "server");

/** @param {string} name */
async function colleague(name) {
  const node = await new Daemon(name).init();
  await node.run("--leaf");
  await node.overlane("join", (await server.overlane("invite", name))[0].ticket);
  return node;
}

/**
 * @param {Daemon} node
 * @param {string} name
 */
async function learnsName(node, name) {
  const deadline = performance.now() + 90_000;
  while (performance.now() < deadline) {
    /** @type {{ published_name?: string }[]} */
    const members = (await node.overlane("member", "list"))[0].members;
    if (members.some((member) => member.published_name === name)) return;
  }
  throw new Error(`the name ${name} did not arrive`);
}

const [ann, ben, cleo] = [await colleague("ann"), await colleague("ben"), await colleague("cleo")];
await learnsName(cleo, "ann");
await cleo.overlane("send", "ann", "I am off for today.", "--wait", "60s");
await cleo.process.stop();

const successor = await new Daemon("successor").init();
const browser = await new Browser(["--hide-scrollbars"]).start();
const page = await browser.context.newPage();
await page.setViewportSize({ width: 1200, height: 700 });
await page.goto(await ann.dashboard());

/** @param {string} name */
const press = (name) => page.getByRole("button", { name, exact: true }).click();

/** @type {(selector: string, hasText: RegExp) => Promise<void>} */
const shows = (selector, hasText) => page.locator(selector, { hasText }).first().waitFor();

await test("the overview counts those who answer, and lists the colleagues", async () => {
  await shows("#figures", /2 of 3 members online/);
  await shows("#contacts", /server.*ben.*team member/);
});

await test("messages and groups show published names", async () => {
  await shows("#unread", /^cleo.*off for today.*Add contact/);
  await server.overlane("group", "create", "lunch");
  await server.overlane("group", "invite", "lunch", "--all");
  await press("Join group");
  await page.getByLabel("Group ticket or name").fill("lunch");
  await press("Join");
  await shows("#groups", /lunch.*Members: you.*ben/);
  await page.screenshot({ path: join(shots, "team-overview.png"), fullPage: true });
});

await test("a check finds the members that answer through the server", async () => {
  await press("Members");
  await press("Check who answers");
  await shows("#member-rows tr", /^ben.*Answers/);
  await shows("#member-rows tr", /^cleo.*Offline no answer/);
});

await test("a name that an administrator has moved needs no consent", async () => {
  await server.overlane("member", "rename", "ben", "benjamin");
  await server.overlane("member", "rename", "cleo", "ben");
  await shows("#member-rows tr", /^ben .*Offline/);
  await page.screenshot({ path: join(shots, "team-members.png"), fullPage: true });
});

await test("an administrator tags a member, invites with a tag, and replaces a machine", async () => {
  await server.overlane("member", "appoint", "ann");
  await page.getByRole("button", { name: "Create invitation" }).waitFor();
  await press("benjamin");
  await press("Change tags");
  await page.getByLabel("Tags", { exact: true }).fill("Shop, north");
  await press("Save");
  await shows("#member-rows tr", /^benjamin.*north shop/);
  await press("benjamin");
  await press("Change tags");
  await page.getByLabel("Tags", { exact: true }).fill("shop");
  await press("Save");
  await shows("#member-rows tr", /^benjamin(?!.*north).*shop/);

  await press("Create invitation");
  await page.getByLabel("The newcomer's name").fill("dora");
  await page.getByLabel("Tags, if any").fill("shop");
  await press("Invite");
  await press("Close");
  await shows("#invitations", /dora.*shop/);

  await press("benjamin");
  await press("Replace machine");
  await press("Replace");
  const ticket = (await page.locator("#ticket").innerText()).replace("overlane start ", "");
  await press("Close");
  await successor.run("--leaf");
  await successor.overlane("join", ticket);
  await shows("#member-rows tr:not(.removed)", /^benjamin.*shop/);
});

await browser.end();
for (const node of [server, ann, ben, successor]) await node.process.kill();
end();
