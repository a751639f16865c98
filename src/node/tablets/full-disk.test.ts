import { expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { stagingName } from "../../fs/objects/bucket-names.ts";
import { bucketKey, countKey, garbageKey, layoutKey, lineageKey, sharedKey } from "../../fs/objects/object-keys.ts";
import { freesSpace } from "../../keyspace/full-disk-writes.ts";
import { encodeTuple } from "../../keyspace/tuple.ts";
import { CATALOG_STORAGE, storagePrefix } from "../../sql/storage/row-keys.ts";
import type { PlainTransaction } from "../../txn/transaction-service.ts";
import { rejectingWrites } from "./full-disk.ts";

test("refusingWrites() lets reads pass, deletions while the reserve lasts, and writes as soon as there is space", async () => {
  const passed: string[] = [];
  const inner: PlainTransaction = {
    run: async (_, step) => {
      passed.push(step.type);
      return { type: "done" };
    },
    commit: async () => {
      passed.push("commit");
      return { type: "aborted", why: { type: "rollback" } };
    },
    abort: () => void passed.push("give up"),
  };
  let full: readonly number[] = [2, 3];
  let exhausted: readonly number[] = [3];
  const transaction = rejectingWrites(inner, { full: () => full, exhausted: () => exhausted, keysOf: () => [] });
  const key = utf8("k");
  const refusal = {
    code: "DISK_FULL",
    message:
      "Cannot write: the disks of nodes 2 and 3 are full; nothing was changed, and reads and deletions still work",
  };
  await transaction.run([], { type: "read", keys: [key] });
  await transaction.commit([]);
  await expect(transaction.run([{ key, value: key }], { type: "read", keys: [key] })).rejects.toMatchObject(refusal);
  await expect(transaction.run([], { type: "write", writes: [{ key, value: key }] })).rejects.toMatchObject(refusal);
  await expect(transaction.commit([{ key, value: undefined }])).rejects.toThrow(
    "Cannot write or delete: the disk of node 3 is full",
  );
  expect(passed).toEqual(["read", "commit"]);
  exhausted = [];
  await transaction.commit([{ key, value: undefined }]);
  full = [];
  await transaction.commit([{ key, value: key }]);
  transaction.abort();
  expect(passed).toEqual(["read", "commit", "commit", "commit", "give up"]);
});

test("makesRoom() knows the keys that SQL and the file system write when they delete", () => {
  const keys = [storagePrefix(CATALOG_STORAGE), encodeTuple(countKey("b", "1")), encodeTuple(garbageKey("g"))];
  const others = [storagePrefix(CATALOG_STORAGE + 1), encodeTuple(["fs", "n", "b"]), utf8("k")];
  keys.push(encodeTuple(bucketKey(stagingName("job"))));
  keys.push(...[bucketKey("photos"), lineageKey("d"), sharedKey(1, 0), layoutKey("l")].map((key) => encodeTuple(key)));
  others.push(...[0, 1, 256].map((part) => encodeTuple(layoutKey("l", part))));
  expect([...keys, ...others].filter((key) => freesSpace({ key, value: key }))).toEqual(keys);
});
