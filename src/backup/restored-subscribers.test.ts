import { expect, test } from "vitest";
import { SecretBox } from "../access/secret-box.ts";
import { nodeKernels } from "../host/node-kernels.ts";
import { encodeTuple } from "../keyspace/tuple.ts";
import { type StoredWebhook, webhookKey, webhookRows } from "../node/events/subscription-rows.ts";
import { WebhookTokens } from "../node/events/webhook-tokens.ts";
import { fakeRandom } from "../sim/testing/fake-ports.ts";
import type { KeyspaceRows } from "./keyspace-rows.ts";
import { RestoredSubscribers } from "./restored-subscribers.ts";

const [OLD, NEW, OTHER] = [new Uint8Array(32).fill(1), new Uint8Array(32).fill(2), new Uint8Array(32).fill(3)];

const tokensOf = (clusterSecret: Uint8Array): WebhookTokens =>
  new WebhookTokens(
    { kernels: nodeKernels, random: fakeRandom() },
    { clusterSecret, version: { isActive: () => true } },
  );

test("webhook/sealed-token: a recovery encrypts tokens with the new secret, and keeps all other rows", async () => {
  const webhook = { name: "a", url: "https://hooks.example.com/", token: "bearer" };
  const unchanged: readonly StoredWebhook[] = [
    tokensOf(OTHER).seal({ ...webhook, name: "b" }),
    { name: "c", url: webhook.url },
    { name: "d", url: webhook.url, sealedToken: "not base64!" },
  ];
  const rows: KeyspaceRows = async function* (visitor) {
    for (const row of [tokensOf(OLD).seal(webhook), ...unchanged]) {
      const [key, value] = [encodeTuple(webhookKey(row.name)), webhookRows.encode(row)];
      yield visitor(key, key.length, value, 0, value.length);
    }
  };
  const boxes = { from: new SecretBox(nodeKernels, OLD), to: new SecretBox(nodeKernels, NEW) };
  const seen: (StoredWebhook | undefined)[] = [];
  const recovered = new RestoredSubscribers({}).rowsOf(rows, boxes);
  const pages = recovered((_key, _length, bytes, start, end) => {
    seen.push(webhookRows.decode(bytes.subarray(start, end)));
  });
  for await (const _ of pages) continue;
  const [first, ...others] = seen;
  expect(first?.token).toBeUndefined();
  expect(first && tokensOf(NEW).open(first)).toEqual(webhook);
  expect(others).toEqual(unchanged);
});
