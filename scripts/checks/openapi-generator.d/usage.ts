// Uses the generated TypeScript client against the node that URL and TOKEN name.
import { strict as assert } from "node:assert";
import { readFileSync } from "node:fs";
import { Configuration, DefaultApi } from "./typescript";

async function main(): Promise<void> {
  const api = new DefaultApi(new Configuration({ basePath: process.env.URL, accessToken: process.env.TOKEN }));
  await api.sendMessage({ to: "self", wait: "60s", body: new Blob([readFileSync("body", "utf8")]) });
  await api.sendBatch({ to: "self", wait: "60s", batchRequest: { messages: [{ text: "3 valves" }] } });

  const messages = (await api.receive({ max: 10, wait: "60s" }))?.messages ?? [];
  assert.deepEqual(
    messages.map((message) => message.text),
    ["2 pumps", "3 valves"],
  );
  const messageIds = { ids: messages.map((message) => message.id) };
  assert.equal((await api.extendLeases({ messageIds })).settled, 2);
  assert.equal((await api.ack({ messageIds })).settled, 2);
}

void main();
