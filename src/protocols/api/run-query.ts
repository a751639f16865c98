/** The filters of listings of runs. */
import * as v from "valibot";
import { checkRunFilter, type RunFilter } from "../../saga/engine/run-filter.ts";
import type { RunStatus } from "../../saga/run/run-events.ts";
import { fields, integerText, parseRequest, text } from "./fields.ts";

const ATTRIBUTE = "attributes.";

const LISTED_RUNS_MAX = 100;

const listFields = fields({
  ...{ namespace: v.exactOptional(text), from: v.exactOptional(text) },
  ...{ saga: v.exactOptional(text), status: v.exactOptional(text) },
  ...{ sinceMs: v.exactOptional(integerText(0)), untilMs: v.exactOptional(integerText(0)) },
  limit: v.exactOptional(v.pipe(integerText(1), v.maxValue(LISTED_RUNS_MAX, `must be at most ${LISTED_RUNS_MAX}`))),
});

export interface RunQuery extends RunFilter {
  readonly namespace?: string;
  readonly from?: string;
  readonly limit?: number;
}

/** Parses `?saga=order&status=stuck,parked&attributes.customer=17`. Fails with REQUEST_INVALID. */
export function runQueryOf(input: unknown): RunQuery {
  const given = Object.entries(input as Readonly<Record<string, string>>); // the query of a GET
  const { own = [], others = [] } = Object.groupBy(given, ([name]) => (name.startsWith(ATTRIBUTE) ? "own" : "others"));
  const { status, ...rest } = parseRequest(listFields, Object.fromEntries(others), "list the runs");
  const attributes = Object.fromEntries(own.map(([name, value]) => [name.slice(ATTRIBUTE.length), value]));
  const query = { ...rest, attributes, status: status?.split(",") as readonly RunStatus[] | undefined };
  checkRunFilter(query);
  return query;
}
