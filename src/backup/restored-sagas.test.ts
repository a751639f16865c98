import { expect, test } from "vitest";
import { fromUtf8, utf8 } from "../base/bytes.ts";
import { decodeTuple, encodeTuple } from "../keyspace/tuple.ts";
import { RESTORE_MARK } from "../saga/journals/restore-mark.ts";
import { SAGA_SPACE } from "../saga/namespace.ts";
import type { KeyspaceRows } from "./keyspace-rows.ts";
import { RestoredSagas } from "./restored-sagas.ts";

const SHOP = `${SAGA_SPACE} shop`;
const keys: readonly (readonly string[])[] = [
  ["a"],
  [SAGA_SPACE, "dispatch", "worker", "w"],
  [SAGA_SPACE, "run", "1"],
  [SAGA_SPACE, "state", "1"],
  [`${SAGA_SPACE} idle`, "channel", "0"],
  [SHOP, RESTORE_MARK],
  [SHOP, "run", "2"],
  ["z"],
];

async function restored(sagas: RestoredSagas): Promise<readonly string[]> {
  const rows: KeyspaceRows = async function* (visitor) {
    for (const key of keys.map((one) => encodeTuple(one))) yield visitor(key, key.length, utf8("7"), 0, 1);
  };
  const seen: string[] = [];
  const pages = sagas.rowsOf(rows)((key, length, bytes, start, end) => {
    seen.push(`${decodeTuple(key.subarray(0, length)).map(String).join("/")}=${fromUtf8(bytes.subarray(start, end))}`);
  });
  for await (const _ of pages) continue;
  return seen;
}

test("restore-hold/until-released: each namespace with runs gets one mark, in key order", async () => {
  const sagas = new RestoredSagas(99, true);
  const others = keys.map((key) => `${key.join("/")}=7`);
  const mark = (space: string): string => `${space}/${RESTORE_MARK}=99`;
  expect(await restored(sagas)).toEqual(others.with(5, mark(SHOP)).toSpliced(2, 0, mark(SAGA_SPACE)));
  expect([...sagas.marked]).toEqual(["default", "shop"]);
});

test("a recovery adds no mark, and lists those of an earlier restore", async () => {
  const sagas = new RestoredSagas(99, false);
  expect(await restored(sagas)).toEqual(keys.map((key) => `${key.join("/")}=7`));
  expect([...sagas.marked]).toEqual(["shop"]);
});
