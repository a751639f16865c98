/** The Audit page: the newest records of all nodes, as in `althing audit list`, and a check of their chains. */

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { type AuditOutcome, auditCategories, auditOutcomes } from "../../src/access/audit/audit-log.ts";
import { Alert, Filter, State, type Tone } from "../components/basics.tsx";
import { Button } from "../components/buttons.tsx";
import { Table } from "../components/table.tsx";
import { formatCount, formatTime } from "../data/format.ts";
import { useAction, usePolling } from "../data/hooks.ts";
import { call, type ResponseAt } from "../data/request.ts";
import { useQuery } from "../data/route.ts";

type Listing = ResponseAt<"GET audit">;
type Verification = ResponseAt<"GET audit/verify">;

/** A filter that matches few records makes each node read its whole log. */
const POLL_MS = 10_000;
const RECORDS_MAX = 200;
const tones: Readonly<Record<AuditOutcome, Tone>> = { success: "good", failure: "warn", denied: "bad" };

export function Audit(): JSX.Element {
  const [category, setCategory] = useQuery("category");
  const [outcome, setOutcome] = useQuery("outcome");
  const [user, setUser] = useQuery("user");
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
          defaultValue={user}
          onChange={({ currentTarget }) => setUser(currentTarget.value.trim())}
        />
        <Filter label="Category" choices={auditCategories} value={category} onChange={setCategory} />
        <Filter label="Outcome" choices={auditOutcomes} value={outcome} onChange={setOutcome} />
        <Button isDisabled={isBusy} onClick={verify}>
          Verify
        </Button>
      </header>
      <Alert>{failure ?? error}</Alert>
      {verification !== undefined && <Verdict verification={verification} />}
      {value !== undefined && problemsOf(value).map((problem) => <Alert key={problem}>{problem}</Alert>)}
      <Table
        rows={value?.records}
        keyOf={({ node, hash }) => `${node} ${hash}`}
        empty="No records."
        columns={[
          ["Time", ({ atMs }) => formatTime(atMs)],
          ["Node", ({ node }) => node, "number"],
          ["User", ({ user }) => user ?? "–"],
          ["Address", ({ address }) => address ?? "–"],
          ["Action", ({ action }) => action, "header"],
          ["Target", ({ target }) => target ?? "–", "wrap"],
          ["Outcome", ({ outcome }) => <State tone={tones[outcome]}>{outcome}</State>],
          ["Count", ({ count }) => formatCount(count), "number"],
          ["Details", detailsOf, "wrap"],
        ]}
      />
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

function detailsOf({ details }: Listing["records"][number]): string {
  return Object.entries(details)
    .map(([name, value]) => `${name}: ${value}`)
    .join(", ");
}
