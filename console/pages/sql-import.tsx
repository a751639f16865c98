/** Imports a CSV file into a new or an existing table. The node reads it, for the preview too. */
import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import type { CsvOptions } from "../../src/api/console.ts";
import type { ImportOutcome } from "../../src/api/console-pages.ts";
import { csvOptionLabels } from "../../src/api/csv-option-labels.ts";
import { encodings } from "../../src/formats/text/encoding.ts";
import type { RelationOutline } from "../../src/sql/contract/outline.ts";
import { quoteLiteral } from "../../src/sql/functions/quote.ts";
import { Alert } from "../components/basics.tsx";
import { Button } from "../components/buttons.tsx";
import { ResultGrid, SqlAlert, WriteAlerts } from "../components/result-grid.tsx";
import { dataUrlOf } from "../data/fetch-body.ts";
import { formatBytes } from "../data/format.ts";
import { useObservable } from "../data/observable.ts";
import { call, type InputAt } from "../data/request.ts";
import { hrefOf } from "../data/route.ts";
import { isInDoubt, usePrivileges, useSqlRun } from "../data/sql-api.ts";
import { lastingRun } from "../data/sql-history.ts";
import { qualifiedName } from "../data/sql-text.ts";
import { fullName } from "../data/table-sql.ts";

/** The file is sent in one request, which a node's default limits allow up to this size. */
const BYTES_MAX = 16_000_000;
/** The preview waits for a pause in the typing. */
const TYPING_MS = 300;

type OptionName = keyof typeof csvOptionLabels;
type Typed = Partial<Readonly<Record<OptionName, string>>>;
type Target = Readonly<Record<"database" | "schema" | "table", string>>;

const choices: Partial<Readonly<Record<OptionName, readonly string[]>>> = {
  ...{ header: ["yes", "no"], skipTotals: ["yes", "no"], decimalSeparator: [".", ","], encoding: encodings },
};
const placeholders: Typed = { nullTexts: "such as n/a, -", textColumns: "such as zip, phone" };

function optionsOf(typed: Typed): CsvOptions {
  const valueOf = (name: string, text: string): unknown => {
    if (name === "header" || name === "skipTotals") return text === "yes";
    if (name === "nullTexts" || name === "textColumns") return text.split(",").map((part) => part.trim());
    if (name === "skip") return /^\d+$/.test(text) ? Number(text) : text;
    return text === "\\t" ? "\t" : text;
  };
  // The node validates them.
  return Object.fromEntries(
    Object.entries(typed).flatMap(([name, text]) => (text === "" ? [] : [[name, valueOf(name, text)]])),
  );
}

/** `Sales 2026.csv` becomes `sales_2026`. */
const tableOfFile = ({ name }: File): string =>
  name
    .replace(/\.[a-z]+$/i, "")
    .normalize()
    .toLowerCase()
    .replace(/[^\p{L}\p{N}]+/gu, "_")
    .replace(/^_|_$/g, "");

function obstacleOf({ name, size }: File): string | undefined {
  if (/\.(?:parquet|xlsx?|ods|numbers|zip|gz|zst|bz2|jsonl?|ndjson)$/i.test(name))
    return `${name} is not a CSV file. Save it as CSV. The command althing sql import also reads JSON and compressed files.`;
  if (size <= BYTES_MAX) return undefined;
  return `${name} has ${formatBytes(size)}, and the console imports up to ${formatBytes(BYTES_MAX)}. Use althing sql import.`;
}

const rowsText = (count: number): string => `${count.toLocaleString("en")} ${count === 1 ? "row" : "rows"}`;

interface CsvImportProps {
  readonly database: string;
  readonly relations: readonly RelationOutline[];
  /** The table that is selected at first. Undefined: a new one. */
  readonly target: RelationOutline | undefined;
  readonly onImported: () => void;
}

export function CsvImport({ database, relations, target, onImported }: CsvImportProps): JSX.Element {
  const tables = relations.filter(({ kind }) => kind === "table");
  const [file, setFile] = useState<File>();
  const [chosen, setChosen] = useState(target === undefined ? "" : fullName(target));
  const [newName, setNewName] = useState<string>();
  const [typed, setTyped] = useState<Typed>({});
  const existing = tables.find((one) => fullName(one) === chosen);
  const table = existing?.name ?? newName ?? (file === undefined ? "" : tableOfFile(file));
  const into: Target = { database, schema: existing?.schema ?? "public", table };
  const obstacle = file && obstacleOf(file);
  const settings = JSON.stringify([into, typed]);
  const inputOf = async (from: File, id: string, isPreview: boolean): Promise<InputAt<"POST console/sql/import">> => {
    const base64 = (await dataUrlOf(from.slice(0, from.size, "text/csv"))).split(",")[1] ?? "";
    return { ...into, id, isPreview, base64, fileName: from.name, options: optionsOf(typed) };
  };

  const [preview, previewed] = useSqlRun<ImportOutcome & { readonly file: File; readonly settings: string }>();
  const isReady = file !== undefined && obstacle === undefined && table !== "";
  useEffect(() => {
    if (!isReady) return undefined;
    const load = (): void =>
      void preview.start(async (id, options) => {
        return { ...(await call("POST console/sql/import", await inputOf(file, id, true), options)), file, settings };
      });
    const timer = setTimeout(load, TYPING_MS);
    return () => clearTimeout(timer);
  }, [file, settings]);
  const { sample, failure = null } = (isReady && previewed.outcome) || {};
  const isCurrent = previewed.outcome?.file === file && previewed.outcome?.settings === settings;

  const run = lastingRun<ImportOutcome & Target>("import");
  const state = useObservable(run);
  const name = fullName({ schema: into.schema, name: table });
  const isNew = sample?.isNew ?? existing === undefined;
  const [isAllowed] = usePrivileges(database, [
    isNew ? "has_schema_privilege('public', 'CREATE')" : `has_any_column_privilege(${quoteLiteral(name)}, 'INSERT')`,
  ]);
  const denial = `You lack the privilege ${isNew ? "CREATE on public" : `INSERT on ${table}`}.`;
  const start = async (): Promise<void> => {
    if (file === undefined || run.value.isBusy) return;
    const outcome = await run.start(async (id, options) => {
      return { ...(await call("POST console/sql/import", await inputOf(file, id, false), options)), ...into };
    });
    if (outcome?.failure === null) setFile(undefined); // a second click must not append the rows again
    onImported();
  };
  const choose = (next: File | undefined): void => {
    setFile(next);
    if (!run.value.isBusy) run.set({ isBusy: false });
  };
  return (
    <section aria-label="Import" class="import">
      <header>
        <h2>Import a CSV file</h2>
      </header>
      <div class="options">
        <div>
          <span class="quiet">File</span>
          <label class="button">
            {file?.name ?? "Choose a file…"}
            <input
              type="file"
              aria-label="CSV file"
              onChange={({ currentTarget }) => {
                choose(currentTarget.files?.[0]);
                currentTarget.value = ""; // the same file may be chosen again
              }}
            />
          </label>
        </div>
        <label>
          <span class="quiet">Into</span>
          <select aria-label="Into" value={chosen} onChange={(event) => setChosen(event.currentTarget.value)}>
            <option value="">a new table</option>
            {tables.map((one) => (
              <option key={fullName(one)} value={fullName(one)}>
                {qualifiedName(one)}
              </option>
            ))}
          </select>
        </label>
        {existing === undefined && (
          <label>
            <span class="quiet">Name of the table</span>
            <input value={table} onInput={(event) => setNewName(event.currentTarget.value)} />
          </label>
        )}
      </div>
      <Options
        typed={typed}
        isNeeded={failure !== null || state.outcome?.failure?.hint !== undefined}
        onChange={setTyped}
      />
      <Alert>{obstacle ?? (isReady ? previewed.error : undefined)}</Alert>
      {failure !== null && <SqlAlert failure={failure} />}
      <WriteAlerts state={state} doubt="The file may have been imported" />
      {!state.isBusy && state.outcome !== undefined && <Imported outcome={state.outcome} />}
      {(sample !== undefined || state.isBusy) && (
        <div class="toolbar">
          <p role="status">
            {state.isBusy || sample === undefined
              ? "Importing…"
              : `${rowsText(sample.rowCount)} will be added to the ${isNew ? "new" : "existing"} table ${table}, all or none.`}
          </p>
          <div class="buttons">
            {state.isBusy && <Button onClick={() => run.cancel()}>Cancel</Button>}
            <Button
              class="main"
              isDisabled={isAllowed === false ? denial : state.isBusy || !isCurrent}
              onClick={() => void start()}
            >
              Import
            </Button>
          </div>
        </div>
      )}
      {sample !== undefined && (
        <section class="result" aria-label="Preview" aria-busy={!isCurrent}>
          <ResultGrid columns={sample.columns} rows={sample.rows} />
          {sample.rowCount > sample.rows.length && <p class="quiet">The first {rowsText(sample.rows.length)}</p>}
        </section>
      )}
      {isReady && previewed.isBusy && sample === undefined && <p class="empty">Reading the file…</p>}
      {file === undefined && !state.isBusy && (
        <p class="empty">Choose a file to see a preview. Its delimiter, header, numbers and dates are detected.</p>
      )}
    </section>
  );
}

function Imported({ outcome }: { readonly outcome: ImportOutcome & Target }): JSX.Element | null {
  const { database, schema, table, rowCount = 0, failure } = outcome;
  if (failure !== null) return isInDoubt(failure) ? null : <p class="notice">Nothing was imported.</p>;
  return (
    <p class="notice" role="status">
      Imported {rowsText(rowCount)} into <a href={hrefOf("sql", "rows", { database, schema, table })}>{table}</a>.
    </p>
  );
}

interface OptionsProps {
  readonly typed: Typed;
  /** An error may name an option, so they are opened. */
  readonly isNeeded: boolean;
  readonly onChange: (typed: Typed) => void;
}

function Options({ typed, isNeeded, onChange }: OptionsProps): JSX.Element {
  const [isOpen, setOpen] = useState(false);
  useEffect(() => setOpen(isOpen || isNeeded), [isNeeded]);
  const control = (name: OptionName): JSX.Element => {
    const common = {
      "aria-label": csvOptionLabels[name],
      value: typed[name] ?? "",
      onInput: ({ currentTarget }: { readonly currentTarget: { readonly value: string } }) =>
        onChange({ ...typed, [name]: currentTarget.value }),
    };
    if (choices[name] === undefined) return <input {...common} placeholder={placeholders[name] ?? "detect"} />;
    return (
      <select {...common}>
        <option value="">{name === "encoding" ? "as marked, or utf-8" : "detect"}</option>
        {choices[name].map((choice) => (
          <option key={choice}>{choice}</option>
        ))}
      </select>
    );
  };
  return (
    <details open={isOpen} onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>Options</summary>
      <div class="options">
        {(Object.keys(csvOptionLabels) as OptionName[]).map((name) => (
          <div key={name}>
            <span class="quiet">{csvOptionLabels[name]}</span>
            {control(name)}
          </div>
        ))}
      </div>
    </details>
  );
}
