/** Filters for listings of runs. No journal has an index for them: a listing scans the runs in id order. */
import { type Attributes, isAttributes } from "../attributes.ts";
import { invalid } from "../failure.ts";
import type { Journal, RunView } from "../journal.ts";
import { isStatus } from "../journals/journal-rules.ts";
import type { RunStatus } from "../run/run-events.ts";
import { isString } from "../stored-data.ts";
import { withEffectiveStatus } from "./unserved.ts";

/** A run matches if it satisfies all given conditions. */
export interface RunFilter {
  /** The name of its saga. */
  readonly saga?: string | undefined;
  /** Its status, or a list of alternatives. */
  readonly status?: RunStatus | readonly RunStatus[] | undefined;
  /** Attributes that it must have. Values are compared as text, so `17` matches `"17"`. */
  readonly attributes?: Attributes | undefined;
  /** It was started at or after this time, in milliseconds since the Unix epoch. */
  readonly sinceMs?: number | undefined;
  /** It was started before this time. */
  readonly untilMs?: number | undefined;
}

export const runFilterNames = ["saga", "status", "attributes", "sinceMs", "untilMs"] as const;

const PAGE_RUNS = 100;

/** Fails with AlthingError REQUEST_INVALID. */
export function checkRunFilter({ saga = "", status = [], attributes = {}, sinceMs = 0, untilMs = 0 }: RunFilter): void {
  const doing = "list runs";
  if (!isString(saga)) throw invalid(doing, "saga must be the name of a saga");
  const unknown = [status].flat().filter((one) => !isStatus(one));
  if (unknown.length > 0) throw invalid(doing, `${JSON.stringify(unknown[0])?.slice(0, 100)} is not a status`);
  if (!isAttributes(attributes)) throw invalid(doing, "attributes must be an object of strings, numbers and booleans");
  if (!Number.isFinite(sinceMs) || !Number.isFinite(untilMs))
    throw invalid(doing, "sinceMs and untilMs must be numbers of milliseconds");
}

/** `run` has its effective status. */
export function matchesFilter(run: RunView, { saga, status, attributes = {}, sinceMs, untilMs }: RunFilter): boolean {
  const own = run.attributes ?? {};
  return (
    (saga === undefined || run.saga === saga) &&
    (status === undefined || [status].flat().includes(run.status)) &&
    (sinceMs === undefined || run.createdMs >= sinceMs) &&
    (untilMs === undefined || run.createdMs < untilMs) &&
    Object.entries(attributes).every(([name, value]) => Object.hasOwn(own, name) && String(own[name]) === String(value))
  );
}

/** Returns the first `limit` matching runs after the id `from`. */
export async function listRuns(
  journal: Pick<Journal, "list" | "deployed">,
  query: RunFilter & { readonly from?: string | undefined; readonly limit: number },
  signal: AbortSignal | undefined,
): Promise<readonly RunView[]> {
  const limit = runFilterNames.some((name) => query[name] !== undefined) ? PAGE_RUNS : query.limit;
  const runs: RunView[] = [];
  for (let { from } = query; runs.length < query.limit;) {
    signal?.throwIfAborted();
    const page = await journal.list({ limit, ...(from === undefined ? {} : { from }) });
    for (const run of await withEffectiveStatus(journal, page)) if (matchesFilter(run, query)) runs.push(run);
    if (page.length < limit) break;
    from = page.at(-1)?.id;
  }
  return runs.slice(0, query.limit);
}

/** Parses conditions of the form `NAME=VALUE`. Fails with AlthingError REQUEST_INVALID. */
export function attributesIn(conditions: readonly string[]): Attributes {
  const entries = conditions.map((condition) => {
    const at = condition.indexOf("=");
    if (at < 1) throw invalid("list runs", `the attribute ${condition.slice(0, 100)} must have the form NAME=VALUE`);
    return [condition.slice(0, at), condition.slice(at + 1)] as const;
  });
  const attributes = Object.fromEntries(entries);
  if (Object.keys(attributes).length < entries.length) throw invalid("list runs", "an attribute is named twice");
  return attributes;
}
