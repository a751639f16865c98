/** The rows of a table or view: filtered, sorted and paged, and for a table also added, edited and deleted. */
import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import type { SqlOutcome } from "../../src/api/console-pages.ts";
import type { RelationOutline } from "../../src/sql/contract/outline.ts";
import { quoteLiteral } from "../../src/sql/functions/quote.ts";
import { announce } from "../components/announcement.tsx";
import { Alert, Pager } from "../components/basics.tsx";
import { Button, ConfirmButton } from "../components/buttons.tsx";
import { ExportButtons } from "../components/export-buttons.tsx";
import { ResultGrid, SqlAlert, WriteAlerts } from "../components/result-grid.tsx";
import { formatCount } from "../data/format.ts";
import { useObservable } from "../data/observable.ts";
import { call } from "../data/request.ts";
import { navigate, route } from "../data/route.ts";
import { readOnly, usePrivileges, useSqlRun } from "../data/sql-api.ts";
import { lastingRun } from "../data/sql-history.ts";
import {
  type BrowsedRow,
  changeText,
  fullName,
  keyOf,
  nextStart,
  type PageStart,
  pageQuery,
  parseFilters,
  refusalOf,
  rowsOf,
  type Selection,
  selectionQuery,
} from "../data/table-sql.ts";
import { Filters } from "./sql-filters.tsx";
import { hasDraft, ROW_DOUBT, RowForm } from "./sql-row-form.tsx";

const PAGE_ROWS = 50;

export interface RelationProps {
  readonly database: string;
  readonly relation: RelationOutline;
}

/** The filters and the order are in the URL, so Back and a shared link keep them. */
function useSelection({
  database,
  relation,
}: RelationProps): readonly [Selection | undefined, (next: Selection) => void] {
  const { query } = useObservable(route);
  const filters = parseFilters(query.get("where") ?? "[]");
  const column = query.get("desc") ?? query.get("asc");
  const sort = column === null ? undefined : { column, isDescending: query.has("desc") };
  const select = (next: Selection): void =>
    navigate("sql", "rows", {
      ...{ database, schema: relation.schema, table: relation.name },
      ...(next.filters.length > 0 && { where: JSON.stringify(next.filters) }),
      ...(next.sort && { [next.sort.isDescending ? "desc" : "asc"]: next.sort.column }),
    });
  return [filters && { filters, sort }, select];
}

/** `before`: the number of rows on earlier pages. A page has fewer than `PAGE_ROWS` if its values are very large. */
type Position = PageStart & { readonly before: number };
const FIRST: Position = { skip: 0, before: 0 };

function usePage({ database, relation }: RelationProps, selection: Selection) {
  const [run, state] = useSqlRun<SqlOutcome & { readonly relation: RelationOutline }>();
  const whole = selectionQuery(relation, selection);
  const [turned, setTurned] = useState({ whole, starts: [FIRST] });
  const starts = turned.whole === whole ? turned.starts : [FIRST];
  useEffect(() => setTurned({ whole, starts }), [whole]); // an earlier selection also begins at its first page
  const start = starts.at(-1) ?? FIRST;
  // One extra row shows whether there is a next page.
  const text = readOnly(pageQuery(relation, selection, start, PAGE_ROWS + 1));
  const load = (): void =>
    void run.start(async (id, options) => ({
      ...(await call("POST console/sql", { database, text, id }, options)),
      relation,
    }));
  useEffect(load, [text]);
  const result = state.outcome?.results[1];
  // The rows keep the columns with which they were read, also after a change of the schema.
  const shown = state.outcome?.relation ?? relation;
  const rows = result === undefined ? [] : rowsOf(shown, result).slice(0, PAGE_ROWS);
  const hasNext = result !== undefined && (result.isTruncated || result.rows.length > PAGE_ROWS);
  const turn = (next: Position[]): void => {
    if (!state.isBusy) setTurned({ whole, starts: next });
  };
  const next = { ...nextStart(shown, selection.sort, start, rows), before: start.before + rows.length };
  return {
    ...{ state, shown, rows, load, whole, before: start.before, cancel: () => run.cancel() },
    onBack: starts.length === 1 ? undefined : () => turn(starts.slice(0, -1)),
    onNext: hasNext ? () => turn([...starts, next]) : undefined,
  };
}

/** Why the user cannot insert, update and delete. */
function useDenials({ database, relation }: RelationProps): readonly (string | undefined)[] {
  const privileges = ["INSERT", "UPDATE", "DELETE"];
  const allowed = usePrivileges(
    database,
    privileges.map(
      (one) =>
        `has_${one === "DELETE" ? "table" : "any_column"}_privilege(${quoteLiteral(fullName(relation))}, '${one}')`,
    ),
  );
  return privileges.map((one, i) => {
    if (relation.kind === "view") return "The rows of a view are read-only here. Use the query editor.";
    return allowed[i] === false ? `You lack the privilege ${one} on ${relation.name}.` : undefined;
  });
}

export function Rows(props: RelationProps): JSX.Element {
  const [selection, select] = useSelection(props);
  if (selection === undefined) return <Alert>The filters in this link are malformed. Open the tab Rows again.</Alert>;
  return <SelectedRows {...props} selection={selection} select={select} />;
}

function SelectedRows(
  props: RelationProps & { readonly selection: Selection; readonly select: (next: Selection) => void },
): JSX.Element {
  const { database, relation, selection, select } = props;
  const { filters, sort } = selection;
  const { state, shown, rows, before, load, ...page } = usePage(props, selection);
  const [cannotInsert, cannotUpdate, cannotDelete] = useDenials(props);
  const write = lastingRun<SqlOutcome>("row");
  const writing = useObservable(write);
  const [form, setForm] = useState<{ readonly relation: RelationOutline; readonly row?: BrowsedRow }>();
  const [refusal, setRefusal] = useState<string>();
  /** An unknown outcome stays until the user has had the chance to see it. */
  const clear = (): void => {
    setRefusal(undefined);
    if (!write.value.isBusy) write.set({ isBusy: false });
  };
  useEffect(
    () => () => {
      if (write.value.isUnknown !== true) clear();
    },
    [],
  );
  const open = (row?: BrowsedRow): void => {
    clear();
    setForm(row === undefined ? { relation } : { relation: shown, row });
  };
  useEffect(() => {
    const left = [{ relation }, ...rows.map((row) => ({ relation: shown, row }))];
    setForm((current) => current ?? left.find((one) => hasDraft({ database, ...one })));
  }, [state.outcome]);
  const remove = async (row: BrowsedRow): Promise<void> => {
    clear();
    const text = changeText(shown, row);
    const outcome = await write.start((id, options) => call("POST console/sql", { database, text, id }, options));
    if (outcome?.failure !== null) return;
    const reason = refusalOf(shown, row, outcome.results)?.reason;
    if (reason === undefined) announce("Deleted the row.");
    else setRefusal(`The row was not deleted: ${reason}. The table now shows the current rows.`);
    load();
  };
  const actionsOf = (index: number): JSX.Element | undefined => {
    const row = rows[index];
    if (row === undefined) return undefined;
    const key = keyOf(shown).map(
      (column) => `${column.name} ${row.values[shown.columns.indexOf(column)]?.slice(0, 60)}`,
    );
    const name = key.length === 0 ? `row ${before + index + 1}` : `the row with ${key.join(", ")}`;
    const otherwise =
      row.version.length === 0 ? "This row is too large to change here." : state.isBusy || writing.isBusy;
    return (
      <>
        <Button
          class="small"
          aria-label={`Edit ${name}`}
          isDisabled={cannotUpdate ?? otherwise}
          onClick={() => open(row)}
        >
          Edit
        </Button>
        <ConfirmButton
          key={row.version.join()}
          label="Delete"
          of={name}
          consequence="Foreign keys with ON DELETE CASCADE delete their rows too."
          isDisabled={cannotDelete ?? otherwise}
          onConfirm={() => void remove(row)}
        />
      </>
    );
  };
  /** Cycles through ascending, descending and primary key order. */
  const sortBy = (column: string): void => {
    const isSame = sort?.column === column;
    select({ filters, sort: isSame && sort.isDescending ? undefined : { column, isDescending: isSame } });
  };
  const failure = state.outcome?.failure ?? null;
  const hasFailed = failure !== null || state.error !== undefined;
  const none = hasFailed ? "Not loaded" : filters.length === 0 ? "No rows" : "No matching rows";
  const range = rows.length === 0 ? none : `Rows ${formatCount(before + 1)}–${formatCount(before + rows.length)}`;
  const importFile = (): void => navigate("sql", "import", { database, schema: relation.schema, table: relation.name });
  return (
    <div aria-busy={state.isBusy}>
      <div class="toolbar">
        <Filters columns={relation.columns} filters={filters} onChange={(next) => select({ sort, filters: next })} />
        <div class="buttons">
          <Button isDisabled={cannotInsert} onClick={importFile}>
            Import
          </Button>
          <Button class="main" isDisabled={cannotInsert ?? writing.isBusy} onClick={() => open()}>
            Add row
          </Button>
        </div>
      </div>
      <Alert>{refusal ?? state.error}</Alert>
      {failure !== null && <SqlAlert failure={failure} />}
      {form === undefined && <WriteAlerts state={writing} doubt={ROW_DOUBT} />}
      {/* Before the rows, so that the keyboard need not pass their buttons. */}
      <div class="toolbar">
        <Pager text={state.isBusy ? "Loading…" : range} isAlwaysShown onBack={page.onBack} onNext={page.onNext} />
        <div class="export">
          <ExportButtons name={relation.name} source={{ database, text: page.whole }} />
          <Button class="small" onClick={state.isBusy ? page.cancel : load}>
            {state.isBusy ? "Cancel" : "Refresh"}
          </Button>
        </div>
      </div>
      <ResultGrid
        columns={shown.columns}
        rows={rows.map(({ values }) => values)}
        sort={sort}
        onSort={sortBy}
        actionsOf={relation.kind === "table" ? actionsOf : undefined}
      />
      {form !== undefined && (
        <RowForm
          database={database}
          {...form}
          onClose={() => {
            setForm(undefined);
            load();
          }}
        />
      )}
    </div>
  );
}
