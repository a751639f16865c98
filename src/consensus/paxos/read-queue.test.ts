import { describe, expect, test } from "vitest";
import { logIndex } from "../../base/ids.ts";
import { PaxosReadQueue } from "./read-queue.ts";

const yes = (): boolean => true;

describe("paxos/read-index: PaxosReadQueue", () => {
  test("confirms a read only by a round that began after the read arrived", () => {
    const reads = new PaxosReadQueue();
    reads.begin();
    reads.add(7, logIndex(3));
    expect(reads.take(yes)).toEqual([]);
    reads.begin();
    expect(reads.take((round) => round <= 1)).toEqual([]);
    expect(reads.take((round) => round <= 2)).toEqual([{ context: 7, index: 3 }]);
    expect(reads.take(yes)).toEqual([]);
  });

  test("when an era ends, waiting reads get its last index and a new round", () => {
    const reads = new PaxosReadQueue();
    reads.add(7, logIndex(3));
    reads.begin();
    reads.renew(logIndex(5));
    expect(reads.take(yes)).toEqual([]);
    reads.begin();
    expect(reads.take(yes)).toEqual([{ context: 7, index: 5 }]);
  });

  test("holds reads until the leader is ready, and then gives them the present index", () => {
    const reads = new PaxosReadQueue();
    reads.hold(1);
    reads.begin();
    expect(reads.take(yes)).toEqual([]);
    reads.release(logIndex(9));
    reads.begin();
    expect(reads.take(yes)).toEqual([{ context: 1, index: 9 }]);
  });

  test("drain() returns all reads that were not served", () => {
    const reads = new PaxosReadQueue();
    reads.hold(1);
    reads.add(2, logIndex(1));
    expect(reads.drain()).toEqual([2, 1]);
    expect(reads.isWaiting).toBe(false);
  });
});
