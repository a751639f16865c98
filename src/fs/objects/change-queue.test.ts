import { expect, test } from "vitest";
import { AlthingError } from "../../base/errors.ts";
import type { Database } from "../../database/database.ts";
import { sleep } from "../../ports/clock.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import type { NameTree } from "../namespace/name-tree.ts";
import { ChangeQueue } from "./change-queue.ts";

const COMMIT_MS = 16;

function rig() {
  const clock = new ManualClock();
  const sizes: number[] = [];
  const queue = new ChangeQueue({
    verify: () => Promise.resolve(),
    clock,
    database: {
      speculative: () => ({ forget: () => undefined }),
      transaction: async (work: (tx: unknown) => Promise<unknown>) => {
        const result = await work({});
        await sleep(clock, COMMIT_MS);
        return result;
      },
    } as unknown as Database<Uint8Array>,
    names: {} as NameTree, // nothing is removed
    load: async (_, needs) => void sizes.push(needs.length),
    requireSessions: async () => undefined,
    pending: { check: () => Promise.resolve(), watch: () => undefined },
    contents: { release: () => undefined, requestAudit: () => undefined },
    removeGarbage: () => undefined,
  });
  /** A client that sends its next change a moment after it has got the result of the last one. */
  const client = async (changes: number, firstMs: number): Promise<void> => {
    await sleep(clock, firstMs);
    for (let i = 0; i < changes; i++) {
      await queue.submit({ objects: [], run: () => Promise.resolve() });
      await sleep(clock, 1);
    }
  };
  return { clock, sizes, client, queue };
}

test("fs-write/gather: clients that got their results together send the next changes together with the others", async () => {
  const { clock, sizes, client } = rig();
  const clients = Promise.all([client(3, 0), client(3, 0), client(3, 5), client(3, 5)]);
  await clock.advance(6 * COMMIT_MS);
  await clients;
  expect(sizes).toEqual([1, 3, 4, 4]);
});

test("fs-write/gather: a single client never waits", async () => {
  const { clock, sizes, client } = rig();
  const alone = client(5, 0);
  await clock.advance(5 * (COMMIT_MS + 1));
  await alone;
  expect(sizes).toEqual([1, 1, 1, 1, 1]);
  expect(clock.timerCount).toBe(0);
});

test("fs-write/bisect-failure: on a full disk, a deletion does not fail with the write in its batch", async () => {
  const { clock, queue } = rig();
  const runs = [() => Promise.reject(new AlthingError("DISK_FULL", "Cannot write")), () => Promise.resolve()];
  const outcomes = Promise.allSettled(runs.map((run) => queue.submit({ objects: [], run })));
  await clock.advance(2 * COMMIT_MS);
  expect((await outcomes).map(({ status }) => status)).toEqual(["rejected", "fulfilled"]);
});
