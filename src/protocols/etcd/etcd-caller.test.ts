import { expect, test } from "vitest";
import { NODE } from "../../access/principal.ts";
import { memoryAccess } from "../../access/testing/memory-access.ts";
import { utf8 } from "../../base/bytes.ts";
import { PutRequest } from "../../coordination/messages.ts";
import type { Lease } from "../../coordination/store/lease-table.ts";
import { EtcdCaller } from "./etcd-caller.ts";

test("etcd-access/bounded-lease: only a user who may write all keys can attach more than 100,000", async () => {
  const node = memoryAccess();
  const key = utf8("k");
  const { token } = await node.addUser("anna");
  await node.users.change("anna", () => ({ permissions: [{ actions: ["write"], resource: { type: "etcd", key } }] }));
  const { authenticator } = node;
  const anna = authenticator.identifyNow({ token, address: "", certificate: undefined, isForwarded: false }, "etcd");
  const mayPut = (principal: typeof anna, size: number): boolean => {
    const lease = { owner: authenticator.access.ownerOf(anna), keys: { size } } as Lease; // nothing else is read
    const caller = new EtcdCaller(principal, authenticator.access, { find: () => lease });
    return caller.mayPut(PutRequest.make({ key, lease: 1n }));
  };
  expect([mayPut(anna, 99_999), mayPut(anna, 100_000), mayPut(NODE, 100_000)]).toEqual([true, false, true]);
});
