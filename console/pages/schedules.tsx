/** The schedules of sagas: their next times and missed starts, and a form that creates or changes one. */

import type { ComponentChildren, JSX } from "preact";
import { parseJsonWith } from "../../src/formats/text/json-lines.ts";
import { containsTagged } from "../../src/saga/payload.ts";
import type { OverlapPolicy, ScheduleView } from "../../src/saga/schedules/schedule-rows.ts";
import { Alert, State, usePages } from "../components/basics.tsx";
import { Button, ConfirmButton } from "../components/buttons.tsx";
import { Table } from "../components/table.tsx";
import { useDraft } from "../data/drafts.ts";
import { formatTime } from "../data/format.ts";
import { useAction, usePolling } from "../data/hooks.ts";
import type { Need } from "../data/permissions.ts";
import { call } from "../data/request.ts";
import { hrefOf, route } from "../data/route.ts";

const POLL_MS = 4_000;
const policies: readonly OverlapPolicy[] = ["allow", "skip", "buffer", "cancel"];

type Draft = Readonly<Record<"id" | "cron" | "timeZone" | "saga" | "input" | "overlap", string>>;
const blank: Draft = { id: "", cron: "", timeZone: "UTC", saga: "", input: "", overlap: "allow" };

export function ScheduleList({ scope }: { readonly scope: Readonly<Record<string, string>> }): JSX.Element {
  const pages = usePages();
  const form = `${route.value.branch} ${scope["namespace"] ?? ""}`;
  const [edited, setEdited] = useDraft(`schedule as it was ${form}`);
  const [typed, setDraft] = useDraft(`schedule ${form}`);
  const draft: Draft = { ...blank, ...typed };

  const query = { ...scope, from: pages.from };
  const { value, error, refresh } = usePolling("GET console/schedules", query, { intervalMs: POLL_MS });
  const { isBusy, error: failure, run } = useAction(refresh);
  const needs: Need = ["work", "saga", `${scope["namespace"] ?? "default"}/*`];

  const edit = (schedule: ScheduleView | undefined): void => {
    const { id, cron, timeZone, saga, input = "", overlap } = schedule ?? blank;
    const fields = schedule && { id, cron, timeZone, saga, input, overlap };
    setEdited(fields);
    setDraft(fields);
  };
  const submit = (event: Event): void => {
    event.preventDefault();
    run(async () => {
      // Unchanged fields are omitted: another client may have changed them, a saga is looked up among the workers, and
      // an input may hold more than JSON.
      const names = (["cron", "timeZone", "saga", "overlap"] as const).filter((name) => draft[name] !== edited?.[name]);
      const changes = Object.fromEntries(names.map((name) => [name, draft[name]]));
      const input = draft.input === (edited?.["input"] ?? "") ? undefined : jsonOrText(draft.input);
      if (containsTagged(input)) {
        const reason = "an object with $type and value is the stored form of a type that JSON lacks, such as bigint";
        throw new Error(`Cannot use the input: ${reason}; nothing was changed. Write plain JSON, or use a program`);
      }
      const given = { ...scope, id: draft.id, ...changes, input };
      if (edited === undefined) await call("POST console/schedules/create", { ...given, cron: draft.cron });
      else await call("POST console/schedules/update", given);
      edit(undefined);
    });
  };
  const field = (name: keyof Draft, label: string): JSX.Element => (
    <input
      aria-label={label}
      placeholder={label}
      value={draft[name]}
      disabled={name === "id" && edited !== undefined}
      onInput={({ currentTarget }) => setDraft({ ...draft, [name]: currentTarget.value })}
    />
  );
  const actions = (schedule: ScheduleView): JSX.Element => {
    const { id, paused, declared } = schedule;
    const act = (verb: "pause" | "resume" | "delete") => (): void =>
      run(() => call(`POST console/schedules/${verb}`, { ...scope, id }));
    return (
      <div class="buttons">
        <Button class="small" needs={needs} isDisabled={isBusy} onClick={act(paused ? "resume" : "pause")}>
          {paused ? "Resume" : "Pause"}
        </Button>
        <Button
          class="small"
          needs={needs}
          isDisabled={declared && "A program declares this schedule. Change it there."}
          onClick={() => edit(schedule)}
        >
          Edit
        </Button>
        <ConfirmButton label="Delete" of={id} needs={needs} isDisabled={isBusy} onConfirm={act("delete")} />
      </div>
    );
  };
  return (
    <section aria-label="Schedules">
      <header>
        <h1 class="path">
          <a href={hrefOf("sagas", "", scope)}>Sagas</a> / Schedules
        </h1>
      </header>
      <form onSubmit={submit}>
        {field("id", "Schedule id")}
        {field("saga", "Saga")}
        {field("cron", "Cron expression")}
        {field("timeZone", "Time zone")}
        {field("input", "Input (JSON)")}
        <select
          aria-label="Overlap policy"
          value={draft.overlap}
          onChange={({ currentTarget }) => setDraft({ ...draft, overlap: currentTarget.value })}
        >
          {policies.map((policy) => (
            <option key={policy}>{policy}</option>
          ))}
        </select>
        <Button
          type="submit"
          needs={needs}
          isDisabled={
            isBusy || ([draft.id, draft.saga, draft.cron].includes("") && "Enter an id, a saga and a cron expression.")
          }
        >
          {edited === undefined ? "Create schedule" : "Save"}
        </Button>
        {edited !== undefined && (
          <button type="button" onClick={() => edit(undefined)}>
            Cancel
          </button>
        )}
      </form>
      <Alert>{failure ?? error}</Alert>
      <Table
        rows={value?.schedules}
        keyOf={({ id }) => id}
        empty="No schedules yet."
        columns={[
          ["Schedule", nameOf, "header"],
          ["Saga", ({ saga }) => saga],
          ["Times", timesOf],
          ["Overlap", ({ overlap }) => overlap],
          ["Next run", nextRunOf],
          [
            "Last run",
            ({ lastRun }) => lastRun !== undefined && <a href={hrefOf("sagas", lastRun, scope)}>{lastRun}</a>,
          ],
          [
            "Missed",
            ({ missed, lastMissedMs: ms }) => (ms === undefined ? missed : `${missed}, last at ${formatTime(ms)}`),
          ],
          ["Actions", actions],
        ]}
      />
      {pages.pager(value?.next)}
    </section>
  );
}

const nameOf = ({ id, declared }: ScheduleView): JSX.Element => (
  <>
    {id} {declared && <span class="quiet">(declared)</span>}
  </>
);

const timesOf = ({ cron, timeZone }: ScheduleView): JSX.Element => (
  <>
    <code>{cron}</code> {timeZone}
  </>
);

const nextRunOf = ({ paused, nextMs }: ScheduleView): ComponentChildren =>
  paused ? <State tone="warn">paused</State> : nextMs !== undefined && formatTime(nextMs);

/** As on the command line: JSON, or else a plain string. */
function jsonOrText(text: string): unknown {
  try {
    return parseJsonWith(text, (source) => {
      const reason = "it is too large for JavaScript to keep its digits; nothing was changed";
      throw new Error(`Cannot use the number ${source}: ${reason}. Write it as a JSON string, in double quotes`);
    });
  } catch (error) {
    if (error instanceof SyntaxError) return text;
    throw error;
  }
}
