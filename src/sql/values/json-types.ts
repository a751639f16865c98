/** json stores its input text verbatim; jsonb stores the parsed value. */
import { concatBytes, utf8 } from "../../base/bytes.ts";
import { SqlError } from "../sql-error.ts";
import { binaryView, defineType } from "./define-type.ts";
import { checkJson, parseJson } from "./json-parser.ts";
import { jsonbText } from "./jsonb-text.ts";
import type { SqlType } from "./sql-type.ts";
import { Jsonb } from "./sql-value.ts";
import { textOfBytes } from "./text-types.ts";

function checkedJson(text: string): string {
  checkJson(text);
  return text;
}

export const jsonType: SqlType = defineType({
  oid: 114,
  name: "json",
  representation: "text",
  category: "U",
  arrayOid: 199,
  isComparable: false,
  textOf: (value: string) => value,
  parse: checkedJson,
  binaryOf: (value: string) => utf8(value),
  readBinary: (bytes) => checkedJson(textOfBytes(bytes)),
});

const VERSION = 1;

export const jsonbType: SqlType = defineType({
  oid: 3802,
  name: "jsonb",
  representation: "jsonb",
  category: "U",
  arrayOid: 3807,
  textOf: (value: Jsonb) => jsonbText(value.root),
  parse: (text) => new Jsonb(parseJson(text)),
  binaryOf: (value: Jsonb) => concatBytes([Uint8Array.of(VERSION), utf8(jsonbText(value.root))]),
  readBinary(bytes) {
    const version = binaryView(bytes.subarray(0, 1), 1).getUint8(0);
    if (version !== VERSION) throw new SqlError("XX000", `unsupported jsonb version number ${version}`);
    return new Jsonb(parseJson(textOfBytes(bytes.subarray(1))));
  },
});
