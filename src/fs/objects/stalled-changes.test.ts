/** fs-write/stall: one tablet has no quorum. The queue without faults: `change-queue.test.ts`. */
import { expect, test } from "vitest";
import { AlthingError } from "../../base/errors.ts";
import type { TabletRequest } from "../../txn/tablet-protocol.ts";
import { ObjectWorld } from "../testing/object-world.ts";
import { references } from "./references.ts";

const isStuck = (key: Uint8Array): boolean => String.fromCharCode(...key).includes("stuck");
const readsStuck = (request: TabletRequest): boolean => request.type === "read" && request.keys.some(isStuck);

async function open() {
  const world = new ObjectWorld({ tuning: { blobBytes: 4 } });
  await world.bucket();
  await world.bucket("other");
  const outcomes: string[] = [];
  const note = (name: string, change: Promise<unknown>): void =>
    void change.then(
      () => outcomes.push(name),
      (error: unknown) => outcomes.push(`${name} ${error instanceof AlthingError ? error.code : String(error)}`),
    );
  /** The outcomes of the changes that end in this time. */
  const within = async (ms: number): Promise<readonly string[]> => {
    await world.cluster.pass(ms);
    return outcomes.splice(0);
  };
  return { world, link: world.cluster.link, note, within };
}

test("a change whose rows are unavailable fails alone, and its retries delay no other change", async () => {
  const { world, link, note, within } = await open();
  link.onSend = (request) => (readsStuck(request) ? "lost" : undefined);
  for (const key of ["a", "stuck", "b"]) note(key, world.put(key, "first"));
  expect(await within(4_600)).toEqual(["a", "b"]);
  const failures: string[] = [];
  for (let i = 0; i < 8; i++) {
    note("stuck", world.put(`stuck${i}`, "again"));
    note("c", world.put("c", "again"));
    expect(await within(100)).toEqual(["c"]);
    failures.push(...(await within(7_000)));
  }
  failures.push(...(await within(35_000)));
  expect(failures).toEqual(Array.from({ length: 9 }, () => "stuck TXN_TIMEOUT"));

  link.sent.length = 0;
  for (const key of ["d", "e", "f"]) note(key, world.put(key, "after"));
  expect(await within(100)).toEqual(["d", "e", "f"]);
  expect(link.sent.filter(({ type }) => type === "read").length, "no probe after the stall").toBeLessThan(3);
});

test("the changes of an abandoned transaction run once, and in the order of each object", async () => {
  const { world, link, note, within } = await open();
  await world.until(world.put("stuck", "source"));
  link.onSend = (request) => (readsStuck(request) ? "lost" : undefined);
  note("copy", world.store.copy(world.nameOf("stuck"), world.nameOf("a"), {}));
  note("put", world.put("a", "last"));
  note("b", world.put("b", "once", { conditions: { ifNoneMatch: "*" } }));
  expect(await within(5_000)).toEqual(["b"]);
  note("delete", world.store.delete(world.nameOf("b")));
  expect(await within(100)).toEqual(["delete"]);
  link.onSend = () => undefined;
  expect((await within(35_000)).toSorted()).toEqual(["copy", "put"]);
  expect(await world.text("a")).toBe("last");
  await expect(world.text("b")).rejects.toMatchObject({ code: "NOT_FOUND" });
});

test("a transaction that may have committed is not repeated, and blocks only its own objects", async () => {
  const { world, link, note, within } = await open();
  let commits = 0;
  link.onSend = ({ type }) => (type === "one-phase-commit" && ++commits === 1 ? "lost-response" : undefined);
  note("first", world.put("a", "first"));
  await within(10);
  note("second", world.put("a", "second"));
  note("other", world.put("a", "other", { bucket: "other" }));
  expect(await within(4_600)).toEqual(["other"]);
  expect(await within(60_000)).toEqual(["first OUTCOME_UNKNOWN", "second"]);
  expect([commits, await world.text("a")]).toEqual([3, "second"]);
});

test("blob-audit/past-failure: a scan of the references lists those behind a tablet that fails", async () => {
  const world = new ObjectWorld({ tuning: { blobBytes: 4 } });
  await world.bucket();
  const keys = Array.from({ length: 40 }, (_, i) => `file ${i}`);
  await world.until(Promise.all(keys.map((key) => world.put(key, "8 bytes."))));
  const { db, link } = world.cluster;
  let pages = 0;
  link.onSend = (request) => (request.type === "scan" && !request.reverse && pages++ > 0 ? "lost" : undefined);
  const listed = new Set<number>();
  const scan = async (): Promise<void> => {
    for await (const page of references(db, link.clock)) for (const { first } of page) listed.add(first);
  };
  await expect(world.until(scan(), 120_000)).rejects.toMatchObject({ code: "TXN_TIMEOUT" });
  expect(listed.size).toBe(keys.length);
});
