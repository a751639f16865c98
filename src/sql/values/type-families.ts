/**
 * Families of built-in types that most statements do not use. They are built when a lookup first misses the common
 * types. Their functions are registered in `functions/function-catalog.ts`.
 */

import { bitTypes } from "./bit-types.ts";
import { jsonpathTypes } from "./jsonpath-type.ts";
import { lsnTypes } from "./lsn-type.ts";
import { macTypes } from "./mac-types.ts";
import { moneyTypes } from "./money-type.ts";
import { networkTypes } from "./network-types.ts";
import { rangeTypes } from "./range-types.ts";
import type { SqlType } from "./sql-type.ts";
import { systemTypes } from "./system-types.ts";
import { tsqueryType } from "./text-search/tsquery.ts";
import { tsvectorType } from "./text-search/tsvector.ts";
import { tidTypes } from "./tid-type.ts";
import { xidTypes } from "./xid-types.ts";

/** Each returns its types without their array types. */
export const typeFamilies: readonly (() => readonly SqlType[])[] = [
  networkTypes,
  macTypes,
  bitTypes,
  rangeTypes,
  jsonpathTypes,
  // One family per line.
  tidTypes,
  lsnTypes,
  xidTypes,
  moneyTypes,
  () => [tsvectorType(), tsqueryType()],
  systemTypes,
];
