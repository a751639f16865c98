/**
 * `node bench/sql-values.ts`: what a row costs below SQL's executor, in one thread and without storage: encoding,
 * decoding of some columns, a filter and a sum over them, as `select sum(price * quantity) from items where region =
 * 'north' and quantity > 5` would do it. Times are CPU times of this process, so that other load on the machine hardly
 * counts.
 */
import { resolveFunction, resolveOperator } from "../src/sql/functions/function-resolution.ts";
import type { ResolvedAggregate } from "../src/sql/functions/resolved-call.ts";
import { encodeKey } from "../src/sql/values/key-codec.ts";
import { Numeric } from "../src/sql/values/numeric.ts";
import { numericOf } from "../src/sql/values/numeric-arithmetic.ts";
import { encodeRow, RowReader, type StoredColumn } from "../src/sql/values/row-codec.ts";
import type { SqlType } from "../src/sql/values/sql-type.ts";
import type { SqlValue } from "../src/sql/values/sql-value.ts";
import { testEnvironment } from "../src/sql/values/testing/test-environment.ts";
import { builtinTypes } from "../src/sql/values/type-registry.ts";

const ROWS = 20_000;
const ROUNDS = 10;

const typeOf = (name: string): SqlType => {
  const type = builtinTypes.byName(name);
  if (type === undefined) throw new Error(`no type ${name}`);
  return type;
};
const names = ["int8", "text", "text", "int4", "numeric", "float8", "timestamptz", "bool"];
const columns = names.map((name, i): StoredColumn => ({ id: i + 1, type: typeOf(name), missing: null }));
const regions = ["north", "süd", "east", "west"];
const valuesOf = (i: number): SqlValue[] => [
  BigInt(i),
  `Größe № ${i}`,
  regions[i % 4] ?? "",
  i % 11,
  new Numeric(BigInt(i % 100_000), 2),
  i / 7,
  774_362_096_789_012n + BigInt(i),
  i % 3 === 0,
];

const environment = testEnvironment();
const rows = Array.from({ length: ROWS }, (_, i) => encodeRow(valuesOf(i), columns, builtinTypes));
const reader = new RowReader(columns, builtinTypes);
const operator = (left: string, name: string, right: string) =>
  resolveOperator(name, typeOf(left), typeOf(right), builtinTypes).evaluate;
const sumOf = (name: string): ResolvedAggregate => {
  const found = resolveFunction("sum", [typeOf(name)], builtinTypes);
  if (found.type !== "aggregate") throw new Error("sum is an aggregate");
  return found.call;
};
const [isEqual, isGreater] = [operator("text", "=", "text"), operator("int4", ">", "int4")];
const [times, timesFloat] = [operator("numeric", "*", "numeric"), operator("float8", "*", "float8")];
const key = { type: typeOf("int8"), isDescending: false, areNullsFirst: false };

function sumWhere(name: string, term: () => SqlValue): void {
  const sum = sumOf(name);
  let state = sum.start();
  for (const row of rows) {
    reader.open(row);
    if (isEqual(environment, reader.value(2), "north") !== true) continue;
    if (isGreater(environment, reader.value(3), 5) !== true) continue;
    state = sum.add(state, environment, term());
  }
  if (sum.finish(state, environment) === null) throw new Error("no row was counted");
}

function sumAll(name: string, column: number): void {
  const sum = sumOf(name);
  let state = sum.start();
  for (const row of rows) state = sum.add(state, environment, reader.open(row).value(column));
  if (sum.finish(state, environment) === null) throw new Error("no row was counted");
}

const jobs: Readonly<Record<string, () => void>> = {
  "encode a row of 8 columns": () => {
    for (let i = 0; i < ROWS; i++) encodeRow(valuesOf(i), columns, builtinTypes);
  },
  "encode a key (int8)": () => {
    for (let i = 0; i < ROWS; i++) encodeKey([BigInt(i)], [key], builtinTypes);
  },
  "decode all 8 columns": () => {
    for (const row of rows) reader.open(row).values();
  },
  "sum(quantity), int4": () => sumAll("int4", 3),
  "sum(weight), float8": () => sumAll("float8", 5),
  "sum(price), numeric": () => sumAll("numeric", 4),
  "two filters, sum(weight * quantity)": () =>
    sumWhere("float8", () => timesFloat(environment, reader.value(5), reader.value(3))),
  "two filters, sum(price * quantity)": () =>
    sumWhere("numeric", () => times(environment, reader.value(4), numericOf(reader.value(3) as number))), // an int4
};

const table = Object.entries(jobs).map(([name, run]) => {
  const costs = Array.from({ length: ROUNDS }, () => {
    const before = process.cpuUsage();
    run();
    const { user, system } = process.cpuUsage(before);
    return ((user + system) * 1_000) / ROWS;
  });
  const best = Math.min(...costs); // the rounds after the compiler's, without interruptions
  return { "": name, "ns a row": Math.round(best), "M rows/s": Number((1_000 / best).toFixed(2)) };
});
console.log(`${ROWS} rows of ${rows[0]?.length ?? 0} to ${rows.at(-1)?.length ?? 0} bytes, best of ${ROUNDS} rounds`);
console.table(table);
