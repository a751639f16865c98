import { expect, test } from "vitest";
import { Budget } from "./budget.ts";
import { MemoryPool } from "./memory-pool.ts";
import { VALUE_BYTES_MAX } from "./size-limits.ts";

const PIECE = "x".repeat(1024 * 1024);

test("the sessions of a node share one limit for the strings that they retain", () => {
  const pool = MemoryPool.unlimited();
  const budgets = Array.from({ length: 5 }, () => new Budget({ pool }));
  const pieces = Array.from({ length: VALUE_BYTES_MAX / PIECE.length / 2 }, () => PIECE);
  for (const { strings } of budgets) strings.join(pieces);
  const owners = (): readonly number[] =>
    pool.joinedStrings.map(({ owner }) => budgets.findIndex(({ strings }) => strings === owner));
  expect(owners()).toEqual([3, 4]);
  budgets[4]?.strings.clear();
  expect(owners()).toEqual([3]);
});

test("a scan retains only its last strings", () => {
  const pool = MemoryPool.unlimited();
  const { strings } = new Budget({ pool });
  for (let i = 0; i < 20; i++) strings.join([PIECE, String(i)]);
  expect(pool.joinedStrings.map(({ pieces }) => Number(pieces[1]))).toEqual([12, 13, 14, 15, 16, 17, 18, 19]);
});
