/** All functions and operators by name. */

import { aclFunctions } from "./acl-functions.ts";
import { aggregates, extremesOf } from "./aggregates.ts";
import { arrayFunctions } from "./array-functions.ts";
import { bitFunctions } from "./bit-functions.ts";
import { byteaFunctions } from "./bytea-functions.ts";
import { collectingAggregates } from "./collecting-aggregates.ts";
import { comparisonOperators, comparisonsOf } from "./comparison-operators.ts";
import { dateFunctions } from "./date-functions.ts";
import type { FunctionDefinition } from "./define-function.ts";
import { formatFunctions } from "./format-functions.ts";
import { integerFunctions } from "./integer-functions.ts";
import { jsonFunctions } from "./json-functions.ts";
import { jsonRecordFunctions } from "./json-records.ts";
import { jsonpathFunctions } from "./jsonpath-functions.ts";
import { lsnFunctions } from "./lsn-functions.ts";
import { moneyFunctions } from "./money-functions.ts";
import { networkFunctions } from "./network-functions.ts";
import { newerFunctions } from "./newer-functions.ts";
import { numberFunctions } from "./number-functions.ts";
import { patternFunctions } from "./pattern-functions.ts";
import { rangeFunctions } from "./range-functions.ts";
import { seriesFunctions } from "./series-functions.ts";
import { statisticsAggregates } from "./statistics-aggregates.ts";
import { operatorFunctions, supportFunctions } from "./support-functions.ts";
import { systemFunctions } from "./system-functions.ts";
import { textFunctions } from "./text-functions.ts";
import { textSearchFunctions } from "./text-search/search-functions.ts";
import { typeFunctions } from "./type-functions.ts";
import { unicodeEscapeFunctions } from "./unicode-escapes.ts";
import { windowFunctions } from "./window-functions.ts";
import { xidFunctions } from "./xid-functions.ts";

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

/** The functions of `values/type-families.ts`, and other rarely used ones. They are built by the first lookup. */
const families: readonly (() => readonly FunctionDefinition[])[] = [
  networkFunctions,
  bitFunctions,
  rangeFunctions,
  jsonpathFunctions,
  // One family per line.
  systemFunctions,
  () => [...comparisonsOf("tid"), ...extremesOf("tid")],
  () => comparisonsOf("oidvector"),
  textSearchFunctions,
  aclFunctions,
  moneyFunctions,
  lsnFunctions,
  xidFunctions,
  unicodeEscapeFunctions,
  supportFunctions,
  newerFunctions,
  () => operatorFunctions(all.flat()),
];

interface Index {
  readonly all: readonly FunctionDefinition[];
  readonly byName: ReadonlyMap<string, readonly FunctionDefinition[]>;
}

let built: Index | undefined;

function index(): Index {
  if (built !== undefined) return built;
  const definitions = [...all.flat(), ...families.flatMap((build) => build())];
  built = { all: definitions, byName: Map.groupBy(definitions, ({ name }) => name) };
  return built;
}

const named = (name: string): readonly FunctionDefinition[] => index().byName.get(name) ?? [];

export const functionsNamed = (name: string): readonly FunctionDefinition[] => (/^\w/.test(name) ? named(name) : []);
export const operatorsNamed = (name: string): readonly FunctionDefinition[] => (/^\w/.test(name) ? [] : named(name));

export const allFunctions = (): readonly FunctionDefinition[] => index().all;
