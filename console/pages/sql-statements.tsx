/** The statements with the highest total time on all nodes, and their plans. The SQL and Sessions pages show them. */
import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import type { SqlOutcome } from "../../src/api/console-pages.ts";
import type { StatementJson } from "../../src/api/sessions.ts";
import { Alert } from "../components/basics.tsx";
import { Button } from "../components/buttons.tsx";
import { PlanTree } from "../components/plan-tree.tsx";
import { ResultGrid, SqlAlert } from "../components/result-grid.tsx";
import { Table } from "../components/table.tsx";
import { formatCount, formatMs } from "../data/format.ts";
import { usePolling } from "../data/hooks.ts";
import { useObservable } from "../data/observable.ts";
import { useDenial } from "../data/permissions.ts";
import { planOf } from "../data/query-plan.ts";
import { call } from "../data/request.ts";
import { hrefOf, MAIN, route } from "../data/route.ts";
import { DEFAULT_DATABASE, useSqlRun } from "../data/sql-api.ts";
import { plannable } from "../data/sql-text.ts";

/** Each poll calls every node. */
const POLL_MS = 3_000;
const STATEMENTS_MAX = 20;

const keyOf = ({ queryId, database, user }: StatementJson): string => `${queryId} ${database} ${user}`;

/** `database`: the one for which the page offers to start counting. */
export function TopStatements({ database = DEFAULT_DATABASE }: { readonly database?: string }): JSX.Element {
  const denial = useDenial(["monitor", "cluster"]);
  const { branch } = useObservable(route);
  return (
    <section aria-label="Top statements" class="statements">
      <h2>Top statements by total time{branch !== MAIN && `, in ${MAIN}`}</h2>
      {denial === undefined ? <Statements database={database} /> : <p class="notice">{denial}</p>}
    </section>
  );
}

function Statements({ database }: { readonly database: string }): JSX.Element {
  const { value, error } = usePolling("GET statements", { limit: STATEMENTS_MAX }, { intervalMs: POLL_MS });
  const [open, setOpen] = useState<string>();
  const planButton = (one: StatementJson): JSX.Element => (
    <Button
      class="small"
      aria-expanded={open === keyOf(one)}
      needs={["connect", "database", one.database]}
      isDisabled={plannable(one.statement) === undefined && "Only queries and changes of rows have a plan."}
      onClick={() => setOpen(open === keyOf(one) ? undefined : keyOf(one))}
    >
      Plan
    </Button>
  );
  const text = "create extension pg_stat_statements";
  return (
    <>
      <Alert>{error}</Alert>
      {value?.silentNodes.map((node) => (
        <Alert key={node}>Node {node} did not respond, so its statements are missing.</Alert>
      ))}
      <Table
        rows={value?.statements}
        keyOf={keyOf}
        empty={
          <>
            No statements have been counted. Run{" "}
            <a href={hrefOf("sql", "", { database, text, branch: MAIN })}>{text}</a> in each database.
          </>
        }
        detailsOf={(one) => open === keyOf(one) && <StatementPlan {...one} />}
        columns={[
          ["Statement", ({ statement }) => <code>{statement}</code>, "wrap"],
          ["User", (one) => `${one.user} on ${one.database}`],
          ["Total", ({ totalMs }) => formatMs(totalMs), "number"],
          ["Calls", ({ calls }) => formatCount(calls), "number"],
          ["Mean", ({ totalMs, calls }) => formatMs(totalMs / calls), "number"],
          ["Maximum", ({ maxMs }) => formatMs(maxMs), "number"],
          ["Rows", ({ rows }) => formatCount(rows), "number"],
          ["", planButton, "number"],
        ]}
      />
    </>
  );
}

function StatementPlan({ database, statement }: StatementJson): JSX.Element {
  const [run, { outcome, error, isBusy }] = useSqlRun<SqlOutcome>();
  const text = plannable(statement) ?? statement;
  useEffect(() => {
    void run.start((_, options) => call("POST console/sql/plan", { database, text }, { ...options, branch: MAIN }));
  }, [database, text]);
  const { results: [result] = [], failure = null } = outcome ?? {};
  const plan = result && planOf(result);
  return (
    <tr class="statement-plan">
      <td colSpan={8}>
        {isBusy && <p class="quiet">Planning…</p>}
        <Alert>{error}</Alert>
        {failure !== null && <SqlAlert failure={failure} location="Cannot plan the statement without its values" />}
        {plan === undefined ? result && <ResultGrid {...result} /> : <PlanTree plan={plan} />}
        <p class="quiet">
          {result !== undefined && "This is today's plan for unknown values and your search path. "}
          To measure the statement,{" "}
          <a href={hrefOf("sql", "", { database, text, branch: MAIN })}>open it in the editor</a>, fill in the values
          and choose Explain analyze.
        </p>
      </td>
    </tr>
  );
}
