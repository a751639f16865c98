import { expect, test } from "vitest";
import { expiredBackups } from "./retention.ts";

/** One backup per millisecond. A capital letter is a full backup. */
const expired = (ids: string, retainMs: number, nowMs = 100): string =>
  expiredBackups(
    Array.from(ids, (id, i) => ({ id, parent: id < "a" ? null : ids.charAt(i - 1), takenAtMs: i })),
    { retainMs, nowMs },
  ).join("");

test("expiredBackups() returns whole chains, the newest backup first (retention/whole-chains)", () => {
  expect([6, 5, 4, 2, 1].map((retainMs) => expired("AbcDefGh", retainMs))).toEqual(["", "", "cbA", "cbA", "feDcbA"]);
});

test("expiredBackups() keeps the newest chain (retention/keeps-newest)", () => {
  expect([expired("Abc", 0), expired("AbCd", 0), expired("", 0)]).toEqual(["", "bA", ""]);
});

test("expiredBackups() keeps a parent that is older than another full backup (retention/whole-chains)", () => {
  const manifests = [null, null, "0"].map((parent, i) => ({ id: String(i), parent, takenAtMs: i }));
  expect(expiredBackups(manifests, { retainMs: 0, nowMs: 2 })).toEqual(["1"]);
});

test("expiredBackups() keeps the chain before a damaged manifest (retention/whole-chains)", () => {
  const manifests = [null, null, "damaged"].map((parent, i) => ({ id: String(i), parent, takenAtMs: i }));
  expect(expiredBackups(manifests, { retainMs: 0, nowMs: 2 })).toEqual(["0"]);
});

test("expiredBackups() counts only the time that has certainly passed (cluster-time/majority)", () => {
  expect([0, 3, 4].map((nowMs) => expired("AbcDefGh", 1, nowMs))).toEqual(["", "", "cbA"]);
});

test("expiredBackups() returns only as many as fit into a row, the newest first", () => {
  const ids = expired(`A${"b".repeat(44_999)}cD`, 0, 50_000);
  expect([ids.length, ids[0]]).toEqual([10_000, "c"]);
});
