import * as fc from "fast-check";
import { expect, test } from "vitest";
import { parseInPieces } from "./json-pieces.ts";
import { runToEnd } from "./slices.ts";

/** As text, so that the order of properties counts. */
function outcome(parse: () => unknown): string {
  try {
    return JSON.stringify(parse());
  } catch (error) {
    return error instanceof SyntaxError ? "rejected" : String(error);
  }
}

const scalar = fc.constantFrom("1", "-0.5e1", "null", '""', '"],{"', '"\\\\"', '"\\","');
const name = fc.constantFrom('"a"', '"b"', '""', '"7"', '"__proto__"', '"}:"');
const { json } = fc.letrec<{ json: string }>((tie) => ({
  json: fc.oneof(
    { maxDepth: 4 },
    scalar,
    fc.array(tie("json"), { maxLength: 4 }).map((members) => `[${members.join(", ")}]`),
    fc
      .array(fc.tuple(name, tie("json")), { maxLength: 4 })
      .map((all) => ` {${all.map((one) => one.join(" :")).join()}} `),
  ),
}));
const edit = fc.tuple(fc.nat(), fc.nat(1), fc.constantFrom("", "", ",", ":", "[", "]", "{", "}", '"', "1", "[1,2]"));

test("json-pieces/same-value: for valid and damaged JSON, wherever the pieces end", async () => {
  const property = fc.property(json, fc.array(edit, { maxLength: 2 }), fc.nat(12), (valid, edits, pieceChars) => {
    let text = valid;
    for (const [place, removed, inserted] of edits) {
      const at = place % (text.length + 1);
      text = text.slice(0, at) + inserted + text.slice(at + removed);
    }
    const inPieces = outcome(() => runToEnd(parseInPieces(text, JSON.parse, pieceChars)));
    expect(inPieces).toBe(outcome(() => JSON.parse(text)));
  });
  await fc.assert(property, { seed: 1, numRuns: 3_000 });
});

test("parseInPieces() never parses much more than a piece at a time", () => {
  const value = { rows: [Array.from({ length: 2_000 }, (_, id) => ({ id, tags: ["a", "b"] }))] };
  let longest = 0;
  const parse = (piece: string): unknown => ((longest = Math.max(longest, piece.length)), JSON.parse(piece));
  expect(runToEnd(parseInPieces(JSON.stringify(value), parse, 1_000))).toEqual(value);
  expect(longest).toBeLessThan(1_050);
});
