/** The transactions of transaction managers that are in doubt, their managers, and the prepared transactions of SQL. */

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { InDoubtJson } from "../../src/api/two-phase-commit.ts";
import { inDoubtAdvice, nextSafeAction, preparedAction } from "../../src/client/health/in-doubt-advice.ts";
import type { TransactionReport } from "../../src/tm/log/operator-reports.ts";
import { Alert, Pager, Problems, State } from "../components/basics.tsx";
import { Button, ConfirmButton } from "../components/buttons.tsx";
import { Table } from "../components/table.tsx";
import { commandOf } from "../data/cluster.ts";
import { formatDuration, formatTime, plural } from "../data/format.ts";
import { useAction, usePolling } from "../data/hooks.ts";
import { useDenial } from "../data/permissions.ts";
import { call } from "../data/request.ts";
import { hrefOf } from "../data/route.ts";

const POLL_MS = 4_000;
const PAGE_ROWS = 50;
/** A node waits up to 30 s for the managers. */
const SCAN_TIMEOUT_MS = 40_000;

/** `rest` is empty, or `NAMESPACE/ID`. */
export function InDoubt({ rest }: { readonly rest: string }): JSX.Element {
  const [namespace = "", id = ""] = rest.split("/");
  return id === "" ? <InDoubtList /> : <Explanation key={rest} namespace={namespace} id={id} />;
}

const useWorkDenial = (namespace: string): string | undefined =>
  useDenial(["work", "saga", `${namespace}/*`], ["operate", "cluster"]);

/** Returns one sentence about the result. */
async function scan(namespace: string, dryRun: boolean): Promise<string> {
  const options = { timeoutMs: SCAN_TIMEOUT_MS };
  const { managers, resources, branches } = await call("POST two-phase-commit/scan", { namespace, dryRun }, options);
  if (managers === 0) return "No manager is live, so no resource was scanned.";
  const finished = branches.filter((branch) => branch.finished).length;
  const failed = resources.filter(({ error }) => error !== null).length;
  const scanned = `Scanned ${plural(resources.length, "resource")} (${failed} unreachable)`;
  return `${scanned}. Prepared branches: ${branches.length} found, ${finished} finished.`;
}

type InDoubtTransaction = InDoubtJson["transactions"][number];

const transactionLink = ({ transaction, namespace }: InDoubtTransaction): JSX.Element => (
  <a href={hrefOf("data", `in-doubt/${namespace}/${transaction}`)}>{transaction}</a>
);

const branchesOf = ({ branches, branchCount }: InDoubtTransaction): string =>
  branches.map((one) => `${one.resource}: ${one.state}`).join(", ") + (branchCount > branches.length ? " …" : "");

function InDoubtList(): JSX.Element {
  const [offset, setOffset] = useState(0);
  const polling = { intervalMs: POLL_MS, keepPrevious: true };
  const { value, error, refresh } = usePolling(
    "GET two-phase-commit/transactions",
    { offset, limit: PAGE_ROWS },
    polling,
  );
  const { logs = [], transactions = [], prepared = [], total = 0, preparedTotal = 0 } = value ?? {};
  return (
    <section aria-label="In doubt">
      <h2>Transactions in doubt</h2>
      <Alert>{error}</Alert>
      <Problems advice={value === undefined ? [] : inDoubtAdvice(value, commandOf)} />
      {value !== undefined && total + preparedTotal === 0 && (
        <p class="empty">No transaction is known to be in doubt.</p>
      )}
      <Table
        label="Transactions of managers"
        rows={transactions}
        keyOf={({ namespace, transaction }) => `${namespace}/${transaction}`}
        columns={[
          ["Transaction", transactionLink, "header"],
          ["Namespace", ({ namespace }) => namespace, "wrap"],
          [
            "State",
            ({ state }) => <State tone={["heuristic", "orphaned"].includes(state) ? "bad" : "warn"}>{state}</State>,
          ],
          ["Age", ({ ageMs }) => formatDuration(ageMs)],
          ["Branches", branchesOf, "wrap"],
        ]}
      />
      <Table
        label="Prepared in SQL"
        rows={prepared}
        keyOf={({ transaction }) => transaction}
        columns={[
          ["Prepared in SQL", ({ gid }) => gid, "header"],
          ["Database", ({ database }) => database, "wrap"],
          ["Owner", ({ owner }) => owner, "wrap"],
          ["Age", ({ ageMs }) => formatDuration(ageMs)],
          ["Next", preparedAction, "wrap"],
        ]}
      />
      <Pager
        text={`Page ${offset / PAGE_ROWS + 1}${value?.isTruncated === true ? " of the oldest" : ""}`}
        onBack={offset === 0 ? undefined : () => setOffset(offset - PAGE_ROWS)}
        onNext={offset + PAGE_ROWS < Math.max(total, preparedTotal) ? () => setOffset(offset + PAGE_ROWS) : undefined}
      />
      {logs.map((log) => (
        <Managers key={log.namespace} log={log} onScanned={refresh} />
      ))}
    </section>
  );
}

interface ManagersProps {
  readonly log: InDoubtJson["logs"][number];
  readonly onScanned: () => void;
}

function managerState({ isLive, silentMs }: ManagersProps["log"]["managers"][number]): JSX.Element {
  return <State tone={isLive ? "good" : "bad"}>{isLive ? "live" : `dead for ${formatDuration(silentMs)}`}</State>;
}

function Managers({ log, onScanned }: ManagersProps): JSX.Element {
  const { namespace, managers, unreachable, liveManagers } = log;
  const { isBusy, error, run } = useAction();
  const [result, setResult] = useState<string | undefined>(undefined);
  const denial = useWorkDenial(namespace);
  const button = (label: string, dryRun: boolean): JSX.Element => (
    <Button
      class="small"
      aria-label={`${label} ${namespace}`}
      isDisabled={denial ?? (isBusy || (liveManagers === 0 && "No manager is live."))}
      onClick={() => run(() => scan(namespace, dryRun).then(setResult).then(onScanned))}
    >
      {label}
    </Button>
  );
  return (
    <>
      <h2>Managers of {namespace}</h2>
      <Alert>{error ?? log.error}</Alert>
      {unreachable.map((one) => (
        <Alert key={one.resource}>
          {one.resource} has been unreachable for {formatDuration(one.ageMs)}: {one.error}
        </Alert>
      ))}
      <Table
        label={`Managers of ${namespace}`}
        rows={managers}
        keyOf={(_, i) => i}
        empty="No manager is running."
        columns={[
          ["Manager", ({ name }) => name, "header"],
          ["State", managerState],
          ["Resources", ({ resources }) => resources.join(", "), "wrap"],
        ]}
      />
      <div class="buttons">
        {button("Scan", false)}
        {button("Dry run", true)}
        <span role="status">{result}</span>
      </div>
    </>
  );
}

function Explanation({ namespace, id }: { readonly namespace: string; readonly id: string }): JSX.Element {
  const named = { txid: id, namespace };
  const { value, error, refresh } = usePolling("GET two-phase-commit/transactions/{txid}", named, {
    intervalMs: POLL_MS,
  });
  const { isBusy, error: failure, run } = useAction();
  const [reason, setReason] = useState("");
  const [result, setResult] = useState<string | undefined>(undefined);
  const denial = useWorkDenial(namespace);
  const resolve = (label: string, decision: "commit" | "abort"): JSX.Element => {
    const work = async (): Promise<void> => {
      await call("POST two-phase-commit/transactions/{txid}/resolve", { ...named, decision, reason });
      setResult(`The decision is stored. ${await scan(namespace, false)}`);
    };
    const isDisabled = denial ?? (isBusy || (reason.trim() === "" && "Enter a reason."));
    return (
      <ConfirmButton
        label={label}
        of={id}
        isDisabled={isDisabled}
        onConfirm={() => run(() => work().finally(refresh))}
      />
    );
  };
  const forget = (): void => run(() => call("POST two-phase-commit/transactions/{txid}/forget", named).then(refresh));
  return (
    <section aria-label="Transaction">
      <h2>
        <a href={hrefOf("data", "in-doubt")}>Transactions in doubt</a> / {id}
      </h2>
      <Alert>{failure ?? error}</Alert>
      {value !== undefined && <Facts report={value} next={nextSafeAction(value, commandOf)} />}
      <div class="buttons">
        {value?.state === "orphaned" && (
          <>
            <input
              aria-label="Reason"
              placeholder="Reason"
              value={reason}
              onInput={({ currentTarget }) => setReason(currentTarget.value)}
            />
            {resolve("Commit", "commit")}
            {resolve("Abort", "abort")}
          </>
        )}
        {value?.state === "heuristic" && (
          <ConfirmButton label="Forget" of={id} isDisabled={denial ?? isBusy} onConfirm={forget} />
        )}
        <span role="status">{result}</span>
      </div>
    </section>
  );
}

function Facts({ report, next }: { readonly report: TransactionReport; readonly next: string }): JSX.Element {
  const { outcome, why, verdict, heuristic, manager, resolution, branches } = report;
  return (
    <>
      <p>
        Outcome: <b>{outcome}</b>
        {heuristic !== null && ` (${heuristic}; the decision is ${verdict})`}. {why}.
        {manager !== null && ` Its manager ${manager.name} is ${manager.isLive ? "live" : "not running"}.`}
      </p>
      {resolution !== null && (
        <p>
          {resolution.operator} decided {resolution.decision} at {formatTime(resolution.resolvedAtMs)}:{" "}
          {resolution.reason}
        </p>
      )}
      <Table
        label="Branches"
        rows={branches}
        keyOf={(_, i) => i}
        columns={[
          ["Resource", ({ resource }) => resource, "header"],
          ["State", ({ state }) => state],
          ["Xid", ({ xid }) => xid, "wrap"],
          ["Last error", ({ error }) => error, "wrap"],
        ]}
      />
      <p>Next: {next}</p>
    </>
  );
}
