import { describe, expect, test } from "vitest";
import { BytesError, utf8 } from "../../base/bytes.ts";
import { groupId, nodeId } from "../../base/ids.ts";
import { timestamp } from "../../base/timestamp.ts";
import type { MergeReport } from "../../txn/tablet/tablet-machine.ts";
import type { TransactionSummary } from "../../txn/tablet/transaction-list.ts";
import { transactionId } from "../../txn/transaction-id.ts";
import type { TabletLeaderInfo } from "./keyspace-admin.ts";
import {
  BUSY_TABLETS_CALL,
  decodeTabletCall,
  encodeTabletCall,
  leaderInfo,
  mergeReport,
  settled,
  summaries,
  type TabletCall,
} from "./tablet-call-wire.ts";

const id = (counter: number) => transactionId({ start: timestamp(1_700_000_000_000_000), process: 7, counter });

describe("calls between nodes and their responses", () => {
  test.each<TabletCall>([
    { type: "info", tablet: groupId(1_000) },
    { type: "middle", tablet: groupId(1_001) },
    { type: "merge", tablet: groupId(1_001) },
    { type: "content", tablet: groupId(1_001), merge: timestamp(7), offset: 5, bytesMax: 9 },
    { type: "propose", tablet: groupId(1_001), command: { type: "retire", merge: timestamp(7) } },
    { type: "transactions", tablet: groupId(1_002), limit: Number.MAX_SAFE_INTEGER },
    { type: "settle", tablet: groupId(1_003), transaction: id(1), anchor: utf8("a"), keys: [utf8("a"), utf8("b")] },
  ])("$type is decoded as it was encoded", (call) => {
    expect(decodeTabletCall(encodeTabletCall(call))).toEqual(call);
  });

  test("a call of another version, or one that was cut off, is rejected", () => {
    const bytes = encodeTabletCall({ type: "info", tablet: groupId(1_000) });
    expect(() => decodeTabletCall(bytes.subarray(0, 2))).toThrow();
    expect(() => decodeTabletCall(Uint8Array.of(9, ...bytes.subarray(1)))).toThrow("version");
    expect(() => decodeTabletCall(Uint8Array.of(1, 99, 1))).toThrow("unknown");
    expect(() => decodeTabletCall(Uint8Array.of(...bytes.subarray(0, 2), 0)), "tablet 0").toThrow(BytesError);
    expect(() => decodeTabletCall(BUSY_TABLETS_CALL), "it is no call to a tablet").toThrow(BytesError);
  });

  test("the report of a leader is decoded as it was encoded", () => {
    const view: TabletLeaderInfo = {
      node: nodeId(2),
      members: [
        { id: nodeId(1), role: "voter" },
        { id: nodeId(2), role: "learner" },
      ],
      sizeBytes: 2 ** 40,
      requestsPerSecond: 12,
      locks: 1,
      waiting: 2,
      intents: 3,
    };
    expect(leaderInfo.decode(leaderInfo.encode(view))).toEqual(view);
  });

  test("the report of a merge is decoded as it was encoded", () => {
    const open = { type: "open", merge: timestamp(7), right: groupId(1_001), received: 12 } as const;
    const grown = { type: "committed", merge: timestamp(7), right: groupId(1_001), isNotified: true } as const;
    for (const left of [undefined, open, grown]) {
      const report: MergeReport = {
        type: "merge",
        range: { from: utf8("a"), to: undefined },
        epoch: 4,
        horizon: timestamp(3),
        left,
        right: { type: "sealed", merge: timestamp(8), endedUpTo: timestamp(6) },
        contentBytes: 99,
      };
      expect(mergeReport.decode(mergeReport.encode(report))).toEqual(report);
    }
  });

  test("a command that only a leader may propose is rejected", () => {
    const bytes = encodeTabletCall({ type: "info", tablet: groupId(1_000) });
    const prepare = Uint8Array.of(...bytes.slice(0, 1), 6, ...bytes.slice(2), 0, 0);
    expect(() => decodeTabletCall(prepare)).toThrow();
  });

  test("transactions and decisions are decoded as they were encoded", () => {
    const seen: readonly TransactionSummary[] = [
      { transaction: id(1), state: "staging", anchor: utf8("a"), keys: [utf8("a")], waitsFor: [] },
      {
        transaction: id(2),
        state: "waiting",
        anchor: undefined,
        keys: [],
        waitsFor: [{ transaction: id(1), key: utf8("a") }],
      },
    ];
    expect(summaries.decode(summaries.encode(seen))).toEqual(seen);
    const committed = { type: "committed", attempt: 2, at: timestamp(5) } as const;
    for (const decision of [undefined, { type: "aborted" } as const, committed]) {
      expect(settled.decode(settled.encode(decision))).toEqual(decision);
    }
  });
});
