/** The Sessions page: the SQL sessions and top statements of all nodes, as in `althing session`. */

import type { JSX } from "preact";
import type { SessionJson } from "../../src/api/sessions.ts";
import { Alert, ConfirmButton, State, type Tone } from "../components/basics.tsx";
import { formatCount, formatDuration, formatMs, plural } from "../data/format.ts";
import { useAction, usePolling } from "../data/hooks.ts";
import { formatKeyName } from "../data/names.ts";
import { call } from "../data/request.ts";
import { mayAdminister } from "../data/session.ts";

/** Each poll calls every node. */
const POLL_MS = 3_000;
const SESSIONS_MAX = 100;
const STATEMENTS_MAX = 20;

export function Sessions(): JSX.Element {
  const { value, error, refresh } = usePolling("GET sessions", { limit: SESSIONS_MAX }, { intervalMs: POLL_MS });
  const { isBusy, error: failure, run } = useAction();
  const signal = (pid: number, action: "cancel" | "terminate"): void =>
    run(async () => {
      await call(`POST sessions/{pid}/${action}`, { pid });
      refresh();
    });
  const { sessions = [], total = 0, silentNodes = [] } = value ?? {};
  return (
    <>
      <section aria-label="Sessions">
        <header>
          <h1>SQL sessions</h1>
        </header>
        {(failure ?? error) !== undefined && <Alert>{failure ?? error}</Alert>}
        {silentNodes.map((node) => (
          <Alert key={node}>Node {node} did not respond, so its sessions and statements are missing.</Alert>
        ))}
        {value !== undefined && total === 0 && <p class="empty">No client is connected.</p>}
        {total > 0 && (
          <div class="scroll">
            <table>
              <thead>
                <tr>
                  <th>Session</th>
                  <th>Client</th>
                  <th>State</th>
                  <th>Current or last statement</th>
                  <th />
                </tr>
              </thead>
              <tbody>
                {sessions.map((session) => (
                  <Row key={session.pid} session={session} isBusy={isBusy} signal={signal} />
                ))}
              </tbody>
            </table>
          </div>
        )}
        {total > sessions.length && (
          <p class="quiet">
            {sessions.length} of {formatCount(total)} sessions. Those that block others or are not idle come first.
          </p>
        )}
      </section>
      <Statements />
    </>
  );
}

function toneOf({ blocks, waitsFor, state }: SessionJson): Tone {
  if (waitsFor !== null) return "warn";
  if (blocks > 0) return "bad";
  return state === "active" ? "good" : "quiet";
}

function Row(props: {
  readonly session: SessionJson;
  readonly isBusy: boolean;
  readonly signal: (pid: number, action: "cancel" | "terminate") => void;
}): JSX.Element {
  const { pid, node, user, database, client, application, state, stateMs, waitsFor, blockedBy, blocks } = props.session;
  const button = (label: "Cancel" | "Terminate"): JSX.Element => (
    <ConfirmButton
      label={label}
      of={`session ${pid}`}
      isDisabled={props.isBusy}
      onConfirm={() => props.signal(pid, label === "Cancel" ? "cancel" : "terminate")}
    />
  );
  const holders = blockedBy.length === 0 ? "" : `, held by ${blockedBy.join(", ")}`;
  return (
    <tr>
      <th scope="row">
        {pid}
        <div class="quiet">node {node}</div>
      </th>
      <td>
        {user} on {database}
        <div class="quiet">{[client ?? "embedded", application].join(" ")}</div>
      </td>
      <td class="wrap">
        <State tone={toneOf(props.session)}>
          {waitsFor === null ? state : "waiting"}, {formatDuration(stateMs)}
        </State>
        {waitsFor !== null && <div class="quiet">for {formatKeyName(waitsFor) + holders}</div>}
        {blocks > 0 && <div class="quiet">blocks {plural(blocks, "session")}</div>}
      </td>
      <td class="wrap">
        <code>{props.session.statement}</code>
      </td>
      <td class="number">
        {mayAdminister("operate") && (
          <>
            {state === "active" && button("Cancel")} {button("Terminate")}
          </>
        )}
      </td>
    </tr>
  );
}

function Statements(): JSX.Element {
  const { value, error } = usePolling("GET statements", { limit: STATEMENTS_MAX }, { intervalMs: POLL_MS });
  const { statements = [] } = value ?? {};
  return (
    <section aria-label="Top statements">
      <h2>Top statements by total time</h2>
      {error !== undefined && <Alert>{error}</Alert>}
      {value !== undefined && statements.length === 0 && (
        <p class="empty">
          No statements have been counted. Run <code>CREATE EXTENSION pg_stat_statements</code> in each database.
        </p>
      )}
      {statements.length > 0 && (
        <div class="scroll">
          <table>
            <thead>
              <tr>
                <th>Statement</th>
                <th>User</th>
                {["Total", "Calls", "Mean", "Maximum", "Rows"].map((title) => (
                  <th key={title} class="number">
                    {title}
                  </th>
                ))}
              </tr>
            </thead>
            <tbody>
              {statements.map(({ queryId, statement, database, user, totalMs, calls, maxMs, rows }) => (
                <tr key={`${queryId} ${database} ${user}`}>
                  <td class="wrap">
                    <code>{statement}</code>
                  </td>
                  <td>
                    {user} on {database}
                  </td>
                  <td class="number">{formatMs(totalMs)}</td>
                  <td class="number">{formatCount(calls)}</td>
                  <td class="number">{formatMs(totalMs / calls)}</td>
                  <td class="number">{formatMs(maxMs)}</td>
                  <td class="number">{formatCount(rows)}</td>
                </tr>
              ))}
            </tbody>
          </table>
        </div>
      )}
    </section>
  );
}
