/** The schedules of sagas: their next times and missed starts, and a form that creates or changes one. */

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { parseJsonWith } from "../../src/formats/text/json-lines.ts";
import { containsTagged } from "../../src/saga/payload.ts";
import type { OverlapPolicy, ScheduleView } from "../../src/saga/schedules/schedule-rows.ts";
import { Alert, ConfirmButton, Pager, State } from "../components/basics.tsx";
import { formatTime } from "../data/format.ts";
import { useAction, usePolling } from "../data/hooks.ts";
import { call } from "../data/request.ts";
import { hrefOf } from "../data/route.ts";

const POLL_MS = 4_000;
const policies: readonly OverlapPolicy[] = ["allow", "skip", "buffer", "cancel"];

type Draft = Readonly<Record<"id" | "cron" | "timeZone" | "saga" | "input" | "overlap", string>>;
const blank: Draft = { id: "", cron: "", timeZone: "UTC", saga: "", input: "", overlap: "allow" };

export function ScheduleList({ scope }: { readonly scope: Readonly<Record<string, string>> }): JSX.Element {
  const [starts, setStarts] = useState<readonly string[]>([]);
  const [edited, setEdited] = useState<ScheduleView | undefined>(undefined);
  const [draft, setDraft] = useState(blank);

  const { value, error, refresh } = usePolling(
    "GET console/schedules",
    { ...scope, from: starts.at(-1) },
    { intervalMs: POLL_MS },
  );
  const { isBusy, error: failure, run } = useAction();
  const { schedules = [], next = null } = value ?? {};

  const edit = (schedule: ScheduleView | undefined): void => {
    const { id, cron, timeZone, saga, input = "", overlap } = schedule ?? blank;
    setEdited(schedule);
    setDraft({ id, cron, timeZone, saga, input, overlap });
  };
  const submit = (event: Event): void => {
    event.preventDefault();
    run(async () => {
      // Unchanged fields are omitted: another client may have changed them, a saga is looked up among the workers, and
      // an input may hold more than JSON.
      const names = (["cron", "timeZone", "saga", "overlap"] as const).filter((name) => draft[name] !== edited?.[name]);
      const changes = Object.fromEntries(names.map((name) => [name, draft[name]]));
      const input = draft.input === (edited?.input ?? "") ? undefined : jsonOrText(draft.input);
      if (containsTagged(input)) {
        const reason = "an object with $type and value is the stored form of a type that JSON lacks, such as bigint";
        throw new Error(`Cannot use the input: ${reason}; nothing was changed. Write plain JSON, or use a program`);
      }
      const given = { ...scope, id: draft.id, ...changes, input };
      if (edited === undefined) await call("POST console/schedules/create", { ...given, cron: draft.cron });
      else await call("POST console/schedules/update", given);
      refresh();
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
        <button type="submit" disabled={isBusy || [draft.id, draft.saga, draft.cron].includes("")}>
          {edited === undefined ? "Create schedule" : "Save"}
        </button>
        {edited !== undefined && (
          <button type="button" onClick={() => edit(undefined)}>
            Cancel
          </button>
        )}
      </form>
      {(failure ?? error) !== undefined && <Alert>{failure ?? error}</Alert>}
      {value !== undefined && schedules.length === 0 && <p class="empty">No schedules yet.</p>}
      {schedules.length > 0 && (
        <div class="scroll">
          <table>
            <thead>
              <tr>
                {["Schedule", "Saga", "Times", "Overlap", "Next run", "Last run", "Missed", "Actions"].map((title) => (
                  <th key={title}>{title}</th>
                ))}
              </tr>
            </thead>
            <tbody>
              {schedules.map((schedule) => {
                const { id, paused, declared, nextMs, lastRun, missed, lastMissedMs } = schedule;
                const act = (verb: "pause" | "resume" | "delete") => (): void =>
                  run(() => call(`POST console/schedules/${verb}`, { ...scope, id }).then(refresh));
                return (
                  <tr key={id}>
                    <th scope="row">
                      {id} {declared && <span class="quiet">(declared)</span>}
                    </th>
                    <td>{schedule.saga}</td>
                    <td>
                      <code>{schedule.cron}</code> {schedule.timeZone}
                    </td>
                    <td>{schedule.overlap}</td>
                    <td>{paused ? <State tone="warn">paused</State> : nextMs !== undefined && formatTime(nextMs)}</td>
                    <td>{lastRun !== undefined && <a href={hrefOf("sagas", lastRun, scope)}>{lastRun}</a>}</td>
                    <td>{lastMissedMs === undefined ? missed : `${missed}, last at ${formatTime(lastMissedMs)}`}</td>
                    <td>
                      <div class="buttons">
                        <button
                          type="button"
                          class="small"
                          disabled={isBusy}
                          onClick={act(paused ? "resume" : "pause")}
                        >
                          {paused ? "Resume" : "Pause"}
                        </button>
                        <button type="button" class="small" disabled={declared} onClick={() => edit(schedule)}>
                          Edit
                        </button>
                        <ConfirmButton label="Delete" of={id} isDisabled={isBusy} onConfirm={act("delete")} />
                      </div>
                    </td>
                  </tr>
                );
              })}
            </tbody>
          </table>
        </div>
      )}
      <Pager
        text={`Page ${starts.length + 1}`}
        onBack={starts.length === 0 ? undefined : () => setStarts(starts.slice(0, -1))}
        onNext={next === null ? undefined : () => setStarts([...starts, next])}
      />
    </section>
  );
}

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
