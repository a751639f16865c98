import { expect, test } from "vitest";
import { HeapSlots, SharedHeap } from "./shared-heaps.ts";

const MB = 2 ** 20;

function threadIn(slots: HeapSlots) {
  const slot = slots.take();
  expect.assert(slot !== undefined);
  const heap = { liveMb: 0, garbageMb: 0, collections: 0 };
  const shared = new SharedHeap(slot, {
    usedBytes: () => (heap.liveMb + heap.garbageMb) * MB,
    collect: () => Object.assign(heap, { garbageMb: 0, collections: heap.collections + 1 }),
  });
  const grow = (liveMb: number, garbageMb: number): boolean => {
    Object.assign(heap, { liveMb, garbageMb });
    return shared.isFull();
  };
  return { slot, heap, shared, grow };
}

test("shared-heaps/one-limit: garbage is collected, and only a thread above an equal share is full", () => {
  const slots = new HeapSlots(2, 100 * MB);
  const [a, b] = [threadIn(slots), threadIn(slots)];
  expect([a.grow(10, 60), a.heap.collections]).toEqual([false, 0]);
  expect([b.grow(60, 10), b.heap.collections]).toEqual([false, 1]); // the garbage of `a` does not count
  expect([b.grow(61, 10), b.heap.collections]).toEqual([false, 1]);
  expect([a.grow(45, 0), a.heap.collections]).toEqual([false, 1]);
  expect(b.grow(80, 0)).toBe(true);
  slots.release(a.slot);
  expect(b.grow(95, 20)).toBe(false);
});

test("an idle thread collects its garbage only if it has more than an equal share", () => {
  const { heap, shared, grow } = threadIn(new HeapSlots(2, 100 * MB));
  for (const [garbageMb, left] of [
    [30, 30],
    [60, 0],
  ] as const) {
    grow(10, garbageMb);
    shared.onIdle();
    expect(heap.garbageMb).toBe(left);
  }
});
