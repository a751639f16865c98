/** `althing tx list | why | resolve`: transactions that block others. Those in doubt go to `tx-in-doubt.ts`. */

import type { SessionJson } from "../../api/sessions.ts";
import { tabletRoutes, type TransactionJson, type WaitJson } from "../../api/tablets.ts";
import type { InDoubtJson, PreparedJson } from "../../api/two-phase-commit.ts";
import { hasCode } from "../../base/errors.ts";
import { formatMemberId } from "../../client/etcd/format-id.ts";
import type { Advice } from "../../client/health/diagnose-cluster.ts";
import { preparedAction } from "../../client/health/in-doubt-advice.ts";
import type { ApiClient } from "../../client/http/api-client.ts";
import { WINDOW_US } from "../../coordination/timestamps/timestamp-window.ts";
import { nodeOfProcess } from "../../node/tablets/gateway-process.ts";
import { parseTransactionId, processOf } from "../../txn/transaction-id.ts";
import { apiClient, requestError } from "../api-client.ts";
import type { CommandContext } from "../context.ts";
import type { ExitName } from "../exit-codes.ts";
import { CliFailure } from "../failure.ts";
import { clusterHint } from "../invocation.ts";
import { showKey } from "../keyspace/key-text.ts";
import type { Output } from "../output.ts";
import { noteSilentNodes, showKeyName, showSession } from "../sessions/session-text.ts";
import { showDuration } from "../show.ts";
import { right, shrink } from "../table.ts";
import { printable } from "../text-width.ts";
import type { TxOptions } from "./tx-in-doubt.ts";
import * as managed from "./tx-in-doubt.ts";

const columns = ["TRANSACTION", right("AGE"), "STATE", "NODE", shrink("KEYS"), shrink("WAITS FOR")];

const PRINTED_KEYS_MAX = 3;

export async function list(context: CommandContext, options: TxOptions): Promise<ExitName> {
  if (options.inDoubt === true) return await managed.list(context, options);
  const { output } = context;
  const client = apiClient(context, options);
  const { transactions, silentNodes } = await client.call(tabletRoutes.transactions);
  const unavailable = await unavailableTablets(client);
  if (unavailable !== undefined) {
    const more = "transactions that wait there are not shown";
    output.problem(`${unavailable.problem}, and ${more}. Next: ${unavailable.next}`);
  }
  const isPartial = noteSilentNodes(output, silentNodes, "transactions that wait there") || unavailable !== undefined;
  // The logs are rows, so reading them would wait for the same tablets.
  const inDoubt = isPartial ? undefined : await tryInDoubt(context, client, options);
  output.record({ transactions, silentNodes, inDoubt });
  if (inDoubt !== undefined) managed.printInDoubt(output, inDoubt);
  else output.note(`Transactions in doubt are not shown. Next: ${clusterHint("tx list --in-doubt")}`);
  if (transactions.length > 0) printBlocked(output, transactions);
  else if (inDoubt?.total === 0 && inDoubt.preparedTotal === 0) output.note("No transaction is waiting or undecided");
  return inDoubt === undefined ? "unhealthy" : "success";
}

/** Undefined: the decision logs cannot be read now. */
async function tryInDoubt(
  { signal }: CommandContext,
  client: ApiClient,
  options: TxOptions,
): Promise<InDoubtJson | undefined> {
  try {
    return await managed.readInDoubt(client, options);
  } catch (error) {
    if (requestError(error, signal).code === "REQUEST_INVALID") throw error;
    return undefined;
  }
}

/** The prepared transactions of SQL, by their ids in the keyspace. */
async function preparedInSql(context: CommandContext, client: ApiClient): Promise<ReadonlyMap<string, PreparedJson>> {
  const { prepared = [] } = (await tryInDoubt(context, client, { limit: 1_000 })) ?? {};
  return new Map(prepared.map((one) => [one.transaction, one]));
}

function preparedText(prepared: PreparedJson): string {
  const { transaction, owner, ageMs } = prepared;
  return printable(`${transaction} was prepared by ${owner} ${showDuration(ageMs)} ago. ${preparedAction(prepared)}`);
}

function printBlocked(output: Output, transactions: readonly TransactionJson[]): void {
  output.table(
    columns,
    transactions.map((one) => [
      one.transaction,
      ageOf(one),
      one.state,
      formatMemberId(one.gateway),
      keysOf(one),
      [...new Set(one.waitsFor.map(({ transaction }) => transaction))].join(" "),
    ]),
  );
  const sessions = transactions.flatMap((one) => [one, ...one.waitsFor]).filter(({ session }) => session !== undefined);
  for (const [transaction, session] of new Map(sessions.map((one) => [one.transaction, one.session]))) {
    output.line();
    output.line(transaction);
    for (const line of linesOf(session)) output.line(`  ${line}`);
    const awaited = session?.waitsFor ?? undefined;
    if (awaited !== undefined) output.line(`  waits for ${showKeyName(awaited)}`);
  }
  output.note(`${clusterHint("tx why ID")} shows what a transaction waits for`);
}

function keysOf({ keys, keyName }: TransactionJson): string {
  const shown = keyName === undefined ? keys.slice(0, PRINTED_KEYS_MAX).map(showKey) : [showKeyName(keyName)];
  return shown.join(" ") + (keys.length > shown.length ? " …" : "");
}

const lockOf = ({ key, name }: WaitJson): string => (name === undefined ? showKey(key) : showKeyName(name));

/** Empty if the transaction has no SQL session. */
function linesOf(session: SessionJson | undefined): readonly string[] {
  if (session === undefined) return [];
  const label = session.state === "active" ? "statement" : "last statement";
  return [showSession(session), `${label}: ${printable(session.statement)}`];
}

/** The age is approximate, because a new leader's timestamps can be ahead of the wall clock by up to one window. */
function ageOf({ began }: TransactionJson): string {
  const ageMs = Date.now() - began / 1_000;
  return ageMs < WINDOW_US / 1_000 ? `< ${WINDOW_US / 1_000_000} s` : showDuration(ageMs);
}

/** A transaction in the wait chain from the requested one to the root blockers. */
interface WaitStep {
  readonly transaction: string;
  /** The distance from the requested transaction. */
  readonly depth: number;
  /** undefined: it neither waits nor has prepared a write. */
  readonly view: TransactionJson | undefined;
  readonly session: SessionJson | undefined;
  /** The key for which the transaction above waits. */
  readonly key: string | undefined;
  /** True if it was listed before: the transactions form a cycle, or two of them wait for the same one. */
  readonly isRepeated: boolean;
}

type LookUp = (transaction: string) => Promise<TransactionJson | undefined>;

/** Follows the chain depth first, and looks up each transaction once. */
async function waitChain(first: TransactionJson, lookUp: LookUp): Promise<readonly WaitStep[]> {
  const steps: WaitStep[] = [];
  const seen = new Set<string>();
  const follow = async (view: TransactionJson, depth: number, key: string | undefined): Promise<void> => {
    const { transaction } = view;
    seen.add(transaction);
    steps.push({ transaction, depth, view, session: view.session, key, isRepeated: false });
    for (const wait of view.waitsFor) {
      const holder = wait.transaction;
      const isRepeated = seen.has(holder);
      const next = isRepeated || seen.size >= STEPS_MAX ? undefined : await lookUp(holder);
      if (next === undefined) {
        seen.add(holder);
        const { session } = wait;
        steps.push({ transaction: holder, depth: depth + 1, view: undefined, session, key: lockOf(wait), isRepeated });
      } else await follow(next, depth + 1, lockOf(wait));
    }
  };
  await follow(first, 0, undefined);
  return steps;
}

const STEPS_MAX = 50;

export async function why(context: CommandContext, arg: string, options: TxOptions): Promise<void> {
  const managedId = managed.managedId(arg);
  if (managedId !== undefined) return await managed.why(context, managedId, options);
  const { output } = context;
  const id = idOf(arg, options);
  const client = apiClient(context, options);
  const lookUp = (transaction: string): Promise<TransactionJson> =>
    client.call(tabletRoutes.transaction, { transaction });
  const lookUpHolder: LookUp = async (transaction) => {
    try {
      return await lookUp(transaction);
    } catch (error) {
      if (hasCode(error, "NOT_FOUND")) return undefined;
      throw error;
    }
  };
  const prepared = await preparedInSql(context, client);
  const steps = prepared.has(id) ? [firstStep(id)] : await waitChain(await lookUp(id), lookUpHolder);
  const last = steps.filter(({ view, isRepeated }) => !isRepeated && (view?.waitsFor.length ?? 0) === 0);
  const ends = last.map((step) => {
    const inSql = prepared.get(step.transaction);
    return { transaction: step.transaction, text: inSql === undefined ? endOf(step) : preparedText(inSql) };
  });
  output.record({
    transaction: id,
    waits: steps.map(({ transaction, depth, key, view, session }) => ({
      transaction,
      depth,
      key,
      state: prepared.has(transaction) ? "prepared in SQL" : (view?.state ?? "open"),
      session,
    })),
    ends,
  });
  for (const step of steps) {
    const details = step.isRepeated ? [] : linesOf(step.session).map((line) => `| ${line}`);
    for (const line of [lineOf(step, prepared.has(step.transaction)), ...details])
      output.line(`${"  ".repeat(step.depth)}${line}`);
  }
  output.line();
  if (ends.length === 0) output.line("These transactions are deadlocked: the youngest one will be aborted shortly.");
  for (const { text } of ends) output.line(text);
}

function firstStep(transaction: string): WaitStep {
  return { transaction, depth: 0, view: undefined, session: undefined, key: undefined, isRepeated: false };
}

function lineOf({ transaction, depth, key, view, isRepeated }: WaitStep, isPreparedInSql: boolean): string {
  const holds = depth === 0 ? "" : `${key ?? ""} is held by `;
  if (isRepeated) return `${holds}${transaction} (above)`;
  if (isPreparedInSql) return `${holds}${transaction}: prepared in SQL`;
  const state = view === undefined ? "open" : `${view.state}, ${ageOf(view)} old`;
  return `${holds}${transaction}: ${state}, on node ${gatewayOf(transaction)}`;
}

function gatewayOf(transaction: string): string {
  const id = parseTransactionId(transaction);
  return id === undefined ? "?" : formatMemberId(nodeOfProcess(processOf(id)));
}

/** Explains what will release a root blocker. */
function endOf({ transaction, view, session }: WaitStep): string {
  const node = gatewayOf(transaction);
  switch (view?.state) {
    case "sealed":
    case "prepared":
    case "staging":
      return `${transaction} is being committed by node ${node}; if that node has failed, the others resolve it within seconds. To resolve it now: ${clusterHint(`tx resolve ${transaction}`)}`;
    case "committed":
    case "aborted":
    case "forgotten":
      return `${transaction} is ${view.state}; the tablets are being notified, and its locks will be released shortly.`;
    default:
      if (session !== undefined)
        return `${transaction} holds its locks until session ${session.pid} releases them. To end it: ${clusterHint(`session terminate ${session.pid}`)}`;
      return `${transaction} holds its locks until its client on node ${node} commits, rolls back, or reaches the idle timeout.`;
  }
}

export async function resolve(
  context: CommandContext,
  arg: string,
  decision: "commit" | "abort" | undefined,
  options: TxOptions,
): Promise<ExitName> {
  const managedId = managed.managedId(arg);
  if (managedId !== undefined) return await managed.resolve(context, managedId, decision, options);
  const id = idOf(arg, options);
  const client = apiClient(context, options);
  const inSql = (await preparedInSql(context, client)).get(id);
  if (inSql !== undefined) {
    const reason = "it is prepared in SQL, so the cluster does not know its decision; nothing was changed";
    throw new CliFailure("conflict", `Cannot resolve the transaction ${id}: ${reason}`, {
      next: printable(preparedAction(inSql)),
    });
  }
  if ((decision ?? options.reason ?? options.by) !== undefined) {
    const reason = "the cluster determines its outcome, so it takes no decision, --reason or --by";
    throw new CliFailure("usage", `Cannot resolve the transaction ${id}: ${reason}`, {
      next: clusterHint(`tx resolve ${id}`),
    });
  }
  const { outcome } = await client.call(tabletRoutes.resolve, { transaction: id });
  context.output.record({ transaction: id, outcome });
  context.output.line(`${id} ${outcome === "forgotten" ? "has nothing to resolve" : `is ${outcome}`}`);
  return "success";
}

function idOf(arg: string, { namespace }: TxOptions): string {
  const id = parseTransactionId(arg.toLowerCase());
  if (id !== undefined && namespace === undefined) return id;
  const reason =
    id === undefined
      ? "an id has 32 hexadecimal digits, or looks like 3fa85f64-00000007c1d2e3f4-000000002a"
      : "it belongs to the keyspace, which has no --namespace";
  throw new CliFailure("usage", `Cannot find the transaction ${printable(arg.slice(0, 64))}: ${reason}`, {
    next: clusterHint("tx list"),
  });
}

const LISTED_MAX = 5;

/** Requests for the keys of a tablet without a leader block, and listings are incomplete. Undefined: there is none. */
async function unavailableTablets(client: ApiClient): Promise<Advice | undefined> {
  const { tablets } = await client.call(tabletRoutes.list);
  const unavailable = tablets.filter(({ leader }) => leader === null).map(({ tablet }) => tablet);
  if (unavailable.length === 0) return undefined;
  const named = unavailable.slice(0, LISTED_MAX).join(", ") + (unavailable.length > LISTED_MAX ? ", …" : "");
  const subject =
    unavailable.length === 1
      ? `tablet ${named} has`
      : `${unavailable.length} of ${tablets.length} tablets (${named}) have`;
  return { problem: `${subject} no leader`, next: `${clusterHint("tablet list")} shows their nodes` };
}
