/** The console's pure functions. `test/e2e/browser/console.test.ts` tests its pages in a browser. */
import { describe, expect, test } from "vitest";
import { bucketOf } from "../../src/protocols/request-metrics.ts";
import { locksIn } from "./locks.ts";
import { formatKey, formatName, nameOf } from "./names.ts";
import { isStraggler } from "./stragglers.ts";
import { percentileOf, summaryOf, timeSeriesOf } from "./timeline.ts";
import { fileUrl } from "./uploads.ts";

describe("timeSeriesOf()", () => {
  const row = (second: number, etcd: number, errors: number, ms: number, count: number): [number, number[]] => {
    const buckets = [...new Array<number>(bucketOf(ms)).fill(0), count];
    return [second, [second, etcd, 0, 0, 0, 0, errors, ...buckets]];
  };

  test("sums the histograms of all nodes before computing percentiles", () => {
    const curves = timeSeriesOf([new Map([row(9, 99, 0, 1, 99)]), new Map([row(9, 1, 1, 1_000, 1)])], 10, 3);
    expect(curves.x).toEqual([7, 8, 9, 10]);
    expect(curves.requests[0]).toEqual([0, 0, 100, 0]);
    expect(curves.errors).toEqual([0, 0, 1, 0]);
    expect(curves.p99[2]).toBeLessThan(1.5); // 99 of 100 took 1 ms
    expect(curves.p50[1]).toBeNull();
  });

  test("merges several seconds into one point, with stable bucket boundaries", () => {
    const seconds = new Map([row(12, 6, 0, 1, 6), row(13, 0, 3, 1, 3)]);
    const [now, later] = [timeSeriesOf([seconds], 20, 9, 3), timeSeriesOf([seconds], 22, 9, 3)];
    expect(now.x).toEqual([12, 15, 18]);
    expect(now.requests[0]?.[0]).toBe(2);
    expect(later.x.every((at) => at % 3 === 0)).toBe(true);
  });

  test("summaryOf() averages the last ten seconds of all nodes", () => {
    const nodes = [new Map([row(10, 500, 0, 900, 500), row(11, 30, 0, 1, 30)]), new Map([row(20, 20, 5, 1, 20)])];
    expect(summaryOf(nodes, 20).requests).toBe(5);
    expect(summaryOf(nodes, 20).p99).toBeLessThan(1.5);
  });

  test("percentileOf() is accurate to one histogram bucket", () => {
    for (const ms of [0.2, 3, 47, 900]) {
      const buckets = new Array<number>(32).fill(0);
      buckets[bucketOf(ms)] = 10;
      expect(percentileOf(buckets, 0.5)).toBeGreaterThan(ms / 1.5);
      expect(percentileOf(buckets, 0.5)).toBeLessThan(ms * 1.5);
    }
  });
});

test("formatName() decodes UTF-8 and escapes other bytes", () => {
  for (const text of ["menu/tea", "þing", "<b>"]) expect(formatName(nameOf(text))).toBe(text);
  expect(formatName("a\xff")).toBe("a\\xff");
  expect(formatKey({ tuple: ["order", 7, null] })).toBe("order / 7 / null");
});

test("locksIn() lists the holder and the waiters, oldest first", () => {
  const lease = (id: string, name: string, created: number): object => ({
    id,
    ttl: 9,
    keyCount: 1,
    keys: [{ name, created }],
  });
  const leases = [lease("16", "door/10", 8), lease("17", "door/11", 5), lease("18", "config", 1)];
  expect([...locksIn({ leases, total: 3 } as Parameters<typeof locksIn>[0])]).toEqual([
    [
      "door",
      [
        { lease: "17", created: 5 },
        { lease: "16", created: 8 },
      ],
    ],
  ]);
});

test("isStraggler() compares a task with the median of its peers", () => {
  const tasks = [0.8, 0.1, 0.9, 0.7].map((fraction) => ({ executor: "", task: "", attempt: "", records: 0, fraction }));
  expect(tasks.map((task) => isStraggler(task, tasks))).toEqual([false, true, false, false]);
});

test("fileUrl() names the same file after a browser has normalized it", () => {
  for (const path of ["box/a b/é.txt", "box/../secret/a", "box/./a", "box/a/..", "box/%2e%2e/a"]) {
    const { pathname } = new URL(fileUrl(path), "http://node");
    expect(decodeURIComponent(pathname)).toBe(`/_althing/v1/files/${path}`);
  }
});
