/** The table browser of the SQL page: the rows, columns and indexes of one table or view. */
import type { JSX } from "preact";
import type { RelationOutline } from "../../src/sql/contract/outline.ts";
import { Tabs } from "../components/basics.tsx";
import { Table } from "../components/table.tsx";
import { plural } from "../data/format.ts";
import { hrefOf } from "../data/route.ts";
import { qualifiedName } from "../data/sql-text.ts";
import { type RelationProps, Rows } from "./sql-rows.tsx";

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
