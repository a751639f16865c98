/** The admission of runs in PostgreSQL, and the column `flow`: the fields of a header that most runs do not have. */
import type { PostgresLink } from "../../../ports/postgres.ts";
import { flowOf, flowShape } from "../../admission/start-options.ts";
import type { Admission, RunHeader } from "../../journal.ts";
import type { SharedRows } from "../../shared-rows.ts";
import { isId, objectOf, oneOf, optional, parseStored } from "../../stored-data.ts";
import { share } from "./shared-rows.ts";
import * as sql from "./statements.ts";

type StoredFlow = Pick<RunHeader, "queue" | "key" | "priority" | "startMs" | "parent" | "isUnchecked">;
const isFlow = objectOf({ ...flowShape, queue: optional(isId), isUnchecked: optional(oneOf(true)) });

function fieldsOf(header: StoredFlow): StoredFlow {
  const { queue, isUnchecked } = header;
  return { ...flowOf(header), ...(queue !== undefined && { queue }), ...(isUnchecked && { isUnchecked }) };
}

export function flowText(header: RunHeader): string | undefined {
  const text = JSON.stringify(fieldsOf(header));
  return text === "{}" ? undefined : text;
}

export function flowIn(column: unknown): StoredFlow | undefined {
  const stored = typeof column === "string" ? parseStored<StoredFlow>(column, isFlow) : undefined;
  return stored && fieldsOf(stored);
}

/** As `Journal.admit`. Resolves with whether the workers must be notified. */
export async function admit(link: PostgresLink, work: (rows: SharedRows) => Promise<Admission>): Promise<boolean> {
  let hasWork = false;
  await share(link, work, ({ begun = [], woken = [], nowMs = 0, notifies = false }, reads, writes) => {
    hasWork ||= notifies || begun.length + woken.length > 0;
    return link.query(sql.admit, [begun, woken, nowMs, reads, writes]);
  });
  return hasWork;
}
