/** The filters of the table browser. A row must match all of them. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { ColumnOutline } from "../../src/sql/contract/outline.ts";
import { hasValue, operators, type RowFilter } from "../data/table-sql.ts";

interface FiltersProps {
  readonly columns: readonly ColumnOutline[];
  readonly filters: readonly RowFilter[];
  readonly onChange: (filters: readonly RowFilter[]) => void;
}

const textOf = ([column, operator, value]: RowFilter): string =>
  `${column} ${operator}${hasValue(operator) ? ` ${value === "" ? "''" : value}` : ""}`;

export function Filters({ columns, filters, onChange }: FiltersProps): JSX.Element {
  const [[column, operator, value], setNext] = useState<RowFilter>([columns[0]?.name ?? "", "=", ""]);
  const add = (event: Event): void => {
    event.preventDefault();
    onChange([...filters, [column, operator, hasValue(operator) ? value : ""]]);
    setNext([column, operator, ""]);
  };
  return (
    <form class="filters" aria-label="Filter rows" onSubmit={add}>
      <select
        aria-label="Column"
        value={column}
        onChange={(event) => setNext([event.currentTarget.value, operator, value])}
      >
        {columns.map(({ name }) => (
          <option key={name} value={name}>
            {name}
          </option>
        ))}
      </select>
      <select
        aria-label="Operator"
        value={operator}
        onChange={({ currentTarget }) => setNext([column, operators[currentTarget.selectedIndex] ?? "=", value])}
      >
        {operators.map((one) => (
          <option key={one}>{one}</option>
        ))}
      </select>
      <input
        aria-label="Value"
        placeholder="Value"
        disabled={!hasValue(operator)}
        value={value}
        onInput={(event) => setNext([column, operator, event.currentTarget.value])}
      />
      <button type="submit">Add filter</button>
      {filters.map((filter, i) => (
        <button
          key={i}
          type="button"
          class="chip"
          aria-label={`Remove the filter ${textOf(filter)}`}
          onClick={() => onChange(filters.toSpliced(i, 1))}
        >
          <span>{textOf(filter)}</span> ×
        </button>
      ))}
    </form>
  );
}
