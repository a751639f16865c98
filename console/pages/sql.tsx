/**
 * The SQL page: the schema tree, next to the query editor or the table browser.
 *
 *   #/sql?text=select+1                        the editor, prefilled; opening a URL never runs its text
 *   #/sql/rows?schema=public&table=orders      the table browser; also `columns` and `indexes`
 *   #/sql/import                               the import of a CSV file
 *   #/sql/statements                           the most expensive statements
 */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { RelationOutline } from "../../src/sql/contract/outline.ts";
import { Alert } from "../components/basics.tsx";
import { Icon, type IconName } from "../components/icon.tsx";
import { formatCount } from "../data/format.ts";
import { usePolling } from "../data/hooks.ts";
import { useObservable } from "../data/observable.ts";
import { firstDatabase } from "../data/places.ts";
import { hrefOf, navigate, route } from "../data/route.ts";
import { session } from "../data/session.ts";
import { DEFAULT_DATABASE } from "../data/sql-api.ts";
import { sqlMemory } from "../data/sql-history.ts";
import { CsvImport } from "./sql-import.tsx";
import { SqlQuery } from "./sql-query.tsx";
import { TopStatements } from "./sql-statements.tsx";
import { TableBrowser } from "./sql-table.tsx";

/** The editor's text belongs to a user, so the page waits until that is known. */
export function Sql(): JSX.Element {
  const now = useObservable(session);
  return now.type === "active" ? <SqlPage key={now.identity.user} /> : <p class="quiet">Loading…</p>;
}

function SqlPage(): JSX.Element {
  const { rest: view, query } = useObservable(route);
  const database = query.get("database") ?? DEFAULT_DATABASE;
  sqlMemory().database = query.get("database") ?? undefined;
  const { value, error, refresh } = usePolling("GET console/sql", { database }, { intervalMs: 10_000 });
  const [filter, setFilter] = useState("");
  // A database that was dropped lists no others, and the page must still offer a way out.
  const { relations = [], databases = [firstDatabase()], total = 0 } = value ?? {};
  const isBrowsing = !["", "import", "statements"].includes(view);
  const link = (name: string, icon: IconName, title: string): JSX.Element => (
    <a href={hrefOf("sql", name, { database })} aria-current={view === name ? "page" : undefined}>
      <Icon name={icon} /> {title}
    </a>
  );
  const current = relations.find(({ schema, name }) => schema === query.get("schema") && name === query.get("table"));
  const matches = relations.filter(({ name }) => name.toLowerCase().includes(filter.toLowerCase()));
  return (
    <>
      <header>
        <h1>SQL</h1>
        <label>
          Database{" "}
          <select value={database} onChange={(event) => navigate("sql", "", { database: event.currentTarget.value })}>
            {[...new Set([...databases, database])].map((name) => (
              <option key={name} value={name}>
                {name}
              </option>
            ))}
          </select>
        </label>
      </header>
      <Alert>{error}</Alert>
      <div class="sql">
        <aside class="tree" aria-label="Tables">
          {link("", "sql", "Query editor")}
          {link("statements", "overview", "Top statements")}
          {link("import", "file", "Import CSV")}
          <h2>Tables and views</h2>
          <input
            type="search"
            aria-label="Filter tables"
            placeholder="Filter…"
            onInput={(event) => setFilter(event.currentTarget.value)}
          />
          {value !== undefined && matches.length === 0 && (
            <p class="quiet">{total === 0 ? "No tables yet." : "No matching tables."}</p>
          )}
          <SchemaTree database={database} relations={matches} current={isBrowsing ? current : undefined} />
          {total > relations.length && (
            <p class="quiet">{formatCount(total - relations.length)} more are not listed.</p>
          )}
        </aside>
        {/* The editor stays mounted, so that browsing a table keeps its selection and its undo history. */}
        <div hidden={view !== ""}>
          <SqlQuery database={database} relations={relations} onFinished={refresh} />
        </div>
        {view === "statements" && <TopStatements database={database} />}
        {view === "import" && value !== undefined && (
          <CsvImport key={database} database={database} relations={relations} target={current} onImported={refresh} />
        )}
        {isBrowsing && current !== undefined && (
          <TableBrowser
            key={`${database}\0${current.schema}\0${current.name}`}
            {...{ database, view }}
            relation={current}
          />
        )}
        {isBrowsing && current === undefined && value !== undefined && (
          <Alert>Table “{query.get("table")}” not found.</Alert>
        )}
      </div>
    </>
  );
}

interface SchemaTreeProps {
  readonly database: string;
  readonly relations: readonly RelationOutline[];
  readonly current: RelationOutline | undefined;
}

function SchemaTree({ database, relations, current }: SchemaTreeProps): JSX.Element {
  return (
    <div class="schemas">
      {[...Map.groupBy(relations, ({ schema }) => schema)].map(([schema, members]) => (
        <details key={schema} open>
          <summary>{schema}</summary>
          {members.map((relation) => (
            <a
              key={relation.name}
              href={hrefOf("sql", "rows", { database, schema, table: relation.name })}
              title={`${relation.name} (${relation.kind})`}
              aria-current={relation === current ? "page" : undefined}
            >
              <Icon name={relation.kind} />
              <span>{relation.name}</span>
            </a>
          ))}
        </details>
      ))}
    </div>
  );
}
