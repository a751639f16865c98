/** The query editor of the SQL page, with its history and results. */
import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import type { SqlOutcome, SqlTable } from "../../src/api/console-pages.ts";
import type { RelationOutline } from "../../src/sql/contract/outline.ts";
import { Alert } from "../components/basics.tsx";
import { ResultGrid, SqlAlert } from "../components/result-grid.tsx";
import type { SqlEditor } from "../components/sql-editor.ts";
import { formatMs, plural } from "../data/format.ts";
import { loadLazyChunks } from "../data/lazy-chunks.ts";
import { useObservable } from "../data/observable.ts";
import { errorMessage } from "../data/request.ts";
import { hrefOf, route } from "../data/route.ts";
import { useSqlRun } from "../data/sql-api.ts";
import { addToHistory, sqlMemory } from "../data/sql-history.ts";
import { type Fragment, offsetOf, statementAt } from "../data/sql-text.ts";

const RUN_KEYS = navigator.userAgent.includes("Mac") ? "⌘ Enter" : "Ctrl+Enter";

interface SqlQueryProps {
  readonly database: string;
  readonly relations: readonly RelationOutline[];
  /** Called after each run, which may have changed the schema. */
  readonly onFinished: () => void;
}

export function SqlQuery({ database, relations, onFinished }: SqlQueryProps): JSX.Element {
  const run = useSqlRun();
  const [location, setLocation] = useState<string>();
  const execute = async (mode: "run" | "explain"): Promise<void> => {
    if (editor === undefined || run.isBusy) return;
    const text = editor.text();
    const fragment = fragmentOf(text, editor.selection(), mode);
    if (fragment.text.trim() === "") return;
    addToHistory(text);
    history.replaceState(null, "", hrefOf("sql", "", { database })); // console/sql-stays-private
    editor.markError(undefined);
    const prefix = mode === "explain" ? "explain " : "";
    const position = (await run.start(database, prefix + fragment.text))?.failure?.position;
    onFinished();
    if (position === undefined) return setLocation(undefined);
    const offset = fragment.from + offsetOf(fragment.text, Math.max(1, position - prefix.length));
    const lines = text.slice(0, offset).split("\n");
    setLocation(`Line ${lines.length}, column ${Array.from(lines.at(-1) ?? "").length + 1}`);
    if (editor.text() === text) editor.markError(offset);
  };
  const host = useRef<HTMLDivElement>(null);
  const { editor, error: loadError } = useEditor(host, { relations, onRun: () => void execute("run") });
  const isDisabled = run.isBusy || editor === undefined;
  return (
    <>
      {loadError !== undefined && <Alert>Cannot load the SQL editor: {loadError}. Reload the page.</Alert>}
      <section class="editor" aria-label="Query">
        <div class="code" ref={host} />
        <div class="buttons">
          <button type="button" class="main" disabled={isDisabled} onClick={() => void execute("run")}>
            Run <kbd aria-hidden="true">{RUN_KEYS}</kbd>
          </button>
          <button
            type="button"
            disabled={isDisabled}
            title="Show the plan of the statement at the cursor"
            onClick={() => void execute("explain")}
          >
            Explain
          </button>
          {run.isBusy && (
            <button type="button" onClick={run.cancel}>
              Cancel
            </button>
          )}
          <History onSelect={(text) => editor?.setText(text)} />
        </div>
      </section>
      {run.isBusy && <p class="empty">Running…</p>}
      <Alert>{run.error}</Alert>
      {!run.isBusy && run.outcome !== undefined && <Outcome outcome={run.outcome} location={location} />}
      {!run.isBusy && run.outcome === undefined && run.error === undefined && (
        <p class="empty">Results appear here. Select part of the text to run only that part.</p>
      )}
    </>
  );
}

/** Returns the text to send. Explain takes a single statement, because any following statements would be executed. */
function fragmentOf(text: string, { from, to }: ReturnType<SqlEditor["selection"]>, mode: "run" | "explain"): Fragment {
  if (from === to) return mode === "run" ? { text, from: 0 } : statementAt(text, from);
  const selected = text.slice(from, to);
  const part = mode === "run" ? { text: selected, from: 0 } : statementAt(selected, 0);
  return { text: part.text, from: from + part.from };
}

/** Loads the editor's chunk and mounts the editor in `host`. */
function useEditor(
  host: { readonly current: HTMLElement | null },
  props: { readonly relations: readonly RelationOutline[]; readonly onRun: () => void },
): { readonly editor?: SqlEditor; readonly error?: string } {
  const [state, setState] = useState<ReturnType<typeof useEditor>>({});
  const latest = useRef(props);
  latest.current = props;
  useEffect(() => {
    let editor: SqlEditor | undefined;
    const loading = loadLazyChunks().then(() => import("../components/sql-editor.ts"));
    loading.then(
      ({ createSqlEditor }) => {
        if (host.current === null) return; // unmounted while loading
        editor = createSqlEditor(host.current, {
          text: sqlMemory().draft,
          relations: () => latest.current.relations,
          onRun: () => latest.current.onRun(),
          onChange: (text) => {
            sqlMemory().draft = text;
          },
        });
        setState({ editor });
      },
      (error: unknown) => setState({ error: errorMessage(error) }),
    );
    return () => editor?.destroy();
  }, []);
  const { query } = useObservable(route);
  useEffect(() => {
    const text = query.get("text");
    if (text !== null) state.editor?.setText(text);
  }, [query, state.editor]);
  return state;
}

function History({ onSelect }: { readonly onSelect: (text: string) => void }): JSX.Element | null {
  const entries = sqlMemory().history;
  if (entries.length === 0) return null;
  return (
    <select
      aria-label="Query history"
      value=""
      onChange={({ currentTarget }) => {
        onSelect(entries[Number(currentTarget.value)] ?? "");
        currentTarget.value = "";
      }}
    >
      <option value="">History</option>
      {entries.map((text, i) => (
        <option key={text} value={i}>
          {text.replace(/\s+/g, " ").slice(0, 80)}
        </option>
      ))}
    </select>
  );
}

interface OutcomeProps {
  readonly outcome: SqlOutcome;
  readonly location: string | undefined;
}

function Outcome({ outcome: { results, notices, failure, ms }, location }: OutcomeProps): JSX.Element {
  return (
    <>
      {failure !== null && <SqlAlert failure={failure} location={location} />}
      {notices.map((notice, i) => (
        <p class="notice" key={i}>
          {notice}
        </p>
      ))}
      {results.map((table, i) => (
        <section class="result" aria-label="Result" key={i}>
          {table.columns.length > 0 && <ResultGrid columns={table.columns} rows={table.rows} />}
          <p class="quiet">
            <span>{summaryOf(table)}</span>
            {i === results.length - 1 && ` · ${formatMs(ms)}`}
          </p>
        </section>
      ))}
    </>
  );
}

function summaryOf({ columns, rows, tag, isTruncated }: SqlTable): string {
  if (columns.length === 0) return tag;
  const count = plural(rows.length, "row");
  if (!isTruncated) return count;
  const total = /\d+$/.exec(tag)?.[0];
  return `Showing the first ${count}${total === undefined ? "" : ` of ${total}`}`;
}
