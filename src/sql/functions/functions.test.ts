/** Functions, operators, casts and aggregates: the same results, errors and signatures as PostgreSQL 17. */
import { readFileSync } from "node:fs";
import { beforeAll, describe, expect, it } from "vitest";
import { postgresBinDirectory } from "../../host/postgres/testing/postgres-server.ts";
import { whenInstalled } from "../../host/postgres/testing/when-installed.ts";
import { loadParser } from "../syntax/parse-statement.ts";
import type { SqlType } from "../values/sql-type.ts";
import { Oracle } from "../values/testing/oracle.ts";
import { outcomeOf, testEnvironment } from "../values/testing/test-environment.ts";
import { builtinTypes } from "../values/type-registry.ts";
import { findCast } from "./casts.ts";
import type { FunctionDefinition } from "./define-function.ts";
import { allFunctions } from "./function-catalog.ts";
import { resolveFunction } from "./function-resolution.ts";
import { evaluateExpression } from "./testing/evaluate-expression.ts";
import { isSameWhenRounded } from "./testing/known-differences.ts";

const expressions = readFileSync(new URL("./testing/expressions.txt", import.meta.url), "utf8")
  .split("\n")
  .filter((line) => line !== "" && !line.startsWith("#"))
  .map((line) => line.replaceAll("<newline>", "\n"));

const typeOf = (name: string): SqlType => {
  const type = builtinTypes.byName(name);
  if (type === undefined) throw new Error(`no type ${name}`);
  return type;
};

/** In the grammar, or different on purpose: see the folder's README. */
const notInPgProc = /^(current_timestamp|localtimestamp|current_date|localtime|similar_to_escape)$/;

// The server of the other tests has the locale C. These are PostgreSQL's results in C.UTF-8.
it.each([
  ["upper('straße é ǆ')", "STRAßE É Ǆ"],
  ["lower('ΟΔΟΣ İ É')", "οδοσ i é"],
  ["initcap('ßa éb')", "ßa Éb"],
  ["'ΟΔΟΣ' ilike 'οδοσ'", "true"],
  ["regexp_replace('café au lait_1', '\\W+', '-', 'g')", "café-au-lait_1"],
  ["regexp_replace('Émile é', '[^\\w]|[[:upper:]]', '-', 'g')", "-mile-é"],
  ["regexp_match('1 éß2', '[[:alpha:]]+')", "{éß}"],
])("letters beyond ASCII: %s", async (expression, wanted) => {
  await loadParser();
  expect(outcomeOf(() => evaluateExpression(expression, testEnvironment()))).toBe(wanted);
});

whenInstalled(postgresBinDirectory !== undefined, "functions (PostgreSQL 17)", () => {
  describe("functions", () => {
    let oracle: Oracle;
    beforeAll(async () => {
      await loadParser();
      oracle = await Oracle.open({ timezone: "Europe/Berlin" });
      return () => oracle.close();
    });

    it("give PostgreSQL's results and errors", async () => {
      const environment = testEnvironment({ timeZone: "Europe/Berlin" });
      const wanted = await oracle.outcomes(expressions);
      const differences = expressions.flatMap((expression, i) => {
        const got = outcomeOf(() => evaluateExpression(expression, environment));
        // `integerPower` has the scale of PostgreSQL 15.
        const isIntegerPower = /::numeric\^\(?-?\d+\)?$|^power\(.*, -?\d+::numeric\)$/.test(expression);
        if (isIntegerPower && isSameWhenRounded(wanted[i] ?? "", got)) return [];
        return got === wanted[i] ? [] : [{ expression, got, wanted: wanted[i] }];
      });
      expect(differences).toEqual([]);
    });

    it("have signatures of pg_proc and pg_operator", async () => {
      const rows = await oracle.query(`
        select proname as name, proargtypes::oid[] as arguments, prorettype as result, proisstrict as strict,
               provolatile::text as volatility, provariadic as variadic
          from pg_proc where pronamespace in ('pg_catalog'::regnamespace, 'information_schema'::regnamespace)
        union all
        select oprname, array_remove(array[oprleft, oprright], 0), oprresult, null, null, 0 from pg_operator`);
      const known = new Map(
        rows.map((row) => [`${String(row["name"])}(${(row["arguments"] as number[]).join()})`, row]),
      );
      const oidOf = (name: string): number => typeOf(name).oid;
      const wrong = allFunctions().filter((definition: FunctionDefinition) => {
        const { name, optionalCount } = definition;
        if (notInPgProc.test(name) || definition.isNewer === true) return false;
        const oids = definition.arguments.map((type, i) =>
          definition.isVariadic && i === definition.arguments.length - 1 && type !== "any"
            ? typeOf(type).arrayOid
            : oidOf(type),
        );
        // An argument that may be left out is one more signature there, or a default.
        const counts = Array.from({ length: optionalCount + 1 }, (_, i) => oids.length - i);
        const found = counts
          .map((count) => known.get(`${name}(${oids.slice(0, count).join()})`))
          .find((row) => row !== undefined);
        return found === undefined || found["result"] !== oidOf(definition.result);
      });
      expect(
        wrong.map((definition) => `${definition.name}(${definition.arguments.join()}) ${definition.result}`),
      ).toEqual([]);
    });

    it("convert between the types that pg_cast has, in the same contexts", async () => {
      const contexts = { i: "implicit", a: "assignment", e: "explicit" } as const;
      const rows = await oracle.query(
        "select castsource::int4 as source, casttarget::int4 as target, castcontext::text as context from pg_cast",
      );
      const wrong = rows.flatMap((row) => {
        const from = builtinTypes.byOid(row["source"] as number);
        const to = builtinTypes.byOid(row["target"] as number);
        if (from === undefined || to === undefined) return [];
        const context = contexts[row["context"] as keyof typeof contexts];
        return findCast(from, to, "explicit")?.context === context ? [] : [`${from.name} ${to.name} ${context}`];
      });
      expect(wrong).toEqual([]);
    });

    it("rank and shift rows as OVER does", async () => {
      const values = [1, 2, 2, 3, 5, 5, 5, 8];
      const calls = {
        "row_number()": [],
        "rank()": [],
        "dense_rank()": [],
        "percent_rank()": [],
        "cume_dist()": [],
        "ntile(3)": [3],
        "lag(x)": ["x"],
        "lead(x, 2)": ["x", 2],
        "lag(x, 3, -1)": ["x", 3, -1],
        "first_value(x)": ["x"],
        "last_value(x)": ["x"],
        "nth_value(x, 3)": ["x", 3],
      };
      const columns = Object.keys(calls).map((call) =>
        `array_agg(${call}_) as "${call}"`.replace(`${call}_`, `"${call}"`),
      );
      const inner = Object.keys(calls).map((call) => `(${call} over (order by x))::text as "${call}"`);
      const [wanted = {}] = await oracle.query(
        `select ${columns.join()} from (select ${inner.join()} from unnest(array[${values.join()}]) x) t`,
      );
      const environment = testEnvironment();
      const groups = [...new Set(values)];
      for (const [call, args] of Object.entries(calls)) {
        const found = resolveFunction(
          call.split("(")[0] ?? "",
          args.map(() => typeOf("int4")),
          builtinTypes,
        );
        if (found.type !== "window") throw new Error(`${call} is no window function`);
        const results = values.map((value, row) => {
          const peerEnd = values.lastIndexOf(value) + 1;
          const rows = {
            count: values.length,
            row,
            peerStart: values.indexOf(value),
            peerEnd,
            peerGroup: groups.indexOf(value),
            frameRow: (index: number) => [...values.keys()].slice(0, peerEnd).at(index),
            argument: (index: number, at: number) =>
              args[index] === "x" ? (values[at] ?? null) : (args[index] ?? null),
          };
          const result = found.call.evaluate(rows, environment);
          return result === null ? null : found.call.resultType.textOf(result, environment);
        });
        expect(results, call).toEqual(wanted[call]);
      }
    });
  });
});
