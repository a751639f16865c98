/** The table browser of the SQL page: the rows, columns and indexes of one table or view. It is read-only. */
import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import type { RelationOutline } from "../../src/sql/contract/outline.ts";
import { Alert, Pager, Tabs } from "../components/basics.tsx";
import { ResultGrid, SqlAlert } from "../components/result-grid.tsx";
import { Table } from "../components/table.tsx";
import { formatCount, plural } from "../data/format.ts";
import { hrefOf } from "../data/route.ts";
import { useSqlRun } from "../data/sql-api.ts";
import { pageQuery, qualifiedName, type Sort } from "../data/sql-text.ts";

const PAGE_ROWS = 50;

interface RelationProps {
  readonly database: string;
  readonly relation: RelationOutline;
}

const views = [
  { name: "rows", title: "Rows", Content: Rows },
  { name: "columns", title: "Columns", Content: Columns },
  { name: "indexes", title: "Indexes", Content: Indexes },
] as const;

export function TableBrowser({ database, relation, view }: RelationProps & { readonly view: string }): JSX.Element {
  const { schema, name, kind, rowCount } = relation;
  const current = views.find((one) => one.name === view) ?? views[0];
  const text = `select * from ${qualifiedName(relation)} limit 100`;
  return (
    <section aria-label="Table">
      <header>
        <h2 class="path">
          <span class="quiet">{schema}.</span>
          {name}
          <span class="badge">{kind}</span>
          {rowCount !== undefined && <span class="badge">about {plural(rowCount, "row")}</span>}
        </h2>
        <a class="button" href={hrefOf("sql", "", { database, text })}>
          Open in editor
        </a>
      </header>
      <Tabs
        label="Table"
        tabs={views.map((one) => ({
          title: one.title,
          href: hrefOf("sql", one.name, { database, schema, table: name }),
          isOpen: one === current,
        }))}
      />
      <current.Content database={database} relation={relation} />
    </section>
  );
}

function Rows({ database, relation }: RelationProps): JSX.Element {
  const { start, outcome, error, isBusy } = useSqlRun();
  const [sort, setSort] = useState<Sort>();
  /** The offset of each page visited. A page has fewer than `PAGE_ROWS` rows if its values are very large. */
  const [offsets, setOffsets] = useState<readonly number[]>([0]);
  const offset = offsets.at(-1) ?? 0;
  // One extra row shows whether there is a next page.
  const query = pageQuery(relation, { sort, offset, limit: PAGE_ROWS + 1 });
  // Opening a link runs this query, and a view can call a function such as nextval(). Hence the read-only transaction.
  const load = (): void => void start(database, `begin read only; ${query}; commit`);
  useEffect(load, [query]);
  const result = outcome?.results[1];
  const rows = result?.rows.slice(0, PAGE_ROWS) ?? [];
  const hasNext = result !== undefined && (result.isTruncated || result.rows.length > PAGE_ROWS);
  /** Cycles through ascending, descending and primary key order. */
  const sortBy = (column: string): void => {
    const isSame = sort?.column === column;
    setSort(isSame && sort.isDescending ? undefined : { column, isDescending: isSame });
    setOffsets([0]);
  };
  const range = `Rows ${formatCount(offset + 1)}–${formatCount(offset + rows.length)}`;
  return (
    <div aria-busy={isBusy}>
      <Alert>{error}</Alert>
      {outcome !== undefined && outcome.failure !== null && <SqlAlert failure={outcome.failure} />}
      <ResultGrid columns={result?.columns ?? relation.columns} rows={rows} sort={sort} onSort={sortBy} />
      <div class="footer">
        <Pager
          text={isBusy ? "Loading…" : rows.length === 0 ? "No rows" : range}
          isAlwaysShown
          onBack={offsets.length === 1 || isBusy ? undefined : () => setOffsets(offsets.slice(0, -1))}
          onNext={hasNext && !isBusy ? () => setOffsets([...offsets, offset + rows.length]) : undefined}
        />
        <button type="button" disabled={isBusy} onClick={load}>
          Refresh
        </button>
      </div>
    </div>
  );
}

const columnName = ({ name, isKey }: RelationOutline["columns"][number]): JSX.Element => (
  <>
    {name}
    {isKey && <span class="badge">primary key</span>}
  </>
);

function Columns({ relation }: RelationProps): JSX.Element {
  return (
    <Table
      rows={relation.columns}
      keyOf={({ name }) => name}
      columns={[
        ["Name", columnName, "header"],
        ["Type", ({ type }) => <code>{type}</code>],
        ["Nullable", ({ isNotNull }) => (isNotNull ? "no" : "yes")],
        ["Default", (column) => <code>{column.default}</code>],
      ]}
    />
  );
}

function Indexes({ relation: { kind, indexes } }: RelationProps): JSX.Element {
  return (
    <Table
      rows={indexes}
      keyOf={({ name }) => name}
      empty={`This ${kind} has no indexes.`}
      columns={[
        ["Name", ({ name }) => name, "header"],
        ["Key", ({ key }) => <code>{key.join(", ")}</code>],
        ["Type", ({ isPrimary, isUnique }) => (isPrimary ? "primary key" : isUnique ? "unique" : "non-unique")],
        ["Predicate", ({ where }) => <code>{where}</code>],
      ]}
    />
  );
}
