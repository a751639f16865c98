import { expect, test } from "vitest";
import { toJson } from "../output.ts";
import { jsonRows } from "./json-rows.ts";

test("columns with the same name are all printed", () => {
  const columns = ["id", "id", "id_1", "id"].map((name) => ({ name, oid: 23 }));
  expect(toJson(jsonRows({ columns, rows: [["1", "2", "3", null]] }))).toBe('[{"id":1,"id_2":2,"id_1":3,"id_3":null}]');
});

test("numbers in JSON values keep their digits", () => {
  const rows = [['{"id": 12345678901234567890,\n"price": [1.10, "1"]}'], ["1e400"]];
  expect(toJson(jsonRows({ columns: [{ name: "j", oid: 114 }], rows }))).toBe(
    '[{"j":{"id":12345678901234567890,"price":[1.10,"1"]}},{"j":1e400}]',
  );
});
