/** The Audit page: the newest records of all nodes, as in `althing audit list`, and the verification of their chains. */

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { type AuditOutcome, auditCategories, auditOutcomes } from "../../src/access/audit/audit-log.ts";
import { Alert, State, type Tone } from "../components/basics.tsx";
import { formatCount, formatTime } from "../data/format.ts";
import { useAction, usePolling } from "../data/hooks.ts";
import { call, type ResponseAt } from "../data/request.ts";

type Listing = ResponseAt<"GET audit">;
type Verification = ResponseAt<"GET audit/verify">;

/** A filter that matches few records makes each node read its whole log. */
const POLL_MS = 10_000;
const RECORDS_MAX = 200;
const tones: Readonly<Record<AuditOutcome, Tone>> = { success: "good", failure: "warn", denied: "bad" };

export function Audit(): JSX.Element {
  const [category, setCategory] = useState("");
  const [outcome, setOutcome] = useState("");
  const [user, setUser] = useState("");
  const [verification, setVerification] = useState<Verification>();
  const filter = Object.fromEntries(Object.entries({ category, outcome, user }).filter(([, value]) => value !== ""));
  const { value, error } = usePolling("GET audit", { ...filter, limit: RECORDS_MAX }, { intervalMs: POLL_MS });
  const { isBusy, error: failure, run } = useAction();
  const verify = (): void => run(async () => setVerification(await call("GET audit/verify", {})));
  return (
    <section aria-label="Audit log">
      <header>
        <h1>Audit log</h1>
        <input
          type="search"
          aria-label="User"
          placeholder="user, then Enter"
          onChange={({ currentTarget }) => setUser(currentTarget.value.trim())}
        />
        <Filter label="Category" choices={auditCategories} value={category} onChange={setCategory} />
        <Filter label="Outcome" choices={auditOutcomes} value={outcome} onChange={setOutcome} />
        <button type="button" disabled={isBusy} onClick={verify}>
          Verify
        </button>
      </header>
      {(failure ?? error) !== undefined && <Alert>{failure ?? error}</Alert>}
      {verification !== undefined && <Verdict verification={verification} />}
      {value !== undefined && problemsOf(value).map((problem) => <Alert key={problem}>{problem}</Alert>)}
      {value?.records.length === 0 && <p class="empty">No records.</p>}
      {value !== undefined && value.records.length > 0 && <Records records={value.records} />}
      {value?.records.length === RECORDS_MAX && (
        <p class="quiet">
          These are the newest {RECORDS_MAX} records. For older ones, use <code>althing audit list --until TIME</code>.
        </p>
      )}
    </section>
  );
}

const problemsOf = ({ unavailable }: Listing | Verification): readonly string[] =>
  unavailable.map(({ node, reason }) => `The log of node ${node} is unavailable: ${reason}`);

function Verdict({ verification }: { readonly verification: Verification }): JSX.Element {
  const { chains } = verification;
  const broken = chains.flatMap(({ node, problem }) => (problem === null ? [] : [`Node ${node}: ${problem}`]));
  const problems = [...broken, ...problemsOf(verification)];
  if (problems.length > 0) return <Alert>{problems.join(". ")}</Alert>;
  return (
    <p class="notice" role="status">
      All chains are intact. Records verified: {formatCount(chains.reduce((sum, { records }) => sum + records, 0))}
    </p>
  );
}

function Filter(props: {
  readonly label: string;
  readonly choices: readonly string[];
  readonly value: string;
  readonly onChange: (value: string) => void;
}): JSX.Element {
  return (
    <label>
      {props.label}{" "}
      <select value={props.value} onChange={({ currentTarget }) => props.onChange(currentTarget.value)}>
        <option value="">all</option>
        {props.choices.map((choice) => (
          <option key={choice}>{choice}</option>
        ))}
      </select>
    </label>
  );
}

function Records({ records }: Pick<Listing, "records">): JSX.Element {
  return (
    <div class="scroll">
      <table>
        <thead>
          <tr>
            <th>Time</th>
            <th class="number">Node</th>
            <th>User</th>
            <th>Address</th>
            <th>Action</th>
            <th>Target</th>
            <th>Outcome</th>
            <th class="number">Count</th>
            <th>Details</th>
          </tr>
        </thead>
        <tbody>
          {records.map((record) => (
            <tr key={`${record.node} ${record.hash}`}>
              <td>{formatTime(record.atMs)}</td>
              <td class="number">{record.node}</td>
              <td>{record.user ?? "–"}</td>
              <td>{record.address ?? "–"}</td>
              <th scope="row">{record.action}</th>
              <td class="wrap">{record.target ?? "–"}</td>
              <td>
                <State tone={tones[record.outcome]}>{record.outcome}</State>
              </td>
              <td class="number">{formatCount(record.count)}</td>
              <td class="wrap">
                {Object.entries(record.details)
                  .map(([name, value]) => `${name}: ${value}`)
                  .join(", ")}
              </td>
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}
