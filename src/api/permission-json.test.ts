/** The notation of resources. */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import { Grants } from "../access/grants.ts";
import type { Resource } from "../access/principal.ts";
import { BytesError, utf8 } from "../base/bytes.ts";
import { encodeKey, type Key } from "../database/database-key.ts";
import { formatResource, parseResource } from "./permission-json.ts";

test.each([
  "cluster",
  "database:*",
  "saga:billing/charge",
  "bucket:photos",
  "bucket:photos/2024/ü",
  "etcd:*",
  "etcd:/app/größe",
  "etcd:/app/*",
  "etcd:a..c",
  "etcd:a..",
  "etcd:%FF%00",
  "etcd:100%25%2A",
  "keyspace:*",
  "keyspace:orders/*",
  'keyspace:["orders",7]',
  'keyspace:["orders"]*',
  "keyspace:stored:a..c",
])("formatResource() returns %s as it was written", (text) => {
  expect(formatResource(parseResource(text))).toBe(text);
});

test.each([
  "",
  "photos",
  "table:t",
  "etcd:a*b",
  "etcd:%",
  "etcd:a..b..c",
  "keyspace:[",
  "keyspace:a..b",
  "bucket:b/a*",
  "bucket:b*",
  "database:shop*",
  "database:*_prod",
  "database:shop/*",
  "saga:prod*/*",
  "saga:orders/pay*",
])("parseResource() rejects %j", (text) => expect(() => parseResource(text)).toThrow(BytesError));

test("a prefix of the keyspace covers the keys that a scan with this prefix returns", () => {
  const covers = (text: string, key: Key): boolean =>
    new Grants([{ actions: ["read"], resource: parseResource(text) }]).covers("read", {
      type: "keyspace",
      key: encodeKey("read", key, 100),
    });
  const keys: readonly Key[] = [["orders", 7], ["orders"], ["orders2"], "orders/7", utf8("orders/7")];
  expect(keys.map((key) => covers('keyspace:["orders"]*', key))).toEqual([true, true, false, false, false]);
  expect(keys.map((key) => covers("keyspace:orders/*", key))).toEqual([false, false, false, true, false]);
});

test("every key and range can be revoked by the text that is listed for it", async () => {
  const bytes = fc
    .array(fc.constantFrom(...utf8('.*%["Pa'), 0, 2, 255), { minLength: 1, maxLength: 4 })
    .map((all) => Uint8Array.from(all));
  const keys = fc.oneof(
    fc.record({ key: bytes }),
    fc.record({ from: bytes, to: fc.option(bytes, { nil: undefined }) }),
  );
  await fc.assert(
    fc.property(fc.constantFrom("etcd" as const, "keyspace" as const), keys, (type, some) => {
      const resource: Resource = { type, ...some };
      expect(parseResource(formatResource(resource))).toEqual(resource);
    }),
    { seed: 1, numRuns: process.env["ALTHING_LONG"] === "1" ? 100_000 : 500 },
  );
});
