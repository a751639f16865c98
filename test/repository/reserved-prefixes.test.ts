/** inheritance/complete: each reserved prefix that the source names is either inherited by a branch or cut. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { filesBelow, root } from "../../scripts/lib/repository.ts";
import { rangesOverlap } from "../../src/keyspace/key-range.ts";
import { inheritance, rangeOfPrefix } from "../../src/node/branches/inheritance.ts";

const TABLE = "src/node/branches/inheritance.ts";
const listed = [...inheritance.inherited, ...inheritance.cut];

const textOf = (path: string): string => readFileSync(join(root, path), "utf8");
const sources = filesBelow("src", (path) => /(?<!\.test)\.ts$/.test(path) && !/\/testing\/|^src\/cli\//.test(path))
  .filter((path) => path !== TABLE)
  .map((path) => ({ path, text: textOf(path) }));

/** Finds a reserved prefix as a key, as a constant for its first part, or as a database number of the catalog. */
function prefixesIn(path: string, text: string): (string[] | number)[] {
  const strings = (list: string): string[] => [...list.matchAll(/"([^"]*)"/g)].map(([, part = ""]) => part);
  const constants = [...text.matchAll(/const ([A-Z_]+)(?:: \w+)? = \[?("(?:althing [a-z ]+|fs)"(?:, "\w+")*)/g)];
  const keys = [...text.matchAll(/\[("(?:althing [a-z]+|fs)"(?:, "\w+")*)[,\]]/g)].map(([, list = ""]) =>
    strings(list),
  );
  for (const [, name = "", list = ""] of constants) {
    keys.push(strings(list));
    for (const [, rest = ""] of text.matchAll(new RegExp(String.raw`\[(?:\.\.\.)?${name}((?:, "\w+")+)`, "g")))
      keys.push([...strings(list), ...strings(rest)]);
  }
  const numbers =
    path.startsWith("src/sql/") && /objectKey|CATALOG_STORAGE/.test(text)
      ? [...text.matchAll(/const \w+ = (0x(?:f_?){7}[0-9a-f]);/g)].map(([, hex = ""]) =>
          Number(hex.replaceAll("_", "")),
        )
      : [];
  return [...keys, ...numbers];
}

/** It is below a listed prefix, or above some, whose siblings are found on their own. */
const isClassified = (prefix: string[] | number): boolean =>
  listed.some((each) =>
    typeof each === "number" || typeof prefix === "number"
      ? each === prefix
      : each.every((part, i) => (prefix[i] ?? part) === part),
  );

test("every reserved prefix is classified", () => {
  const found = sources.flatMap(({ path, text }) => prefixesIn(path, text).map((prefix) => ({ path, prefix })));
  expect(found.filter(({ prefix }) => !isClassified(prefix))).toEqual([]);
  expect(new Set(found.map(({ prefix }) => String(prefix))).size).toBeGreaterThan(listed.length);
});

test("a new prefix is found in each of its forms", () => {
  const text = `const SPACE = "fs"; const A = [SPACE, "new"]; const CLIENT: Tuple = ["fs", "client"]; [...CLIENT, "z", id];
    const ROWS = "althing new"; get(["althing changes", "other", id]); const LOCKS = 0xffff_fff8; objectKey(LOCKS, 0)`;
  const missing = prefixesIn("src/sql/new.ts", text).filter((prefix) => !isClassified(prefix));
  expect(missing.map(String).sort()).toEqual([
    "4294967288",
    "althing changes,other",
    "althing new",
    "fs,client,z",
    "fs,new",
  ]);
});

test("no prefix is both inherited and cut", () => {
  const cuts = inheritance.cut.map(rangeOfPrefix);
  expect(
    inheritance.inherited.filter((prefix) => cuts.some((cut) => rangesOverlap(cut, rangeOfPrefix(prefix)))),
  ).toEqual([]);
});
