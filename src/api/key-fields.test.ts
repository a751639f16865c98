import * as v from "valibot";
import { expect, test } from "vitest";
import { utf8 } from "../base/bytes.ts";
import { value } from "./key-fields.ts";

test("a JSON value is stored as its text, unless a number would become null", () => {
  expect(v.parse(value, { json: { n: [1e308, null] } })).toEqual(utf8('{"n":[1e+308,null]}'));
  for (const text of ["1e999", '{"n":[-1e999]}'])
    expect(() => v.parse(value, { json: JSON.parse(text) as unknown })).toThrow("has no valid json");
});
