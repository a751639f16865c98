/** The query editor of the SQL page, with its history. */
import type { JSX } from "preact";
import { useEffect, useMemo, useRef, useState } from "preact/hooks";
import type { SqlOutcome } from "../../src/api/console-pages.ts";
import type { RelationOutline } from "../../src/sql/contract/outline.ts";
import { announce } from "../components/announcement.tsx";
import { Alert } from "../components/basics.tsx";
import { Button } from "../components/buttons.tsx";
import { WriteAlerts } from "../components/result-grid.tsx";
import type { SqlEditor } from "../components/sql-editor.ts";
import { loadLazyChunks } from "../data/lazy-chunks.ts";
import { useObservable } from "../data/observable.ts";
import { call, errorMessage } from "../data/request.ts";
import { hrefOf, route } from "../data/route.ts";
import { addToHistory, lastingRun, sqlMemory } from "../data/sql-history.ts";
import { type Fragment, offsetOf, statementAt } from "../data/sql-text.ts";
import { type EditorOutcome, Results } from "./sql-results.tsx";

const RUN_KEYS = navigator.userAgent.includes("Mac") ? "⌘ Enter" : "Ctrl+Enter";

/** What precedes the text. The transaction of `analyze` is never committed. */
const prefixes = { run: "", explain: "explain (format json) ", analyze: "begin; explain (analyze, format json) " };
type Mode = keyof typeof prefixes;

interface SqlQueryProps {
  readonly database: string;
  readonly relations: readonly RelationOutline[];
  /** Called after each run, which may have changed the schema. */
  readonly onFinished: () => void;
}

export function SqlQuery({ database, relations, onFinished }: SqlQueryProps): JSX.Element {
  const run = lastingRun<EditorOutcome>("editor");
  const state = useObservable(run);
  const { isBusy, outcome } = state;
  const execute = async (mode: Mode): Promise<void> => {
    if (editor === undefined || run.value.isBusy) return;
    const whole = editor.text();
    const fragment = fragmentOf(whole, editor.selection(), mode);
    if (fragment.text.trim() === "") return;
    addToHistory(whole);
    sqlMemory().lastRun = whole;
    editor.markError(undefined);
    const prefix = prefixes[mode];
    const text = prefix + fragment.text + (mode === "analyze" ? "; rollback" : "");
    await run.start(async (id, options) => {
      const received = await call("POST console/sql", { database, text, id }, options);
      const shown = { ...received, ...(mode === "analyze" && analyzed(received)), database, text };
      const position = received.failure?.position;
      if (position === undefined) return shown;
      const offset = fragment.from + offsetOf(fragment.text, Math.max(1, position - prefix.length));
      const lines = whole.slice(0, offset).split("\n");
      if (editor.text() === whole) editor.markError(offset);
      return { ...shown, location: `Line ${lines.length}, column ${Array.from(lines.at(-1) ?? "").length + 1}` };
    });
    onFinished();
  };
  /** A short run has ended before the second half of a double click, which would repeat its changes. */
  const executeOnce = (mode: Mode, { detail }: MouseEvent): void => {
    if (detail <= 1) void execute(mode);
  };
  const host = useRef<HTMLDivElement>(null);
  const { editor, error: loadError } = useEditor(host, { relations, onRun: () => void execute("run") });
  const isDisabled = isBusy || editor === undefined;
  // The page renders each second, and a response can have 10,000 rows.
  const results = useMemo(() => outcome && <Results outcome={outcome} />, [outcome]);
  return (
    <>
      {loadError !== undefined && <Alert>Cannot load the SQL editor: {loadError}. Reload the page.</Alert>}
      <section class="editor" aria-label="Query" onKeyDownCapture={ignoreHeldRunKey}>
        <div class="code" ref={host} />
        <div class="buttons">
          <Button class="main" isDisabled={isDisabled} onClick={(event) => executeOnce("run", event)}>
            Run <kbd aria-hidden="true">{RUN_KEYS}</kbd>
          </Button>
          <Button isDisabled={isDisabled} onClick={(event) => executeOnce("explain", event)}>
            Explain
          </Button>
          <Button isDisabled={isDisabled} onClick={(event) => executeOnce("analyze", event)}>
            Explain analyze
          </Button>
          {isBusy && <Button onClick={() => run.cancel()}>Cancel</Button>}
          <History onSelect={(text) => editor && replaceText(editor, text)} />
        </div>
      </section>
      {isBusy && <p class="empty">Running…</p>}
      <WriteAlerts state={state} location={outcome?.location} doubt="The statements may have been committed" />
      {!isBusy && results}
      {!isBusy && outcome === undefined && state.error === undefined && (
        <p class="empty">
          Results appear here. Select part of the text to run only that part.
          <br />
          Explain plans the statement at the cursor. Explain analyze also measures it, and rolls it back.
        </p>
      )}
    </>
  );
}

/** A key that is held down runs the text once. A plain Enter in the editor still repeats. */
function ignoreHeldRunKey(event: KeyboardEvent): void {
  const runs = event.ctrlKey || event.metaKey || event.target instanceof HTMLButtonElement;
  if (!event.repeat || event.key !== "Enter" || !runs) return;
  event.preventDefault();
  event.stopPropagation();
}

/** Omits the results of the transaction around the plan. */
function analyzed({ results }: SqlOutcome): Partial<EditorOutcome> {
  const plans = results.filter(({ columns }) => columns.length > 0);
  const isChange = /"Node Type": "(?:Insert|Update|Delete|Merge) /.test(plans[0]?.rows[0]?.[0] ?? "");
  const note = isChange ? "The statement was run, and its changes were rolled back." : undefined;
  return { results: plans, uncommittedFrom: plans.length, note };
}

/** Text that was not run is kept in the history. */
function replaceText(editor: SqlEditor, text: string): void {
  const memory = sqlMemory();
  if (![memory.lastRun, text, ""].includes(memory.draft) && !memory.history.includes(memory.draft)) {
    addToHistory(memory.draft);
    announce("The editor's previous text is in the history.");
  }
  editor.setText(text);
}

/** Returns the text to send. Explain takes a single statement, because any following statements would be executed. */
function fragmentOf(text: string, { from, to }: ReturnType<SqlEditor["selection"]>, mode: Mode): Fragment {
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
  const { page, rest, query } = useObservable(route);
  useEffect(() => {
    const text = query.get("text");
    if (text === null || page !== "sql" || state.editor === undefined) return;
    replaceText(state.editor, text);
    // console/sql-stays-private. Back must not bring the link's text again either.
    query.delete("text");
    history.replaceState(null, "", hrefOf(page, rest, Object.fromEntries(query)));
    route.set({ ...route.value });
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
