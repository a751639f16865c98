/** Statements of SQL with their results, beside the tables of the database. */
import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import type { SqlFailure, SqlOutcome, SqlOutline, SqlTable } from "../../src/protocols/console/sql-routes.ts";
import type { ColumnOutline, RelationOutline } from "../../src/sql/contract/outline.ts";
import { usePolling } from "../data/hooks.ts";
import { request, errorMessage } from "../data/request.ts";
import { hrefOf, route } from "../data/route.ts";
import { useObservable } from "../data/observable.ts";
import { plural, formatCount, formatMs } from "../data/format.ts";
import { addToHistory, sqlHistory } from "../data/sql-history.ts";
import { Alert } from "../components/basics.tsx";

/** Longer texts are not part of the address. */
const ADDRESS_CHARACTERS = 2_000;
/** A statement may run for long. Whoever waits can cancel it. */
const TIMEOUT_MS = 24 * 3_600_000;

export function Sql(): JSX.Element {
  const { query } = useObservable(route);
  const [database, setDatabase] = useState("althing");
  const { value, error, refresh } = usePolling<SqlOutline>(`console/sql?${new URLSearchParams({ database })}`, {
    intervalMs: 10_000,
  });
  /** An address only proposes a text. A person runs it. */
  const [text, setText] = useState(query.get("text") ?? "");
  const run = useStatements(refresh);
  const area = useRef<HTMLTextAreaElement>(null);
  const propose = (next: string): void => {
    setText(next);
    area.current?.focus();
  };
  const start = (what: string): void => {
    const selected = selectionOf(area.current);
    const statement = selected === "" ? text : selected;
    if (statement.trim() === "") return;
    addToHistory(text);
    if (text.length <= ADDRESS_CHARACTERS) history.replaceState(null, "", hrefOf("sql", "", { text }));
    run.start(database, `${what}${statement}`, what.length + Math.max(0, text.indexOf(statement)));
  };
  return (
    <div class="beside">
      <div>
        <section aria-label="Statements">
          <textarea
            ref={area}
            class="statement"
            aria-label="Statements"
            spellcheck={false}
            rows={Math.min(24, Math.max(6, text.split("\n").length + 1))}
            placeholder="select * from …"
            value={text}
            onInput={(event) => setText(event.currentTarget.value)}
            onKeyDown={(event) => {
              if (event.key !== "Enter" || !(event.ctrlKey || event.metaKey)) return;
              event.preventDefault();
              start("");
            }}
          />
          <div class="buttons">
            <button type="button" disabled={run.isBusy} onClick={() => start("")} title="Ctrl+Enter">
              Run
            </button>
            <button type="button" disabled={run.isBusy} onClick={() => start("explain ")}>
              Explain
            </button>
            {run.isBusy && (
              <button type="button" onClick={run.cancel}>
                Cancel
              </button>
            )}
            <Earlier onSelect={propose} />
          </div>
        </section>
        <Outcome run={run} text={text} />
      </div>
      <aside class="panel" aria-label="Tables">
        <h2>Tables</h2>
        {(value?.databases.length ?? 0) > 1 && (
          <select aria-label="Database" value={database} onChange={(event) => setDatabase(event.currentTarget.value)}>
            {value?.databases.map((name) => (
              <option key={name}>{name}</option>
            ))}
          </select>
        )}
        {error !== undefined && <Alert>{error}</Alert>}
        <Relations value={value} onSelect={(name) => propose(`select * from ${name} limit 100`)} />
      </aside>
    </div>
  );
}

interface Run {
  readonly isBusy: boolean;
  readonly outcome: SqlOutcome | undefined;
  /** The request itself failed. */
  readonly error: string | undefined;
  /** Where the text that ran begins in the one that is written. */
  readonly offset: number;
  readonly start: (database: string, text: string, offset: number) => void;
  readonly cancel: () => void;
}

function useStatements(onDone: () => void): Run {
  const [state, setState] = useState<Pick<Run, "isBusy" | "outcome" | "error" | "offset">>({
    isBusy: false,
    outcome: undefined,
    error: undefined,
    offset: 0,
  });
  const running = useRef<AbortController | undefined>(undefined);
  useEffect(() => () => running.current?.abort(), []);
  const start = (database: string, text: string, offset: number): void => {
    const ending = new AbortController();
    running.current = ending;
    setState({ isBusy: true, outcome: undefined, error: undefined, offset });
    request<SqlOutcome>("console/sql", { body: { database, text }, signal: ending.signal, timeoutMs: TIMEOUT_MS }).then(
      (outcome) => {
        setState({ isBusy: false, outcome, error: undefined, offset });
        onDone();
      },
      (error: unknown) => {
        const why = ending.signal.aborted ? "Cancelled. What it had changed is rolled back." : errorMessage(error);
        setState({ isBusy: false, outcome: undefined, error: why, offset });
      },
    );
  };
  return { ...state, start, cancel: () => running.current?.abort() };
}

function selectionOf(area: HTMLTextAreaElement | null): string {
  return area === null ? "" : area.value.slice(area.selectionStart, area.selectionEnd);
}

function Earlier({ onSelect }: { readonly onSelect: (text: string) => void }): JSX.Element | null {
  const kept = sqlHistory();
  if (kept.length === 0) return null;
  return (
    <select
      aria-label="Earlier statements"
      value=""
      onChange={(event) => {
        onSelect(kept[Number(event.currentTarget.value)] ?? "");
        event.currentTarget.value = "";
      }}
    >
      <option value="">Earlier …</option>
      {kept.map((text, i) => (
        <option key={text} value={i}>
          {text.replace(/\s+/g, " ").slice(0, 80)}
        </option>
      ))}
    </select>
  );
}

function Outcome({ run, text }: { readonly run: Run; readonly text: string }): JSX.Element | null {
  const { outcome, error, isBusy, offset } = run;
  if (isBusy) return <p class="quiet">Running …</p>;
  if (error !== undefined) return <Alert>{error}</Alert>;
  if (outcome === undefined) return null;
  const { results, notices, failure, ms } = outcome;
  return (
    <>
      {notices.map((notice, i) => (
        <p class="notice" key={i}>
          {notice}
        </p>
      ))}
      {results.map((table, i) => (
        <Result key={i} table={table} />
      ))}
      {failure !== null && <Failure failure={failure} line={lineAt(text, offset, failure.position)} />}
      <p class="quiet">{formatMs(ms)}</p>
    </>
  );
}

/** The line of the written text that the position of an error is in. Undefined: it has none. */
function lineAt(text: string, offset: number, position: number | undefined): number | undefined {
  if (position === undefined) return undefined;
  return text.slice(0, Math.max(0, position - 1 + offset)).split("\n").length;
}

function Failure({ failure, line }: { readonly failure: SqlFailure; readonly line: number | undefined }): JSX.Element {
  const { sqlState, message, detail, hint } = failure;
  return (
    <Alert>
      {line === undefined ? "" : `Line ${line}: `}
      {message} ({sqlState}){detail === undefined ? "" : `. ${detail}`}
      {hint !== undefined && <span class="next">{hint}</span>}
    </Alert>
  );
}

function Result({ table: { columns, rows, tag, isTruncated } }: { readonly table: SqlTable }): JSX.Element {
  if (columns.length === 0) return <p class="quiet">{tag}</p>;
  return (
    <section aria-label="Result">
      <div class="scroll">
        <table class="result">
          <thead>
            <tr>
              {columns.map(({ name, type }, i) => (
                <th key={i} title={type} class={isNumber(type) ? "number" : ""}>
                  {name}
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {rows.map((row, i) => (
              <tr key={i}>
                {row.map((value, j) => (
                  <td key={j} class={isNumber(columns[j]?.type ?? "") ? "number" : ""}>
                    {value === null ? <i class="quiet">null</i> : value}
                  </td>
                ))}
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      <p class="quiet">
        {isTruncated
          ? `The first ${plural(rows.length, "row")}${tag === "" ? "" : ` of ${tag.replace(/\D+/g, "")}`}`
          : plural(rows.length, "row")}
      </p>
    </section>
  );
}

const isNumber = (type: string): boolean =>
  /^(smallint|integer|bigint|numeric|real|double precision|oid)/.test(type) && !type.endsWith("]");

interface RelationsProps {
  readonly value: SqlOutline | undefined;
  readonly onSelect: (name: string) => void;
}

function Relations({ value, onSelect }: RelationsProps): JSX.Element {
  if (value === undefined) return <p class="quiet">Asking …</p>;
  const { relations, total } = value;
  if (total === 0) return <p class="quiet">There are no tables yet.</p>;
  return (
    <>
      {relations.map((relation) => (
        <details key={`${relation.schema}.${relation.name}`}>
          <summary>
            {nameOf(relation)} {relation.kind === "view" && <span class="quiet">view</span>}
            {relation.rowCount !== undefined && <span class="quiet">about {formatCount(relation.rowCount)} rows</span>}
          </summary>
          <ul class="columns">
            {relation.columns.map((column) => (
              <li key={column.name}>
                {column.name} <span class="quiet">{factsOf(column)}</span>
              </li>
            ))}
          </ul>
          <button type="button" class="small" onClick={() => onSelect(nameOf(relation))}>
            Select
          </button>
        </details>
      ))}
      {total > relations.length && <p class="quiet">and {formatCount(total - relations.length)} more</p>}
    </>
  );
}

const factsOf = ({ type, isNotNull, isKey }: ColumnOutline): string =>
  `${type}${isKey ? ", key" : isNotNull ? ", not null" : ""}`;

/** As a statement needs it. */
const nameOf = ({ schema, name }: RelationOutline): string =>
  `${schema === "public" ? "" : `${quote(schema)}.`}${quote(name)}`;

const quote = (name: string): string => (/^[a-z_][a-z0-9_]*$/.test(name) ? name : `"${name.replaceAll('"', '""')}"`);
