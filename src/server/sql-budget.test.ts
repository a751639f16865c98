import { expect, test } from "vitest";
import { defaultLimits, type Limits } from "../config/limits.ts";
import { memoryBudget } from "../host/memory-budget.ts";
import { sqlSizes } from "./sql-budget.ts";

const MB = 2 ** 20;

test.for<readonly [string, container: number, heap: number, Partial<Limits>, expected: readonly number[]]>([
  ["a large machine", 0, 4_096, {}, [1_024, 1_600, 16, 8]],
  ["a container without a limit", 2 ** 44, 4_096, {}, [1_024, 1_600, 16, 8]],
  ["a small heap", 0, 256, {}, [64, 160, 1, 1]],
  ["a small container", 512, 256, {}, [64, 171, 1, 2]],
  ["a small container with a heap limit that it cannot hold", 512, 4_096, {}, [64, 171, 1, 2]],
  ["a configured budget", 0, 4_096, { memoryBytesMax: 2_048 * MB }, [256, 683, 7, 8]],
  ["configured threads", 0, 256, { queryThreadsMax: 4, scanThreadsMax: 3 }, [64, 352, 4, 3]],
])("memory-budget/follows-limit: %s with 32 cores", ([, container, heap, given, expected]) => {
  const limits = { ...defaultLimits, ...given };
  const machine = { containerBytes: container * MB, physicalBytes: 65_536 * MB, heapBytes: heap * MB };
  const sizes = sqlSizes(limits, memoryBudget(limits.memoryBytesMax, machine), 32);
  const megabytes = [sizes.bytesMax, sizes.threadHeapBytesMax].map((bytes) => Math.round(bytes / MB));
  expect([...megabytes, sizes.queryThreads, sizes.scanThreads]).toEqual(expected);
});
