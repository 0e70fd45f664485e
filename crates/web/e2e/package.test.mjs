// The packed tarball in fresh projects. Each runs the first example of the package's README.
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { serve } from "../example/server.mjs";
import { required, scratch, until } from "./support.mjs";

/** @import { World } from "./world.mjs" */

/** @param {string} name */
const tool = (name) => join(required("BROWSER_TOOLS"), ".bin", name);

/**
 * @param {string} cwd
 * @param {string} program
 * @param {string[]} args
 */
async function run(cwd, program, ...args) {
  await promisify(execFile)(program, args, { cwd }).catch((error) => assert.fail(`${error.message}${error.stdout}`));
}

/**
 * Installs the tarball in a new project.
 * @param {string} script The name of the project's script.
 * @param {string} head More HTML for its page.
 */
async function project(script, head = "") {
  const root = scratch();
  writeFileSync(join(root, "package.json"), '{ "name": "fresh", "private": true, "type": "module" }');
  await run(root, "npm", "install", "--offline", "--no-audit", "--no-fund", "--cache", scratch(), required("TARBALL"));
  const example = readFileSync(join(root, "node_modules/overlane/README.md"), "utf8").split(/```(?:js)?\n/)[1];
  assert.ok(example.trim().split("\n").length <= 10);
  writeFileSync(join(root, script), `const ticket = location.hash.slice(1);\n${example}`);
  writeFileSync(join(root, "index.html"), `<!doctype html>${head}<script type="module" src="./${script}"></script>`);
  return root;
}

/**
 * @param {World} world
 * @param {string} url
 */
async function assertExampleWorks(world, url) {
  const daemon = await world.daemon();
  const tab = await world.page(`${url}#${await daemon.invite()}`);
  const [{ from, text }] = await daemon.receive(1);
  assert.equal(text, "hello");
  await daemon.json("send", from, "welcome");
  await until("the page logs the reply", () => tab.log.includes(`${daemon.did} welcome`));
}

/**
 * @param {World} world
 * @param {string} root
 */
async function serveStatic(world, root) {
  const server = await serve({ "/": root });
  world.defer(server.close);
  return server.url;
}

/** @type {import("./world.mjs").Test[]} */
export default [
  {
    name: "the tarball in a plain module script",
    core: true,
    async run(world) {
      const imports = '<script type="importmap">{ "imports": { "overlane": "./node_modules/overlane/index.js" } }</script>';
      await assertExampleWorks(world, await serveStatic(world, await project("main.js", imports)));
    },
  },
  {
    name: "the tarball in a Vite project with TypeScript",
    async run(world) {
      const root = await project("main.ts");
      // An expected error fails the check if the types have decayed to `any`.
      writeFileSync(join(root, "misuse.ts"), `import { open, type Message, type SendState } from "overlane";
        const node = await open();
        // @ts-expect-error
        node.send(node.did, 7);
        // @ts-expect-error
        const state: number = (await node.outcome("id")).state;
        // @ts-expect-error
        for await (const message of node.messages()) message.txt();
        export const fine: [Message, SendState] = [await node.receive(), (await node.send("", "")).state];`);
      await Promise.all([
        run(root, tool("tsc"), "--noEmit", "--strict", "--skipDefaultLibCheck", "--target", "es2022", "--module", "preserve", "main.ts", "misuse.ts"),
        run(root, tool("vite"), "build"),
      ]);
      await assertExampleWorks(world, await serveStatic(world, join(root, "dist")));

      const dev = spawn(tool("vite"), ["--host", "127.0.0.1", "--port", "5173", "--strictPort"], { cwd: root, stdio: ["pipe", "ignore", "inherit"] });
      const exited = once(dev, "exit");
      world.defer(() => dev.kill() && exited);
      await until("Vite's development server answers", () => fetch("http://127.0.0.1:5173/").catch(() => undefined));
      await assertExampleWorks(world, "http://127.0.0.1:5173/");
    },
  },
];
