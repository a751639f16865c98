import { expect, test } from "vitest";
import { timestamp } from "../../base/timestamp.ts";
import { expiredBackups } from "./retention.ts";

/** One backup per millisecond. A capital letter is a full backup. */
const expired = (ids: string, retainMs: number): string =>
  expiredBackups(
    Array.from(ids, (id, i) => ({ id, parent: id < "a" ? null : ids.charAt(i - 1), to: timestamp(1_000 * i) })),
    retainMs,
  ).join("");

test("expiredBackups() returns whole chains, the newest backup first (retention/whole-chains)", () => {
  expect([6, 5, 4, 2, 1].map((retainMs) => expired("AbcDefGh", retainMs))).toEqual(["", "", "cbA", "cbA", "feDcbA"]);
});

test("expiredBackups() keeps the newest chain (retention/keeps-newest)", () => {
  expect([expired("Abc", 0), expired("AbCd", 0), expired("", 0)]).toEqual(["", "bA", ""]);
});
