/** The Sessions page: the SQL sessions and top statements of all nodes, as in `althing session`. */

import type { JSX } from "preact";
import type { SessionJson } from "../../src/api/sessions.ts";
import { Alert, State, type Tone } from "../components/basics.tsx";
import { ConfirmButton } from "../components/buttons.tsx";
import { Table } from "../components/table.tsx";
import { formatCount, formatDuration, plural } from "../data/format.ts";
import { useAction, usePolling } from "../data/hooks.ts";
import { formatKeyName } from "../data/names.ts";
import { call } from "../data/request.ts";
import { TopStatements } from "./sql-statements.tsx";

/** Each poll calls every node. */
const POLL_MS = 3_000;
const SESSIONS_MAX = 100;

export function Sessions(): JSX.Element {
  const { value, error, refresh } = usePolling("GET sessions", { limit: SESSIONS_MAX }, { intervalMs: POLL_MS });
  const { isBusy, error: failure, run } = useAction(refresh);
  const actions = ({ pid, state }: SessionJson): JSX.Element => {
    const button = (label: string, action: "cancel" | "terminate"): JSX.Element => {
      const signal = (): void => run(() => call(`POST sessions/{pid}/${action}`, { pid }));
      return (
        <ConfirmButton
          label={label}
          of={`session ${pid}`}
          needs={["operate", "cluster"]}
          isDisabled={isBusy}
          onConfirm={signal}
        />
      );
    };
    return (
      <>
        {state === "active" && button("Cancel", "cancel")} {button("Terminate", "terminate")}
      </>
    );
  };
  const { sessions = [], total = 0, silentNodes = [] } = value ?? {};
  return (
    <>
      <section aria-label="Sessions">
        <header>
          <h1>SQL sessions</h1>
        </header>
        <Alert>{failure ?? error}</Alert>
        {silentNodes.map((node) => (
          <Alert key={node}>Node {node} did not respond, so its sessions and statements are missing.</Alert>
        ))}
        <Table
          rows={value?.sessions}
          keyOf={({ pid }) => pid}
          empty="No client is connected."
          columns={[
            ["Session", ({ pid, node }) => withNote(pid, `node ${node}`), "header"],
            [
              "Client",
              (one) => withNote(`${one.user} on ${one.database}`, `${one.client ?? "embedded"} ${one.application}`),
            ],
            ["State", stateOf, "wrap"],
            ["Current or last statement", ({ statement }) => <code>{statement}</code>, "wrap"],
            ["", actions, "number"],
          ]}
        />
        {total > sessions.length && (
          <p class="quiet">
            {sessions.length} of {formatCount(total)} sessions. Those that block others or are not idle come first.
          </p>
        )}
      </section>
      <TopStatements />
    </>
  );
}

function toneOf({ blocks, waitsFor, state }: SessionJson): Tone {
  if (waitsFor !== null) return "warn";
  if (blocks > 0) return "bad";
  return state === "active" ? "good" : "quiet";
}

const withNote = (text: string | number, note: string): JSX.Element => (
  <>
    {text}
    <div class="quiet">{note}</div>
  </>
);

function stateOf(session: SessionJson): JSX.Element {
  const { state, stateMs, waitsFor, blockedBy, blocks } = session;
  const holders = blockedBy.length === 0 ? "" : `, held by ${blockedBy.join(", ")}`;
  return (
    <>
      <State tone={toneOf(session)}>
        {waitsFor === null ? state : "waiting"}, {formatDuration(stateMs)}
      </State>
      {waitsFor !== null && <div class="quiet">for {formatKeyName(waitsFor) + holders}</div>}
      {blocks > 0 && <div class="quiet">blocks {plural(blocks, "session")}</div>}
    </>
  );
}
