import { expect, test } from "vitest";
import type { ColumnType } from "../../formats/columns.ts";
import { Budget } from "../budget/budget.ts";
import { jsonType } from "../values/json-types.ts";
import { testEnvironment } from "../values/testing/test-environment.ts";
import { sqlConverter } from "./parquet-values.ts";

const CONTROLS = "\u0001".repeat(1_000);

class SmallBudget extends Budget {
  override created(bytes: number, work?: number): void {
    super.created(bytes, work);
    if (this.createdBytes > 50_000) throw new Error("the budget is spent");
  }
}

test.each([
  ["names", CONTROLS, ""],
  ["strings", "a", CONTROLS],
])("bucket-sql/bounded-steps: %s in nested values are charged with their escapes", (_, name, text) => {
  const type: ColumnType = { type: "list", element: { type: "struct", fields: [{ name, type: { type: "string" } }] } };
  const environment = { ...testEnvironment(), budget: new SmallBudget() };
  const convert = sqlConverter(type, { name: "l", type: jsonType, typmod: -1 }, environment);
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
