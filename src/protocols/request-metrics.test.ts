import { expect, test } from "vitest";
import { bucketOf, FIRST_BUCKET_MS, LATENCY_BUCKETS, TRAFFIC_SECONDS, Traffic } from "./request-metrics.ts";

function trafficAt(start: number): { readonly traffic: Traffic; wait(ms: number): void } {
  let nowMs = start * 1_000;
  return { traffic: new Traffic(() => nowMs), wait: (ms) => void (nowMs += ms) };
}

test("after() has requests, errors and latencies of the seconds that are over, and leaves out quiet ones", () => {
  const { traffic, wait } = trafficAt(5_000);
  const began = traffic.begin();
  wait(10);
  traffic.end("etcd", began, false);
  traffic.end("files", began, true);
  expect(traffic.after(0)).toEqual([]); // the second is not over
  wait(3_000);
  traffic.end("database", traffic.begin(), false);
  wait(1_000);
  const slow = new Array<number>(bucketOf(10)).fill(0);
  expect(traffic.after(0)).toEqual([
    [5_000, 1, 0, 1, 0, 0, 1, ...slow, 2],
    [5_003, 0, 1, 0, 0, 0, 0, 1],
  ]);
  expect(traffic.after(5_000)).toHaveLength(1);
  expect(traffic.lastSecond).toBe(5_003);
  expect(traffic.total("files")).toMatchObject({ errors: 1, seconds: 0.01 });
  expect([...traffic.total("files").counts].indexOf(1)).toBe(bucketOf(10));
});

test("request-metrics/fixed-memory: a row that is used again forgets its old second, also if nothing was requested meanwhile", () => {
  const { traffic, wait } = trafficAt(7_000);
  for (let i = 0; i < 9; i++) traffic.end("etcd", traffic.begin(), true);
  wait(1_000 * TRAFFIC_SECONDS);
  traffic.end("etcd", traffic.begin(), false);
  wait(1_000);
  expect(traffic.after(0)).toEqual([[7_000 + TRAFFIC_SECONDS, 1, 0, 0, 0, 0, 0, 1]]);
});

test("request-metrics/additive: each class ends at the square root of two times the end of the one before", () => {
  expect([0, FIRST_BUCKET_MS, 0.11, 0.2, 0.201, 1e9, Number.NaN].map(bucketOf)).toEqual([
    0,
    0,
    1,
    2,
    3,
    LATENCY_BUCKETS - 1,
    0,
  ]);
});
