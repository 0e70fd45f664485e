// Type-checks only while the packed declarations describe remote objects truly. It never runs.
import { RemoteObject, open, type Remote } from "overlane/node";

type Json = string | number | null | Json[] | { [key: string]: Json };
interface Tree { name: string; note?: string; children: Tree[]; pair: [number, string]; photo: Uint8Array }

declare class Lease extends RemoteObject {
  read(): number;
}

declare class Store extends RemoteObject {
  acquire(): Promise<Lease>;
  grant(): { lease: Lease };
  giveBack(lease: Lease, grant: { lease: Lease }, listener: Remote<Lease>, untyped: Remote): void;
  put(prices: Map<string, number>, tags: Set<string>, count: bigint, note?: string): void;
  prices(): Map<string, number>;
  names(): Map<number, string>;
  tags(): Set<string>;
  count(): bigint;
  find(): string | undefined;
  json(value: Json): Json;
  tree(value: Tree): Tree;
  anything(value: unknown): any;
}

const store = await (await open()).objects.redeem<Store>("ticket");
using lease = await store.acquire();
const grant = await store.grant();
using nested = grant.lease;
nested.read() satisfies Promise<number>;
grant satisfies { lease: Lease };
store.giveBack(lease, grant, new Lease(), new Lease()) satisfies Promise<void>;
await store.put(new Map(), new Set(), 1n, undefined);
await store.put(await store.prices(), await store.tags(), await store.count(), await store.find());
(await store.prices()).tea satisfies number;
await store.names() satisfies Map<number, string>;
await store.tags() satisfies string[];
await store.find() satisfies string | null;
await store.json(await store.json({ list: [1] })) satisfies Json;
(async (tree: Tree): Promise<Tree> => store.tree(tree));
(await store.anything(1)).field;
// @ts-expect-error A small integer arrives as a number.
await store.count() satisfies bigint;
// @ts-expect-error The parameters are checked.
await store.tree({});
