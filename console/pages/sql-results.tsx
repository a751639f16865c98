/** The results of a run of the query editor. */
import type { JSX } from "preact";
import type { SqlOutcome, SqlTable } from "../../src/api/console-pages.ts";
import { ExportButtons } from "../components/export-buttons.tsx";
import { PlanTree } from "../components/plan-tree.tsx";
import { ResultGrid } from "../components/result-grid.tsx";
import type { RowSource } from "../data/export-rows.ts";
import { formatMs, plural } from "../data/format.ts";
import { planOf } from "../data/query-plan.ts";
import { isInDoubt } from "../data/sql-api.ts";

export interface EditorOutcome extends SqlOutcome {
  readonly database: string;
  /** What was sent. */
  readonly text: string;
  /** Where the error is, such as `Line 2, column 14`. */
  readonly location?: string | undefined;
  /** What else the user must know. */
  readonly note?: string | undefined;
}

export function Results({ outcome }: { readonly outcome: EditorOutcome }): JSX.Element {
  const { results, notices, failure, ms, note, uncommittedFrom = results.length } = outcome;
  const isKnown = failure === null || !isInDoubt(failure);
  const rollback =
    uncommittedFrom === 0
      ? "Everything was rolled back: the statements before the error are undone too."
      : "Everything after the last commit was rolled back.";
  return (
    <>
      {failure !== null && isKnown && uncommittedFrom < results.length && <p class="notice">{rollback}</p>}
      {[...notices, ...(note === undefined ? [] : [note])].map((notice, i) => (
        <p class="notice" key={i}>
          {notice}
        </p>
      ))}
      {results.map((table, i) => {
        const plan = planOf(table);
        return (
          <section class="result" aria-label="Result" key={i}>
            {plan !== undefined && <PlanTree plan={plan} />}
            {plan === undefined && table.columns.length > 0 && <ResultGrid columns={table.columns} rows={table.rows} />}
            {(plan === undefined || i >= uncommittedFrom) && (
              <div class="summary">
                <p class="quiet">
                  <span>{summaryOf(table)}</span>
                  {i >= uncommittedFrom && <span class="badge undone">{isKnown ? "rolled back" : "unknown"}</span>}
                  {i === results.length - 1 && ` · ${formatMs(ms)}`}
                </p>
                {table.columns.length > 0 && <ExportButtons name="result" source={sourceOf(table, outcome)} />}
              </div>
            )}
          </section>
        );
      })}
    </>
  );
}

/** A result that is not whole is read again. Only a single query can be repeated without its context and effects. */
function sourceOf(table: SqlTable, { results, failure, database, text }: EditorOutcome): RowSource | string {
  if (!table.isTruncated && table.clipped === undefined) return table;
  if (results.length === 1 && failure === null && /^(?:SELECT|$)/.test(table.tag)) return { database, text };
  return "The page has only a part of this result. To export all of it, run one SELECT alone.";
}

function summaryOf({ columns, rows, tag, isTruncated }: SqlTable): string {
  if (columns.length === 0) return tag;
  const count = plural(rows.length, "row");
  if (!isTruncated) return count;
  const total = /\d+$/.exec(tag)?.[0];
  const rest = tag === "" ? "; the query was stopped and rolled back" : total === undefined ? "" : ` of ${total}`;
  return `Showing the first ${count}${rest}`;
}
