import { expect, test } from "vitest";
import { MemoryCluster } from "../../database/testing/memory-database.ts";
import { SqlTransaction } from "../storage/sql-transaction.ts";
import { testEnvironment } from "../values/testing/test-environment.ts";
import { LogLanes, LogReader } from "./rewrite-log.ts";

const LOG = 7;

function setUp(batchRows: number) {
  const cluster = new MemoryCluster();
  const lanes = new LogLanes(1, testEnvironment().random);
  const reader = new LogReader(LOG, batchRows);
  const begin = (): SqlTransaction =>
    new SqlTransaction(cluster.gateway, { level: "read-committed", lockTimeoutMs: 0 });
  const writes = async (...rows: number[]): Promise<SqlTransaction> => {
    const transaction = begin();
    const statement = transaction.statement();
    for (const row of rows) statement.add(lanes.nextKey(LOG, transaction), Uint8Array.of(row));
    await statement.finish();
    return transaction;
  };
  const read = async (): Promise<readonly number[]> => {
    await cluster.until(reader.poll(begin().statement(), () => Promise.resolve()));
    const batches = await cluster.collect(reader.take().batches(begin().statement(), begin().large));
    return batches.flatMap((keys) => keys.flatMap((key) => [...key])).sort((a, b) => a - b);
  };
  return { cluster, lanes, begin, writes, read };
}

test.each([1, 2, 9])(
  "rewrite-log/lane-order: each entry is read once, in whatever order writers commit, %i at a time",
  async (batchRows) => {
    const { cluster, writes, read } = setUp(batchRows);
    const [first, second, third] = [await writes(1, 2), await writes(3), await writes(4)];
    await cluster.until(second.commit());
    expect(await read()).toEqual([3]);
    third.rollBack();
    for (const writer of [await writes(5), await writes(6, 7), first]) await cluster.until(writer.commit());
    expect(await read()).toEqual([1, 2, 5, 6, 7]);
    expect(await read()).toEqual([]);
  },
);

test("rewrite-log/lane-order: a lane is used again after a commit, but not after one with an unknown outcome", async () => {
  const { cluster, lanes, begin, writes } = setUp(1);
  const freeLane = (): string => {
    const transaction = begin();
    const key = lanes.nextKey(LOG, transaction);
    transaction.rollBack();
    return key.subarray(0, -8).join();
  };
  const lane = freeLane();
  await cluster.until((await writes(1)).commit());
  expect(freeLane()).toBe(lane);
  const unknown = await writes(2);
  cluster.link.onSend = () => "lost";
  expect(await cluster.failureOf(unknown.commit())).toMatchObject({ sqlState: "40003" });
  unknown.rollBack();
  expect(freeLane()).not.toBe(lane);
});
