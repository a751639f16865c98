/** The rows of a SQL result, and SQL errors. */
import type { JSX } from "preact";
import type { SqlFailure, SqlTable } from "../../src/api/console-pages.ts";
import type { Sort } from "../data/sql-text.ts";
import { Alert } from "./basics.tsx";

interface ResultGridProps extends Pick<SqlTable, "columns" | "rows"> {
  readonly sort?: Sort | undefined;
  /** If set, the column headers are buttons. */
  readonly onSort?: (column: string) => void;
}

export function ResultGrid({ columns, rows, sort, onSort }: ResultGridProps): JSX.Element {
  const classes = columns.map(({ type }) => (isNumeric(type) ? "number" : ""));
  const direction = sort?.isDescending === true ? "descending" : "ascending";
  return (
    <div class="scroll grid" tabIndex={0}>
      <table>
        <thead>
          <tr>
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

const isNumeric = (type: string): boolean =>
  /^(smallint|integer|bigint|numeric|real|double precision|oid)\b/.test(type) && !type.endsWith("]");

interface SqlAlertProps {
  readonly failure: SqlFailure;
  /** Where the error is, such as `Line 2, column 14`. */
  readonly location?: string | undefined;
}

export function SqlAlert({ failure: { sqlState, message, detail, hint }, location }: SqlAlertProps): JSX.Element {
  return (
    <Alert>
      {location !== undefined && `${location}: `}
      {message} (SQLSTATE {sqlState}){detail !== undefined && <span class="next">Detail: {detail}</span>}
      {hint !== undefined && <span class="next">Hint: {hint}</span>}
    </Alert>
  );
}
