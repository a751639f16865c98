import * as fc from "fast-check";
import { expect, test } from "vitest";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { parseJson } from "./json-lines.ts";
import { JsonScanner, memberTable } from "./json-scanner.ts";
import { SCANNED_BYTES } from "./scanner.ts";

const LONG = "a name of more than sixteen bytes";
const NAMES = ["a", "größe", "", LONG];

/** The members of each line. Undefined: it is not scanned. */
function scanned(lines: readonly string[], names: readonly string[] = NAMES): readonly unknown[] {
  const text = `${lines.join("\n")}\n`;
  const row = new JsonScanner(text, utf8(text), memberTable(names) ?? new Uint8Array(0));
  const found: unknown[] = [];
  const copied = (value: unknown): unknown =>
    typeof value === "string" && row.find(value)
      ? fromUtf8(new Uint8Array(row.view.buffer).subarray(row.from, row.to))
      : value;
  for (let start = 0; row.next(); start = row.end + 1) {
    if (text.slice(start, row.end) !== lines[found.length]) throw new Error(`Line ${found.length} ends elsewhere`);
    found.push(row.count < 0 ? undefined : row.pick([...names.keys()]).map(copied));
  }
  row.close();
  return found;
}

function parsed(line: string): unknown {
  try {
    const value = parseJson(line, BigInt) as Record<string, unknown>;
    return line.trimStart().startsWith("{") ? NAMES.map((name) => value[name]) : undefined;
  } catch {
    return undefined;
  }
}

const scalars = [
  ...[
    "0",
    "-0",
    "7",
    "123456789",
    "1234567890",
    "-1.50",
    "1E+2",
    "2e-999",
    "9007199254740993",
    "true",
    "false",
    "null",
  ],
  ...['""', '"Zoë 😀 and more than sixteen bytes"', String.raw`"\"\\\/\b\f\n\r\t\u00e9\uD83d"`, '"}"'],
];
const spaces = fc.constantFrom("", "", "", " ", "\t\r");
const { object } = fc.letrec<{ object: string; value: string }>((tie) => ({
  object: fc
    .array(fc.tuple(fc.constantFrom(...NAMES, "b", `${LONG.slice(0, -1)}!`), spaces, tie("value")), { maxLength: 4 })
    .map(
      (all) => `{${all.map(([name, space, value]) => `${space}"${name}"${space}:${space}${value}${space}`).join()}}`,
    ),
  value: fc.oneof(
    { maxDepth: 3 },
    { arbitrary: fc.constantFrom(...scalars), weight: 4 },
    tie("object"),
    fc.array(tie("value"), { maxLength: 2 }).map((all) => `[${all.join()}]`),
  ),
}));

test("the scanner gives the members that the parser gives, and accepts no line that is not JSON", async () => {
  const inserted = fc.constantFrom("", ...'",:{}[]\\-+.0eu x\0\té'.split(""));
  await fc.assert(
    fc.property(object, fc.nat(), fc.nat(1), inserted, (line, position, removed, text) => {
      const characters = Array.from(line);
      const changed = characters.toSpliced(position % (characters.length + 1), removed, text).join("");
      const [before, found, after] = scanned([line, changed, line]);
      expect([before, after]).toEqual([parsed(line), parsed(line)]);
      // An escape in a name is left to the parser.
      if (found !== undefined || !changed.includes("\\")) expect(found).toEqual(parsed(changed));
    }),
    { numRuns: 2_000, seed: 1 },
  );
});

test("other lines are left to the parser", () => {
  const deep = `{"b":${"[".repeat(40)}${"]".repeat(40)}}`;
  const lines = ["", " ", "1", '"a"', "[{}]", "{}{}", "{},", '{"\\u0061":1}', `{"b":${"9".repeat(400)}.5}`, deep];
  expect(scanned(lines)).toEqual(lines.map(() => undefined));
  expect([memberTable(["x".repeat(61)]), memberTable(new Array<string>(16).fill("a"))]).toEqual([undefined, undefined]);
});

test("a block can have the most lines with the most members", () => {
  const lines = new Array<string>(Math.floor(SCANNED_BYTES / 3)).fill("{}");
  expect(scanned(lines, "abcdefghijklmno".split("")).length).toBe(lines.length);
});
