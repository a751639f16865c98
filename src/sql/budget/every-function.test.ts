/**
 * Every function, operator, aggregate and cast with huge, many and deeply nested arguments: each statement ends with
 * a result or a SQL error within twice its timeout, which is also the shortest election timeout. Time is CPU time.
 * By default a sample; `ALTHING_LONG=1` runs all statements, in about ten minutes.
 */
// @slow
import { expect, test } from "vitest";
import { Prng } from "../../base/prng.ts";
import { defaultTimings } from "../../config/limits.ts";
import { isLong } from "../../sim/testing/engines.ts";
import { allFunctions } from "../functions/function-catalog.ts";
import { isVariableSize } from "../functions/metered-calls.ts";
import { builtinTypes } from "../values/type-registry.ts";
import { BudgetServer, measuredAgainIf, outlastsElection } from "./testing/budget-server.ts";
import { type HostileCall, hostileCalls } from "./testing/hostile-calls.ts";

const TIMEOUT_MS = defaultTimings.electionMs / 2;
const SAMPLE = 100;

const calls = hostileCalls();
const prng = new Prng(60);
const groups: readonly (readonly [string, readonly HostileCall[]])[] = isLong
  ? [...Map.groupBy(calls, ({ name }) => name)]
  : [["a sample", Array.from({ length: SAMPLE }, () => calls[prng.below(calls.length)] as HostileCall)] as const];

const server = new BudgetServer();
const client = await server.connect();
await client.run(`SET statement_timeout = ${TIMEOUT_MS}`);

test("the generator reaches every function with an argument of variable size", () => {
  const reached = new Set(calls.map(({ name }) => name));
  const isVariable = (name: string): boolean => {
    const type = builtinTypes.byName(name);
    return (
      (name.startsWith("any") && name !== "anyenum") ||
      (type !== undefined && type.kind !== "pseudo" && isVariableSize(type))
    );
  };
  const missing = allFunctions().filter(
    (one) => one.arguments.some(isVariable) && !reached.has(one.name.replace(/^!~/, "~")),
  );
  expect(missing.map(({ name }) => name)).toEqual([]);
});

test.for(groups)("%s", { timeout: 600_000 }, async ([, own]) => {
  const faults: string[] = [];
  for (const { text, label, parameters } of own) {
    const outcome = await measuredAgainIf(outlastsElection, () => server.measure(client, text, parameters()));
    const { state, message, cpuMs } = outcome;
    // The generator's own mistake: the call has not reached its function. Parsers of names and paths fail like that.
    const isUnresolved =
      !/pg_catalog\."(to_)?reg(proc|oper|type)/.test(text) &&
      (state === "42883" || /^syntax error(?! in ts|.* of jsonpath input$)/s.test(message));
    if (state === "XX000" || isUnresolved || cpuMs > 2 * TIMEOUT_MS)
      faults.push(`${text.slice(0, 120)} with ${label}: ${state} ${message} after ${Math.round(cpuMs)} ms`);
    expect(server.pool.heldBytes).toBe(0);
  }
  expect(faults).toEqual([]);
});
