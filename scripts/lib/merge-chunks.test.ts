import { describe, expect, it } from "vitest";
import { type Chunk, mergeChunks } from "./merge-chunks.ts";

function chunk(fileName: string, kilobytes: number, rest: Partial<Chunk> = {}): Chunk {
  return { fileName, code: "x".repeat(kilobytes * 1_000), isEntry: false, imports: [], dynamicImports: [], ...rest };
}

/** Both entry points use `shared`, and only `a` uses `extra`. */
function groupsWith(extra: Chunk, ...others: readonly Chunk[]): readonly string[] {
  const chunks = [
    chunk("a", 100, { isEntry: true, imports: ["shared", "extra"] }),
    chunk("b", 100, { isEntry: true, imports: ["shared"] }),
    chunk("shared", 100),
    extra,
    ...others,
  ];
  const names = (group: readonly Chunk[]): string =>
    group
      .map(({ fileName }) => fileName)
      .sort()
      .join();
  return mergeChunks(chunks, () => 1).map(names);
}

describe("merging chunks", () => {
  it("gives a start a little unused code to save another one a file, but not much", () => {
    expect(groupsWith(chunk("extra", 1))).toEqual(["extra,shared"]);
    expect(groupsWith(chunk("extra", 100))).toEqual(["shared", "extra"]);
  });

  it("gives no start an external module or an import() (merge-chunks/no-new-imports)", () => {
    expect(groupsWith(chunk("extra", 1, { imports: ["node:fs"] }))).toEqual(["shared", "extra"]);
    expect(groupsWith(chunk("extra", 1, { dynamicImports: ["lazy"] }), chunk("lazy", 1))).toEqual(["shared", "extra"]);
  });
});
