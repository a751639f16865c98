/** The table of every list in the console. */

import { type ComponentChildren, Fragment, type JSX } from "preact";

/** `header`: the cell names its row. The other styles are CSS classes. */
type Column<Row> = readonly [
  title: string,
  cell: (row: Row, index: number) => ComponentChildren,
  style?: "header" | "number" | "wrap" | "key" | "actions" | "axis",
];

interface TableProps<Row> {
  readonly label?: string;
  /** Undefined while they are loading. */
  readonly rows: readonly Row[] | undefined;
  /** Identifies a row across polls, so that an armed button or a typed text stays with its row. */
  readonly keyOf: (row: Row, index: number) => string | number;
  /** `false` omits a column. */
  readonly columns: readonly (Column<Row> | false)[];
  /** Shown instead of a table without rows. */
  readonly empty?: ComponentChildren;
  readonly attributesOf?: (row: Row) => { readonly class: string; readonly "aria-selected": boolean };
  /** Further `<tr>` elements below a row. */
  readonly detailsOf?: (row: Row) => ComponentChildren;
}

export function Table<Row>(props: TableProps<Row>): JSX.Element | null {
  const { label, rows, keyOf, empty, attributesOf, detailsOf } = props;
  if (rows === undefined) return null;
  if (rows.length === 0) return empty === undefined ? null : <p class="empty">{empty}</p>;
  const columns = props.columns.filter((column) => column !== false);
  return (
    <div class="scroll">
      <table aria-label={label}>
        <thead>
          <tr>
            {columns.map(([title, , style], i) => (
              <th key={i} class={style === "number" || style === "actions" ? style : undefined}>
                {title}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row, index) => (
            <Fragment key={keyOf(row, index)}>
              <tr {...attributesOf?.(row)}>
                {columns.map(([, cell, style], i) =>
                  style === "header" ? (
                    <th key={i} scope="row">
                      {cell(row, index)}
                    </th>
                  ) : (
                    <td key={i} class={style}>
                      {cell(row, index)}
                    </td>
                  ),
                )}
              </tr>
              {detailsOf?.(row)}
            </Fragment>
          ))}
        </tbody>
      </table>
    </div>
  );
}
