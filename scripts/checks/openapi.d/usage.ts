// Uses the generated TypeScript types as an application would. It is type-checked, not run.
import createClient from "openapi-fetch";
import type { paths } from "./api";

const node = createClient<paths>({ baseUrl: "http://127.0.0.1:7490" });

await node.POST("/v1/messages/batch", {
  params: { query: { to: "ben", wait: "5s" }, header: { "Idempotency-Key": "one" } },
  body: { messages: [{ text: "hello" }] },
});
await node.POST("/v1/transactions", { body: { destination: "ben", namespace: "text", body: "68", wait_ms: "5s" } });

const { data, error } = await node.POST("/v1/receive", { params: { query: { max: 10 } } });
if (error) throw new Error(error.message);
if (typeof data === "object") {
  await node.POST("/v1/ack", { body: { ids: data.messages.map((message) => message.id) } });
}

// @ts-expect-error: a send needs its destination
await node.POST("/v1/messages/batch", { params: { query: {} }, body: { messages: [] } });
