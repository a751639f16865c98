/** job-join/as-sql: both joins against nested loops. */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join as joinPath } from "node:path";
import { afterAll, expect, test } from "vitest";
import { Prng } from "../base/prng.ts";
import { broadcastJoin, byteLines, csv, join, jsonl, run } from "../mapreduce.ts";

interface Row {
  readonly id: number;
  readonly key: string | number | null;
}

const random = new Prng(7);
const rowsWith = (keys: readonly Row["key"][]): readonly Row[] =>
  Array.from({ length: 40 }, (_, id) => ({ id, key: keys[id < keys.length ? id : random.below(keys.length)] ?? null }));
const lefts = rowsWith([null, "", "é", 7, "left", "a\0"]);
const rights = rowsWith([null, "", "é", "7", "right", "a"]);
const linesOf = (rows: readonly Row[]): string => rows.map((row) => `${JSON.stringify(row)}\n`).join("");
const directory = await mkdtemp(joinPath(tmpdir(), "althing-join-"));
const file = joinPath(directory, "right.jsonl");
await writeFile(file, linesOf(rights));
afterAll(() => rm(directory, { recursive: true }));

function nestedLoops(type: string): readonly string[] {
  const matches = (a: Row, b: Row): boolean => a.key !== null && b.key !== null && `${a.key}` === `${b.key}`;
  const alone = (rows: readonly Row[], others: readonly Row[], side: string): readonly Row[] =>
    type === side || type === "full" ? rows.filter((row) => !others.some((other) => matches(row, other))) : [];
  return [
    ...lefts.flatMap((left) => rights.filter((right) => matches(left, right)).map(({ id }) => `${left.id}\t${id}`)),
    ...alone(lefts, rights, "left").map(({ id }) => `${id}\t-`),
    ...alone(rights, lefts, "right").map(({ id }) => `-\t${id}`),
  ].sort();
}

const sides = { left: jsonl<Row>(), right: jsonl<Row>(file), leftKey: (row: Row) => row.key };
const sorted = (text: string): readonly string[] => text.trimEnd().split("\n").sort();

test.each(["inner", "left", "right", "full"] as const)("join() of type %s", async (type) => {
  const joined = join({
    ...sides,
    type,
    rightKey: (row) => row.key,
    select: (left, right, emit) => emit(left?.id ?? "-", right?.id ?? "-"),
  });
  const { text } = await run(joined, { inline: true, inputs: [linesOf(lefts), linesOf(rights)] });
  expect(sorted(text)).toEqual(nestedLoops(type));
});

test.each(["inner", "left"] as const)("broadcastJoin() of type %s", async (type) => {
  const joined = broadcastJoin({
    ...sides,
    type,
    rightKey: (row) => row.key,
    select: (left, right, emit) => emit(left.id, right?.id ?? "-"),
  });
  expect(sorted((await run(joined, { inline: true, input: linesOf(lefts) })).text)).toEqual(nestedLoops(type));
});

test("join() preserves the bigint fields that Parquet has beyond 2^53", async () => {
  type Big = { readonly id: bigint; readonly name: string };
  const big = { left: jsonl<Big>(), right: jsonl<Big>(), leftKey: ({ id }: Big) => id, rightKey: ({ id }: Big) => id };
  const joined = join({ ...big, select: (left, right, emit) => emit(left.id + right.id, right.name) });
  const rows = [2n ** 60n, 2n ** 60n + 1n].map((id) => ({ id, name: "i7" }));
  const { records } = await run(joined, { inline: true, inputs: [rows, rows.slice(1)] });
  expect(records).toEqual([[2n ** 61n + 2n, "i7"]]);
});

test("a join rejects what it cannot do", async () => {
  const select = (_left: unknown, _right: unknown, emit: (key: string) => void): void => emit("");
  const options = { ...sides, rightKey: () => "", select };
  expect(() => broadcastJoin({ ...options, type: "full" as "left" })).toThrow("one of inner, left");
  expect(() => broadcastJoin({ ...options, right: jsonl("a.gz") })).toThrow("one uncompressed file");
  expect(() => join({ ...options, right: byteLines() })).toThrow("strings or objects");
  expect(() => join({ ...options, select: (_left) => undefined })).toThrow("must declare `emit`");
  const unreadable = broadcastJoin({ ...options, right: csv(file, { separator: ":" }) });
  await expect(run(unreadable, { inline: true, input: "" })).rejects.toThrow(`of ${file}`);
});

test("an I/O error of broadcastJoin() fails only the attempt, unless the file is missing", async () => {
  const runWith = (path: string): Promise<unknown> => {
    const options = { ...sides, right: jsonl<Row>(path), rightKey: (row: Row) => row.key };
    return run(broadcastJoin({ ...options, select: (left, _, emit) => emit(left.id) }), { inline: true, input: "" });
  };
  await expect(runWith(directory)).rejects.toMatchObject({ code: "DISK_FAILED" }); // JOB_FAILED is not retried
  await expect(runWith(`${file}.missing`)).rejects.toMatchObject({ code: "JOB_FAILED" });
});
