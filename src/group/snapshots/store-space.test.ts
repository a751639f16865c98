import { expect, test } from "vitest";
import { StoreSpace } from "./store-space.ts";

/** `spareBytes`: free space above the reserve. */
function logOf(spareBytes: number): ConstructorParameters<typeof StoreSpace>[0] {
  const wal = {
    hasSpaceFor: (newBytes: number, reusable: number) => spareBytes + reusable - newBytes >= 0,
    isSpaceNeeded: false,
    noteRejection: (): void => {
      wal.isSpaceNeeded = true;
    },
  };
  return wal;
}

function spaceOf(spareBytes: number, reusableBytes?: number): StoreSpace {
  const wal = logOf(spareBytes);
  return new StoreSpace(wal, reusableBytes === undefined ? {} : { reusableBytes: () => reusableBytes });
}

test("new data is rejected while there is still space for what was accepted (store-space/keep-reserve)", () => {
  const space = spaceOf(1_000);
  expect(space.isFull).toBe(false);
  expect(space.hasSpaceFor(500)).toBe(true); // once in the log, once in the store
  expect(space.hasSpaceFor(501)).toBe(false);
  expect(spaceOf(-1).isFull).toBe(true);
});

test("what it takes to delete all data is kept free (store-space/keep-reserve)", () => {
  const space = new StoreSpace(logOf(1_000), { deletionBytes: () => 800 });
  expect([space.isFull, space.hasSpaceFor(100), space.hasSpaceFor(101)]).toEqual([false, true, false]);
});

test("space inside the store's file counts as free space (store-space/free-pages-count)", () => {
  expect(spaceOf(-100, 99).isFull).toBe(true);
  expect(spaceOf(-100, 100).isFull).toBe(false);
  expect(spaceOf(-100, 300).hasSpaceFor(100)).toBe(true);
  expect(spaceOf(-100, 300).hasSpaceFor(101)).toBe(false);
});

test("after a checkpoint that found no space, nothing new is accepted until one is written (store-space/checkpoint-first)", () => {
  const space = spaceOf(1_000, 1_000);
  space.checkpointEnded(false);
  expect(space.isFull).toBe(true);
  space.checkpointEnded(true);
  expect(space.isFull).toBe(false);
});

test("after a write that was too large, all stores on the disk want space, and take smaller writes (store-space/reclaim-on-reject)", () => {
  const wal = logOf(1_000);
  const [space, other] = [new StoreSpace(wal, {}), new StoreSpace(wal, {})];
  expect([space.admits(500), other.needsReclaim]).toEqual([true, false]);
  expect([space.admits(501), other.needsReclaim]).toEqual([false, true]);
  expect([space.admits(500), space.isFull]).toEqual([true, false]);
});
