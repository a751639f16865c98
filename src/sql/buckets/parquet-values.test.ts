import { expect, test } from "vitest";
import type { ColumnType } from "../../formats/columns.ts";
import { Budget } from "../budget/budget.ts";
import { jsonType } from "../values/json-types.ts";
import { testEnvironment } from "../values/testing/test-environment.ts";
import { sqlConverter } from "./parquet-values.ts";

const CONTROLS = "\u0001".repeat(1_000);
const FIELD = { name: "l", type: jsonType, typmod: -1 };

class SmallBudget extends Budget {
  readonly #bytesMax: number;

  constructor(bytesMax: number) {
    super();
    this.#bytesMax = bytesMax;
  }

  override created(bytes: number, work?: number): void {
    super.created(bytes, work);
    if (this.createdBytes > this.#bytesMax) throw new Error("the budget is spent");
  }
}

test.each([
  ["names", CONTROLS, ""],
  ["strings", "a", CONTROLS],
])("bucket-sql/bounded-steps: %s in nested values are charged with their escapes", (_, name, text) => {
  const type: ColumnType = { type: "list", element: { type: "struct", fields: [{ name, type: { type: "string" } }] } };
  const environment = { ...testEnvironment(), budget: new SmallBudget(50_000) };
  const convert = sqlConverter(type, FIELD, environment);
  let converted = 0;
  const element = Object.defineProperty({}, name, {
    get: () => {
      converted++;
      return text;
    },
  });
  expect(() => convert(new Array<object>(100).fill(element))).toThrow("the budget is spent");
  expect(converted).toBeLessThan(10); // each has 6,000 characters
});

const STRINGS: ColumnType = { type: "list", element: { type: "string" } };

test("bucket-sql/bounded-steps: a long string is charged before all of it is escaped", () => {
  const budget = new SmallBudget(2_000_000);
  const convert = sqlConverter(STRINGS, FIELD, { ...testEnvironment(), budget });
  expect(() => convert([CONTROLS.repeat(1_000)])).toThrow("the budget is spent");
  expect(budget.createdBytes).toBeLessThan(3_000_000);
});

test("the pieces of a long string do not split a surrogate pair", () => {
  const texts = ["", "😀".repeat(70_000), `\n${"😀".repeat(70_000)}"`];
  expect(sqlConverter(STRINGS, FIELD, testEnvironment())(texts)).toBe(JSON.stringify(texts));
});
