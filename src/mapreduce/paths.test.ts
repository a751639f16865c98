import { expect, test } from "vitest";
import { byteRecords, files, fixed } from "./formats/binary.ts";
import { byteCsv } from "./formats/byte-csv.ts";
import { byteLines } from "./formats/byte-lines.ts";
import { csv } from "./formats/csv.ts";
import { jsonl } from "./formats/jsonl.ts";
import { lines } from "./formats/lines.ts";
import * as outputs from "./outputs.ts";

const formats = {
  ...{
    lines,
    byteLines,
    jsonl,
    files,
    csv,
    byteCsv,
    fixed: fixed.bind(null, 1),
    byteRecords: byteRecords.bind(null, 1),
  },
  ...Object.fromEntries(Object.entries(outputs).map(([name, format]) => [`output ${name}`, format])),
};

test.each(Object.entries(formats))("%s rejects arguments that it would ignore", (_, format) => {
  const call = (...given: readonly unknown[]): unknown => Reflect.apply(format, undefined, given);
  for (const given of [[], [undefined], ["données"]]) expect(call(...given)).toBeDefined();
  for (const given of [[{ header: false }], [[{}]], ["a", "b"], ["a", { encoding: "ebcdic" }], [undefined, { x: 1 }]]) {
    expect(() => call(...given)).toThrow(expect.objectContaining({ code: "REQUEST_INVALID" }));
  }
});
