/** All functions and operators by name. */
import { aggregates } from "./aggregates.ts";
import { arrayFunctions } from "./array-functions.ts";
import { byteaFunctions } from "./bytea-functions.ts";
import { collectingAggregates } from "./collecting-aggregates.ts";
import { comparisonOperators } from "./comparison-operators.ts";
import { dateFunctions } from "./date-functions.ts";
import type { FunctionDefinition } from "./define-function.ts";
import { formatFunctions } from "./format-functions.ts";
import { integerFunctions } from "./integer-functions.ts";
import { jsonFunctions } from "./json-functions.ts";
import { jsonRecordFunctions } from "./json-records.ts";
import { numberFunctions } from "./number-functions.ts";
import { patternFunctions } from "./pattern-functions.ts";
import { seriesFunctions } from "./series-functions.ts";
import { statisticsAggregates } from "./statistics-aggregates.ts";
import { textFunctions } from "./text-functions.ts";
import { typeFunctions } from "./type-functions.ts";
import { windowFunctions } from "./window-functions.ts";

const all: readonly (readonly FunctionDefinition[])[] = [
  comparisonOperators,
  integerFunctions,
  numberFunctions,
  textFunctions,
  patternFunctions,
  byteaFunctions,
  dateFunctions,
  formatFunctions,
  arrayFunctions,
  jsonFunctions,
  jsonRecordFunctions,
  seriesFunctions,
  aggregates,
  collectingAggregates,
  statisticsAggregates,
  windowFunctions,
  typeFunctions,
];

const functions = new Map<string, FunctionDefinition[]>();
const operators = new Map<string, FunctionDefinition[]>();

for (const definition of all.flat()) {
  const target = /^\w/.test(definition.name) ? functions : operators;
  const list = target.get(definition.name);
  if (list === undefined) target.set(definition.name, [definition]);
  else list.push(definition);
}

export const functionsNamed = (name: string): readonly FunctionDefinition[] => functions.get(name) ?? [];
export const operatorsNamed = (name: string): readonly FunctionDefinition[] => operators.get(name) ?? [];

/** For tests that compare the signatures with pg_proc and pg_operator. */
export const allFunctions: readonly FunctionDefinition[] = all.flat();
