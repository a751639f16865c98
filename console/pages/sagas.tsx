/** The Sagas page: the list of runs, and each run's timeline with operator actions. */

import type { JSX } from "preact";
import { shellWord } from "../../src/base/shell-word.ts";
import { type RunJson, runJson } from "../../src/saga/run-json.ts";
import type { RunStatus } from "../../src/saga/run/run-events.ts";
import type { TimelineRow } from "../../src/saga/timeline.ts";
import { Alert, Filter, State, type Tone, usePages } from "../components/basics.tsx";
import { Button, ConfirmButton } from "../components/buttons.tsx";
import { Subscriptions } from "../components/subscriptions.tsx";
import { Table } from "../components/table.tsx";
import { formatMs, formatTime } from "../data/format.ts";
import { useAction, usePolling } from "../data/hooks.ts";
import { useObservable } from "../data/observable.ts";
import type { Need } from "../data/permissions.ts";
import { call } from "../data/request.ts";
import { hrefOf, navigate, route, useQuery } from "../data/route.ts";
import { ScheduleList } from "./schedules.tsx";

const tones: Readonly<Record<RunStatus, Tone>> = {
  queued: "quiet",
  running: "quiet",
  compensating: "warn",
  stuck: "bad",
  paused: "warn",
  parked: "bad",
  completed: "good",
  aborted: "warn",
};
const statuses = Object.keys(tones);

/** Longer than the default interval, because each poll wakes the journal's tablet for a second. */
const LIST_POLL_MS = 4_000;

const hasEnded = (status: RunStatus): boolean => status === "completed" || status === "aborted";

export function Sagas(): JSX.Element {
  const { rest, query } = useObservable(route);
  const namespace = query.get("namespace") ?? "";
  const scope: Scope = namespace === "" ? {} : { namespace };
  if (query.get("view") === "schedules") return <ScheduleList key={namespace} scope={scope} />;
  if (rest !== "") return <RunPage key={rest} id={rest} scope={scope} />;
  return (
    <>
      <RunList key={namespace} scope={scope} />
      <Subscriptions />
    </>
  );
}

/** The query of links and requests. Empty for the default namespace. */
type Scope = Readonly<Record<string, string>>;

/** A link to a run or to the list. It keeps the namespace and the filters, for the way back. */
const withFilters = (run: string): string => hrefOf("sagas", run, Object.fromEntries(route.value.query));

function RunList({ scope }: { readonly scope: Scope }): JSX.Element {
  const [status, setStatus] = useQuery("status");
  const [saga, setSaga] = useQuery("saga");
  const [attribute, setAttribute] = useQuery("attribute");
  const pages = usePages();
  const given = Object.entries({ from: pages.from ?? "", status, saga }).filter(([, text]) => text !== "");
  const [, name, wanted = ""] = /^([^=]+)=?(.*)$/.exec(attribute) ?? [];
  if (name !== undefined) given.push([`attributes.${name}`, wanted]);
  const query = { ...scope, ...Object.fromEntries(given) };
  const filterBy =
    (set: (text: string) => void) =>
    (text: string): void => {
      set(text);
      pages.restart();
    };
  const textFilter = (label: string, text: string, set: (text: string) => void, placeholder: string): JSX.Element => (
    <label>
      {label}{" "}
      <input defaultValue={text} placeholder={placeholder} onChange={({ currentTarget }) => set(currentTarget.value)} />
    </label>
  );
  const { value, error } = usePolling("GET saga-runs", query, { intervalMs: LIST_POLL_MS });
  const { next = null } = value ?? {};
  return (
    <section aria-label="Runs">
      <header>
        <h1>Saga runs</h1>
        <a href={hrefOf("sagas", "", { ...scope, view: "schedules" })}>Schedules</a>
        {textFilter(
          "Namespace",
          scope["namespace"] ?? "",
          (namespace) => navigate("sagas", "", { namespace }),
          "default",
        )}
        {textFilter("Saga", saga, filterBy(setSaga), "all")}
        {textFilter("Attribute", attribute, filterBy(setAttribute), "name=value")}
        <Filter label="Status" choices={statuses} value={status} onChange={filterBy(setStatus)} />
      </header>
      <Alert>{error}</Alert>
      <Table
        rows={value?.runs}
        keyOf={({ id }) => id}
        empty={emptyText(status, saga !== "" || name !== undefined, next !== null)}
        columns={[
          ["Run", ({ id }) => <a href={withFilters(id)}>{id}</a>, "header"],
          ["Saga", (run) => run.saga],
          ["Status", (run) => <State tone={tones[run.status]}>{run.status}</State>],
          ["Started", ({ createdMs }) => formatTime(createdMs)],
          ["Attributes", attributesOf, "key"],
          ["Note", ({ note }) => note, "key"],
        ]}
      />
      {pages.pager(next)}
    </section>
  );
}

function emptyText(status: string, isFiltered: boolean, hasMore: boolean): string {
  if (hasMore) return "No matching runs on this page. The next page continues the search.";
  if (isFiltered) return "No matching runs.";
  return status === "" ? "No saga runs yet." : `No ${status} runs.`;
}

const attributesOf = ({ attributes = {} }: Partial<Pick<RunJson, "attributes">>): string =>
  Object.entries(attributes)
    .map(([name, value]) => `${name}=${value}`)
    .join(", ");

function RunPage({ id, scope }: { readonly id: string; readonly scope: Scope }): JSX.Element {
  // A browser would resolve `.` and `..`, even if they are escaped. The node removes the slash.
  const named = { ...scope, run: id === "." || id === ".." ? `/${id}` : id };
  const { value, error, refresh } = usePolling("GET console/sagas/{run}", named, { intervalMs: 1_000 });
  const { isBusy, error: failure, run: runAction } = useAction(refresh);
  if (value === undefined) return error === undefined ? <p class="quiet">Loading…</p> : <Alert>{error}</Alert>;
  const { run, state, timeline, isTruncated, waiting, stack } = value;
  const act = (verb: "retry" | "resume" | "pause"): void =>
    runAction(() => call(`POST console/sagas/{run}/${verb}`, named));
  const compensate = (): void =>
    runAction(() => call("POST saga-runs/{run}/cancel", { ...named, reason: "cancelled from the console" }));
  const needs: Need = ["signal", "saga", `${scope["namespace"] ?? "default"}/${run.saga}`];
  const { input, result, error: cause } = runJson(run);
  const isSuspended = run.status === "paused" || run.status === "parked";
  return (
    <>
      <section aria-label="Run">
        <header>
          <h1 class="path">
            <a href={withFilters("")}>Sagas</a> / {run.id}
          </h1>
          {!hasEnded(run.status) && (
            <div class="buttons">
              <Button needs={needs} isDisabled={isBusy} onClick={() => act("retry")}>
                Retry now
              </Button>
              <Button needs={needs} isDisabled={isBusy} onClick={() => act(isSuspended ? "resume" : "pause")}>
                {isSuspended ? "Resume" : "Pause"}
              </Button>
              <ConfirmButton
                label="Compensate"
                of={run.id}
                consequence="The run is canceled, and its finished steps are undone."
                needs={needs}
                isDisabled={isBusy}
                onConfirm={compensate}
              />
            </div>
          )}
        </header>
        <Alert>{failure ?? error}</Alert>
        <p>
          <State tone={tones[run.status]}>{run.status}</State>
          {run.note !== undefined && `: ${run.note}`} · {run.saga}
          {run.version > 0 && `, version ${run.version}`} · started {formatTime(run.createdMs)}
          {run.startedBy !== undefined && ` by ${run.startedBy}`}
          {run.key !== undefined && ` · key ${run.key}`}
          {run.priority !== undefined && ` · priority ${run.priority}`}
          {run.startMs !== undefined && ` · delayed until ${formatTime(run.startMs)}`}
          {waiting !== "" && ` · ${waiting}`}
          {run.wakeMs !== undefined && " · evicted from memory while it waits"}
        </p>
        {stack !== undefined && <pre tabIndex={0}>{stack}</pre>}
        {run.attributes !== undefined && <p>Attributes: {attributesOf(run)}</p>}
      </section>
      <Payload title="Published state" value={state === undefined ? undefined : (JSON.parse(state) as unknown)} />
      <section aria-label="Steps">
        <h2>Steps</h2>
        {isTruncated && (
          <p class="quiet">
            Only the newest steps are shown. <code>npx althing saga show {shellWord(run.id)}</code> prints the full
            history.
          </p>
        )}
        {timeline.length === 0 ? (
          !isTruncated && <p class="empty">No steps have started yet.</p>
        ) : (
          <Timeline
            rows={timeline}
            isOver={hasEnded(run.status)}
            isBusy={isBusy}
            needs={needs}
            onSkip={(step) => runAction(() => call("POST console/sagas/{run}/skip", { ...named, path: step }))}
            onDecide={(step, ok) =>
              runAction(() => call("POST console/sagas/{run}/decide", { ...named, path: step, ok }))
            }
          />
        )}
      </section>
      <Payload title="Input" value={input} />
      <Payload title="Result" value={result} />
      <Payload title="Error" value={cause} />
    </>
  );
}

function Payload({ title, value }: { readonly title: string; readonly value: unknown }): JSX.Element | null {
  if (value === undefined) return null;
  return (
    <section aria-label={title}>
      <h2>{title}</h2>
      <pre tabIndex={0}>{JSON.stringify(value, undefined, 2)}</pre>
    </section>
  );
}

interface TimelineProps {
  readonly rows: readonly TimelineRow[];
  readonly isOver: boolean;
  readonly isBusy: boolean;
  readonly needs: Need;
  readonly onSkip: (path: string) => void;
  readonly onDecide: (path: string, ok: boolean) => void;
}

/** A Gantt chart with one bar per operation. */
function Timeline({ rows, isOver, isBusy, needs, onSkip, onDecide }: TimelineProps): JSX.Element {
  const first = Math.min(...rows.map(({ startedMs }) => startedMs));
  const ends = rows.map(({ startedMs, endedMs }) => endedMs ?? (isOver ? startedMs : Date.now()));
  const span = Math.max(1, Math.max(...ends) - first);
  const bar = (row: TimelineRow, i: number): JSX.Element => {
    const ms = (ends[i] ?? first) - row.startedMs;
    const style = { left: `${(100 * (row.startedMs - first)) / span}%`, width: `${(100 * Math.max(0, ms)) / span}%` };
    return <i class={toneOf(row)} style={style} title={`${formatTime(row.startedMs)}, ${formatMs(ms)}`} />;
  };
  const actions = ({ path, type, state, reason, undo }: TimelineRow): JSX.Element => {
    const decide = (label: string, ok: boolean): JSX.Element | false =>
      type === "signal" &&
      state === "open" &&
      reason !== undefined && (
        <Button class="small" needs={needs} isDisabled={isBusy} onClick={() => onDecide(path, ok)}>
          {label}
        </Button>
      );
    return (
      <>
        {decide("Approve", true)}
        {decide("Reject", false)}
        {undo === "failing" && (
          <ConfirmButton
            label="Skip"
            of={`the compensation of ${path}`}
            consequence="The effect of the step stays, and the run continues with the other compensations."
            needs={needs}
            isDisabled={isBusy}
            onConfirm={() => onSkip(path)}
          />
        )}
      </>
    );
  };
  return (
    <Table
      rows={rows}
      keyOf={({ path }) => path}
      columns={[
        ["Step", ({ path }) => path, "header"],
        ["Status", (row) => <State tone={toneOf(row)}>{statusText(row)}</State>],
        ["Timeline", bar, "axis"],
        ["Duration", ({ startedMs, endedMs }) => endedMs !== undefined && formatMs(endedMs - startedMs), "number"],
        ["Details", detailsOf, "wrap"],
        ["", actions, "actions"],
      ]}
    />
  );
}

const detailsOf = ({ user, reason, stack }: TimelineRow): JSX.Element => (
  <>
    {user === undefined ? reason : `sent by ${user}`}
    {stack !== undefined && (
      <details>
        <summary>Stack</summary>
        <pre tabIndex={0}>{stack}</pre>
      </details>
    )}
  </>
);

const undone: Readonly<Record<TimelineRow["undo"], string>> = {
  none: "",
  owed: "",
  failing: ", compensation failing",
  done: ", compensated",
  skipped: ", compensation skipped",
};

function statusText({ type, state, failures, undo }: TimelineRow): string {
  const word = state === "open" ? (type === "step" ? "running" : "waiting") : state;
  const tries = failures === 0 ? "" : `, failed ${failures === 1 ? "once" : `${failures} times`}`;
  return `${word}${tries}${undone[undo]}`;
}

function toneOf({ state, undo, failures }: TimelineRow): Tone {
  if (undo === "failing" || state === "failed") return "bad";
  if (undo === "done" || undo === "skipped" || state === "cancelled") return "warn";
  if (state === "open") return failures > 0 ? "warn" : "quiet";
  return "good";
}
