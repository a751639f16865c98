/**
 * What an operator should do about transactions in doubt. Both the command line and the console use it, so it must not
 * depend on Node.js. The texts contain names that applications have chosen.
 */

import type { InDoubtJson } from "../../api/two-phase-commit.ts";
import { inNamespace } from "../../base/namespace-name.ts";
import type { LogReport, TransactionReport } from "../../tm/log/operator-reports.ts";
import type { Advice } from "./diagnose-cluster.ts";
import type { Command } from "./unreachable-remedy.ts";

/** As in the alerting rules. */
const IN_DOUBT_MS = 30_000;
const PREPARED_MS = 300_000;

const count = (n: number, noun: string): string => `${n} ${noun}${n === 1 ? "" : "s"}`;

/** The problems that do not pass without an operator, or should have passed. */
export function inDoubtAdvice(report: InDoubtJson, command: Command): readonly Advice[] {
  const advice = report.logs.flatMap((log) => logAdvice(log, report, command));
  const [oldest] = report.prepared;
  if (oldest === undefined || oldest.ageMs <= PREPARED_MS) return advice;
  const problem = `a SQL transaction in the database ${oldest.database} has been prepared for more than 5 minutes`;
  return [...advice, { problem, next: command(`tx why ${oldest.transaction}`) }];
}

function logAdvice(log: LogReport, { transactions }: InDoubtJson, command: Command): readonly Advice[] {
  const { namespace, counts, deadManagers, liveManagers, error } = log;
  const where = `the namespace ${namespace}`;
  if (error !== null) {
    const next = "see AlthingDecisionLogUnreadable in the runbook";
    return [{ problem: `the decision log of ${where} is unreadable`, next }];
  }
  const whyFirst = (...states: readonly string[]): string => {
    const first = transactions.find((one) => one.namespace === namespace && states.includes(one.state));
    return command(inNamespace(first === undefined ? "tx list --in-doubt" : `tx why ${first.transaction}`, namespace));
  };
  const advice: Advice[] = [];
  if (counts.heuristic > 0)
    advice.push({
      problem: `${where} has ${count(counts.heuristic, "heuristic outcome")}`,
      next: whyFirst("heuristic"),
    });
  if (deadManagers > 0 && liveManagers === 0) {
    advice.push({
      problem: `every transaction manager of ${where} is dead, and their prepared branches keep their locks`,
      next: "start the application again, or any manager with the same resources",
    });
  }
  const unfinished = counts.committing + counts.aborting + counts.undecided;
  if (counts.orphaned > 0) {
    const problem = `${where} has ${count(counts.orphaned, "transaction")} that only an operator can decide`;
    advice.push({ problem, next: whyFirst("orphaned") });
  } else if (log.oldestMs > IN_DOUBT_MS) {
    const problem = `${where} has ${count(unfinished, "transaction")} in doubt, the oldest for more than 30 s`;
    advice.push({ problem, next: whyFirst("committing", "aborting", "undecided") });
  }
  return advice;
}

/** The next action that cannot make the resources disagree. */
export function nextSafeAction(report: TransactionReport, command: Command): string {
  const { transaction, namespace, state, verdict, manager, branches, unserved } = report;
  const run = (words: string): string => command(inNamespace(words, namespace));
  const isUnfinished = branches.some((branch) => branch.state === "prepared");
  if (state === "heuristic" && !isUnfinished)
    return `Compare the data in its resources and repair it. Then run: ${run(`tx forget ${transaction}`)}`;
  if (verdict === "wait") {
    return manager?.isLive === true
      ? "Wait: its manager is live, and decides by the transaction's deadline. Do not end a branch manually."
      : "Start a manager with the same resources. It fences the dead one, and rolls the transaction back.";
  }
  if (verdict === "unknown") {
    if (!isUnfinished) return `No prepared branch is known. To look for one, run: ${run("tx scan --dry-run")}`;
    const rule = "commit if another branch has committed or the application has reported success, otherwise abort";
    return `Decide it: ${rule}. Run: ${run(`tx resolve ${transaction} commit|abort --reason TEXT`)}`;
  }
  if (!isUnfinished) {
    return report.basis === "presumed" || report.basis === "resolved"
      ? `No prepared branch is known. To confirm that, run: ${run("tx scan --dry-run")}`
      : "Nothing: it has ended.";
  }
  const finish = verdict === "commit" ? "commits" : "rolls back";
  if (unserved.length > 0) return `Start a manager with the resources ${unserved.join(", ")}. It ${finish} the rest.`;
  const failing = branches.filter((branch) => branch.state === "prepared" && branch.error !== null);
  if (failing.length === 0) return `Wait: a live manager ${finish} the rest. To hasten that, run: ${run("tx scan")}`;
  const names = [...new Set(failing.map(({ resource }) => resource))].join(", ");
  const ifLost = `Only if a resource is gone permanently, run: ${run(`tx forget ${transaction} --force`)}`;
  return `Make ${names} reachable again. A live manager retries, and ${finish} the rest. ${ifLost}`;
}

/** The next action for a prepared transaction of SQL, whose coordinator is another program. */
export function preparedAction({ gid, database }: InDoubtJson["prepared"][number]): string {
  const literal = `'${gid.replaceAll("'", "''")}'`;
  const manual = `COMMIT PREPARED ${literal} or ROLLBACK PREPARED ${literal} in the database ${database}`;
  return `Start its transaction manager, which finishes it. If that is lost, find out its decision, and run ${manual}.`;
}
