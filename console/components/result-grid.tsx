/** The rows of a SQL result, and SQL errors. */
import type { ComponentChildren, JSX } from "preact";
import type { SqlFailure, SqlTable } from "../../src/api/console-pages.ts";
import { isNumeric } from "../data/row-formats.ts";
import { isInDoubt, type RunState } from "../data/sql-api.ts";
import type { Sort } from "../data/table-sql.ts";
import { Alert } from "./basics.tsx";

interface ResultGridProps extends Pick<SqlTable, "columns" | "rows"> {
  readonly sort?: Sort | undefined;
  /** If set, the column headers are buttons. */
  readonly onSort?: (column: string) => void;
  /** The buttons before a row. */
  readonly actionsOf?: ((index: number) => ComponentChildren) | undefined;
}

export function ResultGrid({ columns, rows, sort, onSort, actionsOf }: ResultGridProps): JSX.Element {
  const classes = columns.map(({ type }) => (isNumeric(type) ? "number" : ""));
  const direction = sort?.isDescending === true ? "descending" : "ascending";
  return (
    <div class="scroll grid" tabIndex={0}>
      <table>
        <thead>
          <tr>
            {actionsOf !== undefined && <th class="actions" aria-label="Actions" />}
            {columns.map(({ name, type }, i) => {
              const label = (
                <>
                  <b>{name}</b> {type}
                </>
              );
              return (
                <th key={i} class={classes[i]} aria-sort={sort?.column === name ? direction : undefined}>
                  {onSort === undefined ? (
                    label
                  ) : (
                    <button type="button" class="plain" title={`Sort by ${name}`} onClick={() => onSort(name)}>
                      {label}
                    </button>
                  )}
                </th>
              );
            })}
          </tr>
        </thead>
        <tbody>
          {rows.map((row, i) => (
            <tr key={i}>
              {actionsOf !== undefined && <th class="actions">{actionsOf(i)}</th>}
              {row.map((value, j) => (
                <td key={j} class={classes[j]}>
                  {value ?? <i class="quiet">NULL</i>}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

interface SqlAlertProps {
  readonly failure: SqlFailure;
  /** Where the error is, such as `Line 2, column 14`. */
  readonly location?: string | undefined;
}

export function SqlAlert({
  failure: { sqlState, message, detail, hint, where },
  location,
}: SqlAlertProps): JSX.Element {
  return (
    <Alert>
      {location !== undefined && `${location}: `}
      {message} (SQLSTATE {sqlState}){where !== undefined && <span class="next">In: {where}</span>}
      {detail !== undefined && <span class="next">Detail: {detail}</span>}
      {hint !== undefined && <span class="next">Hint: {hint}</span>}
    </Alert>
  );
}

interface WriteAlertsProps extends Pick<SqlAlertProps, "location"> {
  readonly state: RunState<{ readonly failure: SqlFailure | null }>;
  /** What may have happened, such as `The file may have been imported`. */
  readonly doubt: string;
}

/** The errors of a request that may write (console/sql-outcome-known). */
export function WriteAlerts({
  state: { isBusy, outcome, error, isUnknown },
  doubt,
  location,
}: WriteAlertsProps): JSX.Element {
  const failure = isBusy ? null : (outcome?.failure ?? null);
  return (
    <>
      {(isUnknown === true || (failure !== null && isInDoubt(failure))) && (
        <p class="notice unknown" role="alert">
          <b>The outcome is unknown.</b> {doubt}. Check the data before you try again.
        </p>
      )}
      <Alert>{error}</Alert>
      {failure !== null && <SqlAlert failure={failure} location={location} />}
    </>
  );
}
