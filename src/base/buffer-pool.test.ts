import { expect, test } from "vitest";
import { BufferPool } from "./buffer-pool.ts";

test("buffer-pool/single-owner: a buffer is reused once after its release, and foreign arrays never", () => {
  const pool = new BufferPool({ bufferBytes: 100, maxIdle: 8 });
  const first = pool.acquire(60);
  expect(pool.acquire(60).buffer).not.toBe(first.buffer);
  pool.release(first.subarray(10));
  pool.release(first);
  pool.release(new Uint8Array(100));
  expect(pool.acquire(100).buffer).toBe(first.buffer);
  expect(pool.acquire(100).buffer).not.toBe(first.buffer);
});

test("BufferPool allocates other lengths exactly, and retains at most maxIdle buffers", () => {
  const pool = new BufferPool({ bufferBytes: 100, maxIdle: 2 });
  expect([24, 25, 100, 101].map((length) => pool.acquire(length).buffer.byteLength)).toEqual([24, 100, 100, 101]);
  const used = [1, 2, 3].map(() => pool.acquire(50).fill(1));
  for (const bytes of used) pool.release(bytes);
  expect([1, 2, 3].map(() => pool.acquire(50)[0])).toEqual([1, 1, 0]);
});
