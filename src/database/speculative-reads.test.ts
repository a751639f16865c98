import { describe, expect, it } from "vitest";
import type { TransactionService } from "../txn/transaction-service.ts";
import { openDatabase } from "./database.ts";
import { MemoryCluster } from "./testing/memory-database.ts";

function rig(splits: readonly string[], serviceOf = (gateway: TransactionService) => gateway) {
  const site = new MemoryCluster(splits);
  site.link.readsNow = false; // so that reads are sent
  const random = { unit: () => 0.5, below: () => 0, bytes: (length: number) => new Uint8Array(length) };
  const speculative = openDatabase(serviceOf(site.gateway), { clock: site.link.clock, random }).speculative();
  /** Stores the value of "folder" in the key, and counts new keys. Resolves with what the key had. */
  const put = (key: string): Promise<unknown> =>
    site.until(
      speculative.transaction(async (tx) => {
        const [folder = "none", count = 0, before] = await tx.getMany(["folder", "count", key]);
        tx.put(key, folder);
        tx.put("count", Number(count) + (before === undefined ? 1 : 0));
        return before;
      }),
    );
  const sentBy = async (work: () => Promise<unknown>): Promise<readonly string[]> => {
    site.link.sent.length = 0;
    await work();
    return site.link.sent.map(({ type }) => type);
  };
  const warmUp = async (): Promise<void> => {
    await site.until(site.db.put("folder", "one"));
    for (let i = 0; i < 5; i++) await put(`old ${i}`);
  };
  return { site, speculative, put, sentBy, warmUp, get: (key: string) => site.until(site.db.get(key)) };
}

describe.each([
  ["one tablet", []],
  ["three tablets", ["d", "g"]],
])("GuessedReads in %s", (_, splits) => {
  it("reads nothing as long as the keys are new", async () => {
    const { put, sentBy, warmUp, get } = rig(splits);
    await warmUp();
    for (let i = 0; i < 5; i++) expect(await sentBy(() => put(`new ${i}`))).not.toContain("read");
    expect([await get("new 4"), await get("count")]).toEqual(["one", 10]);
  });

  it("guessed-read/validated-at-commit: finds a key that it took for new, and a row that another client has changed", async () => {
    const { site, put, warmUp, get } = rig(splits);
    await warmUp();
    expect(await put("old 0")).toBe("one");
    expect(await get("count")).toBe(5);
    await site.until(site.db.put("folder", "two"));
    await put("new");
    expect([await get("new"), await get("count")]).toEqual(["two", 6]);
  });

  it("guessed-read/validated-at-commit: neither returns nor throws what it has only guessed", async () => {
    const { site, speculative, warmUp, get } = rig(splits);
    await warmUp();
    await site.until(site.db.put("folder", "two"));
    expect(await site.until(speculative.transaction((tx) => tx.get("folder")))).toBe("two");
    await warmUp();
    await site.until(speculative.transaction(async (tx) => tx.put("copy", (await tx.get("old 0")) ?? "missing")));
    expect(await get("copy")).toBe("one");
  });

  it("guessed-read/validated-at-commit: checks a key that it took for missing, and did not write", async () => {
    const { site, speculative, sentBy, warmUp, get } = rig(splits);
    await site.until(site.db.put("taken", "yes"));
    await warmUp();
    const copy = (key: string) => () =>
      site.until(speculative.transaction(async (tx) => tx.put("count", (await tx.getMany(["count", key]))[1] ?? "no")));
    expect(await sentBy(copy("free"))).not.toContain("read");
    expect(await get("count")).toBe("no");
    await copy("taken")();
    expect(await get("count")).toBe("yes");
  });

  it("guessed-read/validated-at-commit, guessed-read/first-read-only: reads a key that the function needs, or looks for later", async () => {
    const { site, speculative, put, warmUp } = rig(splits);
    await warmUp();
    const needing = speculative.transaction(async (tx) => {
      if ((await tx.get("old 0")) === undefined) throw new Error("it is missing");
      tx.put("old 0", "one");
    });
    await site.until(needing);
    for (let i = 0; i < 5; i++) await put(`new ${i}`);
    const seen: unknown[] = [];
    const later = speculative.transaction(async (tx) => {
      await tx.get("folder");
      seen.push(await tx.get("old 1"));
      tx.put("old 1", "one");
    });
    await site.until(later);
    expect(seen).toEqual(["one"]);
  });
});

it("gives up guessing while keys are replaced, and begins again when they are new", async () => {
  const { put, sentBy, warmUp } = rig([]);
  await warmUp();
  for (const key of ["old 0", "old 1"]) await put(key);
  for (const key of ["old 2", "old 3"]) expect(await sentBy(() => put(key))).toEqual(["read", "one-phase-commit"]);
  for (const key of ["a", "b"]) await put(key);
  expect(await sentBy(() => put("c"))).toEqual(["one-phase-commit"]);
});

it("guessed-read/validated-at-commit: never guesses through a gateway that would not look whether a key is new", async () => {
  const { put, sentBy, warmUp } = rig([], (gateway) => ({
    limits: gateway.limits,
    begin: (how) => gateway.begin(how),
  }));
  await warmUp();
  expect(await sentBy(() => put("new"))).toContain("read");
});
