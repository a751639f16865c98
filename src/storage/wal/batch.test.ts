import { expect, test } from "vitest";
import { groupId, logIndex, term } from "../../base/ids.ts";
import { type LogRecord, RecordKind } from "../../consensus/contract/record.ts";
import { Batch } from "./batch.ts";

test("Batch.join() adds all that gathered while the disk was full", () => {
  const record = (index: number): LogRecord => ({
    kind: RecordKind.command,
    index: logIndex(index),
    term: term(1),
    chain: 0,
    body: new Uint8Array(0),
    bodyCrc: 0,
  });
  const batch = new Batch();
  batch.add(groupId(1), [record(1)]);
  const ended: string[] = [];
  batch.waiting.push(() => ended.push("first"));
  const later = new Batch();
  const count = 300_000; // from thousands of groups
  for (let i = 0; i < count; i++) later.add(groupId(2 + (i % 1_000)), [record(i + 1)]);
  later.waiting.push(() => ended.push("later"));
  batch.join(later);
  expect([batch.records.length, batch.groups.length]).toEqual([count + 1, count + 1]);
  batch.end(undefined);
  expect(ended).toEqual(["first", "later"]);
});
