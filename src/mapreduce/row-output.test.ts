import { expect, test } from "vitest";
import { utf8 } from "../base/bytes.ts";
import type { JobStorage } from "./job-storage.ts";
import { type OutputRow, reasonWithRows, storeRows } from "./row-output.ts";

/** A storage with these files, whose bytes come in pages of three. */
function filesOf(texts: readonly string[]): JobStorage {
  const files = {
    list: () => Promise.resolve(texts.map((_, i) => ({ path: String(i), size: 0, version: "" }))),
    read: async function* ({ path }: { readonly path: string }) {
      const bytes = utf8(texts[Number(path)] ?? "");
      for (let at = 0; at < bytes.length; at += 3) yield await Promise.resolve(bytes.subarray(at, at + 3));
    },
  };
  return files as unknown as JobStorage; // nothing else is called
}

const stored = async (texts: readonly string[], rows: OutputRow[]): Promise<void> => {
  await storeRows(filesOf(texts), "", '["n"]', (batch) => Promise.resolve(void rows.push(...batch)));
};

test("each line becomes a row below the prefix", async () => {
  const rows: OutputRow[] = [];
  await stored(['{"key":"ü","value":1}\n{"key":["a",2],"value":{"x":null}}\n', "", '{"key":3}\n'], rows);
  expect(rows).toEqual([
    [["n", "ü"], 1],
    [["n", "a", 2], { x: null }],
    [["n", 3], null],
  ]);
});

test("Y1 a record that fits into no row keeps all the others out", async () => {
  const good = '{"key":1,"value":1}\n'.repeat(2_000); // several transactions
  for (const [bad, why] of [
    ["7\n", /the record has no key/],
    ['{"key":{"a":1},"value":1}\n', /Cannot store a row/],
    [`{"key":"${"x".repeat(2_000)}","value":1}\n`, /Cannot store a row/],
  ] as const) {
    const rows: OutputRow[] = [];
    await expect(stored([good, bad], rows)).rejects.toThrow(why);
    expect(rows).toEqual([]);
  }
});

test("Y3 the reason says that no row is left only if that is known", async () => {
  const reasonIf = (isLeft: Promise<boolean>): Promise<string> =>
    reasonWithRows(new Error("Cannot"), { exists: () => isLeft }, '["n"]');
  expect(await reasonIf(Promise.resolve(false))).toBe("Cannot. No row was written");
  expect(await reasonIf(Promise.resolve(true))).toContain('output is in keyspace:["n"]');
  expect(await reasonIf(Promise.reject(new Error("no answer")))).toContain('output may be in keyspace:["n"]');
});
