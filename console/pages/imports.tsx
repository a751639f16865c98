/** Imports from PostgreSQL and subscriptions of SQL, with their progress and lag, as in `althing import status`. */

import type { JSX } from "preact";
import type { ImportView, Problem } from "../../src/api/imports.ts";
import type { Advice } from "../../src/client/health/diagnose-cluster.ts";
import { Alert, Problems, ProgressBar, State, type Tone } from "../components/basics.tsx";
import { Table } from "../components/table.tsx";
import { commandOf } from "../data/cluster.ts";
import { formatBytes, formatCount, formatDuration, formatMs, formatTime, plural } from "../data/format.ts";
import { usePolling } from "../data/hooks.ts";

/** An older measurement does not say how far behind the database is now. */
const STALE_LAG_MS = 15_000;

const tones: Readonly<Record<ImportView["state"], Tone>> = {
  ...{ schema: "quiet", copying: "quiet", indexing: "quiet", following: "good", cutover: "warn" },
  ...{ disabled: "warn", stopping: "warn", succeeded: "good", failed: "bad", canceled: "quiet" },
};

export function Imports(): JSX.Element {
  const { value, error } = usePolling("GET imports", {});
  return (
    <section aria-label="Imports">
      <header>
        <h2>Imports from PostgreSQL</h2>
      </header>
      <Alert>{error}</Alert>
      <Problems advice={value?.imports.flatMap(problemsOf) ?? []} />
      <Table
        rows={value?.imports}
        keyOf={({ id }) => id}
        empty={
          <>
            There are no imports. <code>{commandOf("import URL --follow")}</code> or <code>CREATE SUBSCRIPTION</code>{" "}
            starts one.
          </>
        }
        columns={[
          ["Database", nameOf, "header"],
          ["State", stateOf],
          ["Progress", progressOf],
          ["Lag", lagOf, "number"],
          ["Source", ({ source }) => source, "wrap"],
          ["Started", ({ createdAtMs }) => formatTime(createdAtMs)],
        ]}
      />
    </section>
  );
}

const nameOf = ({ kind, database, name }: ImportView): string =>
  kind === "import" ? database : `${database}, subscription ${name}`;

const isActive = ({ state, finishedAtMs }: ImportView): boolean => finishedAtMs === null && state !== "disabled";

function problemsOf(view: ImportView): readonly Advice[] {
  const advice = (found: Problem | null, next: string): readonly Advice[] =>
    found === null ? [] : [{ problem: `${nameOf(view)}: ${found.message}`, next: found.next ?? next }];
  return [
    ...advice(view.error, `remove the cause${isActive(view) ? "; until then it is retried" : ", and start it again"}`),
    ...advice(view.cutoverError, "remove the cause, and repeat the cutover"),
  ];
}

function stateOf(view: ImportView): JSX.Element {
  const { state } = view;
  const isRetrying = view.error !== null && isActive(view);
  return <State tone={isRetrying ? "warn" : tones[state]}>{isRetrying ? `${state}, retrying` : state}</State>;
}

function progressOf(view: ImportView): JSX.Element | string {
  const { tables, totalTables, rows, totalRows, statements, totalStatements } = view.progress;
  const bar = (done: number, total: number, text: string): JSX.Element => (
    <>
      <ProgressBar value={done / Math.max(1, total)} label={`Progress of ${nameOf(view)}`} /> {text}
    </>
  );
  if (view.state === "schema" || view.state === "indexing")
    return bar(statements, totalStatements, `${statements} of ${plural(totalStatements, "statement")}`);
  if (view.state !== "copying") return `${plural(rows, "row")} in ${plural(tables, "table")} copied`;
  const ofRows = `${formatCount(rows)} of about ${plural(totalRows, "row")}`;
  return bar(rows, totalRows, `${ofRows}, ${tables} of ${plural(totalTables, "table")}`);
}

function lagOf({ lag }: ImportView): string {
  if (lag === null) return "–";
  const ageMs = Date.now() - lag.measuredAtMs;
  const text = `${lag.ms === 0 ? "0 s" : formatMs(lag.ms)}, ${formatBytes(lag.bytes)}`;
  return ageMs > STALE_LAG_MS ? `${text} (${formatDuration(ageMs)} ago)` : text;
}
