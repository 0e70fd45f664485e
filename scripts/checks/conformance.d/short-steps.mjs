// The steps of the short program of team.py in JavaScript. They use nothing that only Node.js has.

/**
 * Takes the steps, closes the node, and resolves to the program's output.
 * @param {import("../../../clients/javascript/daemon/index.js").OverlaneNode} node
 * @param {string} text
 * @param {string[]} steps
 */
export async function takeSteps(node, text, steps) {
  /** @type {(string | undefined)[]} */
  const lines = [];
  /** @type {Record<string, (argument: string) => Promise<unknown>>} */
  const actions = {
    join: (ticket) => node.join(ticket),
    "join-group": (ticket) => node.joinGroup(ticket),
    send: (name) => node.send(name, text, { namespace: text }),
    async all() {
      const { recipients = [] } = await node.sendMany({ all: true }, text, { namespace: text });
      lines.push(...recipients.map((recipient) => recipient.to));
    },
    post: async (group) => (await node.group(group)).post(text),
    async last(group) {
      const { posts } = await (await node.group(group)).readAfter(undefined, { from: "last" });
      lines.push(...posts.map((post) => post.text()));
    },
    async put(argument) {
      const [table, key] = argument.split(":");
      await (await node.table(table)).put(key, text);
    },
    async delete(argument) {
      const [table, key] = argument.split(":");
      await (await node.table(table)).delete(key);
    },
    async list(table) {
      const { entries, current } = await (await node.table(table)).list();
      lines.push(current ? "current" : "", ...entries.map((entry) => `${entry.key}=${entry.text()}`));
    },
    async request(name) {
      lines.push((await node.request(name, text, { namespace: text, timeoutMs: 30_000 })).text());
    },
    reply: (size) => node.consume(() => new Uint8Array(Number(size)), { namespace: text, count: 1 }).then((consumer) => consumer.wait()),
    reach: (name) => node.live(text).reach(name),
    async live(argument) {
      const [name, body] = argument.split(":");
      await node.live(text).send(name, body).catch((error) => lines.push(error.code));
    },
    async listen(count) {
      let left = Number(count);
      for await (const message of node.live(text).listen()) {
        lines.push(JSON.stringify({ text: message.text(), missed: message.missed }));
        if (--left === 0) break;
      }
    },
    async "to-group"(group) {
      const live = (await node.group(group)).live(text);
      await live.reach();
      await live.send(text);
    },
    async "from-group"(group) {
      for await (const message of (await node.group(group)).live(text).listen()) {
        return lines.push(JSON.stringify({ text: message.text(), missed: message.missed }));
      }
    },
    async watch(group) {
      let markers = 0;
      for await (const change of (await node.group(group)).presence()) {
        lines.push(JSON.stringify(change));
        if (change.change === "current" && ++markers === 2) break;
      }
    },
  };
  try {
    for (const step of steps) {
      const [name, argument] = step.split(/=(.*)/);
      await actions[name](argument);
    }
  } finally {
    await node.close();
  }
  return lines.join("\n");
}
