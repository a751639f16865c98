/** `althing.start`, `althing.signal` and `althing.cancel`, and the functions that an engine calls for its steps. */
import type { MessageRequest, SagaCall, SqlSagas, StartRequest, StepRequest } from "../contract/sql-sagas.ts";
import type { SessionFunction } from "../query/query-plan.ts";
import { notSupported } from "../sql-error.ts";
import { Interval, type SqlValue } from "../values/sql-value.ts";
import { type Arguments, althingFunction } from "./althing-function.ts";
import { warn } from "./notices.ts";
import { sagaCallOf, sagasOf, throwAsSqlError } from "./saga-writes.ts";
import type { SessionExecution } from "./session-context.ts";
import { restricted } from "./session-roles.ts";
import { checkSideEffects } from "./side-effects.ts";
import { checkWritable } from "./statement-permissions.ts";
import { wallMsOf } from "./wall-micros.ts";

type Work = (sagas: SqlSagas, call: SagaCall, args: Arguments, execution: SessionExecution) => Promise<SqlValue>;

/** `isForEngine`: only an engine calls it, on a connection that its application has chosen. */
const sagaFunction = (signature: string, work: Work, isForEngine = false): SessionFunction =>
  althingFunction(signature, async (execution, args) => {
    const { owner, block } = execution;
    const name = `althing.${signature.slice(0, signature.indexOf("("))}()`;
    checkWritable(owner, block, name);
    // A schema change may evaluate an expression several times for one row.
    if (execution.sequences !== undefined) throw notSupported(`${name} in a schema change`);
    if (owner.roles.isRestricted) throw restricted(`call ${name}`);
    if (!isForEngine) checkSideEffects(owner, name);
    return await work(await sagasOf(owner), sagaCallOf(execution), args, execution).catch(throwAsSqlError);
  });

const engineFunction = (signature: string, work: Work): SessionFunction => sagaFunction(signature, work, true);

const textOf = (value: SqlValue | undefined): string | undefined => (typeof value === "string" ? value : undefined);
const numberOf = (value: SqlValue | undefined): number | undefined => (typeof value === "number" ? value : undefined);

/** A month counts as 30 days, and a day as 24 hours. */
const millisecondsOf = ({ months, days, micros }: Interval): number =>
  (months * 30 + days) * 86_400_000 + Number(micros) / 1_000;

function startRequestOf(args: Arguments, isEncoded: boolean): StartRequest {
  const { saga, input, id, queue, delay, start_at: startAt, priority, key, namespace, version } = args;
  return {
    namespace: textOf(namespace),
    saga: textOf(saga) ?? "",
    version: numberOf(version),
    input: textOf(input),
    isEncoded,
    traceparent: textOf(args["traceparent"]),
    id: textOf(id),
    queue: textOf(queue),
    key: textOf(key),
    priority: numberOf(priority),
    delayMs: delay instanceof Interval ? millisecondsOf(delay) : undefined,
    startAt: typeof startAt === "bigint" ? Math.floor(wallMsOf(startAt)) : undefined, // so that now() is due
  };
}

/** Like `pg_cancel_backend`, it warns and returns false if the target is gone, so that a trigger does not fail. */
const sender =
  (type: MessageRequest["type"]): Work =>
  async (sagas, call, { run, name, reason, data, id, namespace }, { owner }) => {
    const problem = await sagas.send(call, {
      type,
      namespace: textOf(namespace),
      run: textOf(run) ?? "",
      name: textOf(name ?? reason) ?? "it was cancelled",
      data: textOf(data),
      id: textOf(id),
    });
    if (problem !== undefined) warn(owner, "01000", problem);
    return problem === undefined;
  };

const stepOf = ({ namespace, worker, run, path }: Arguments): StepRequest => ({
  namespace: textOf(namespace),
  worker: textOf(worker) ?? "",
  run: textOf(run) ?? "",
  path: textOf(path) ?? "",
});

const START_OPTIONS =
  "id? text, queue? text, delay? interval, start_at? timestamptz, priority? int4, key? text, namespace? text, version? int4, traceparent? text";
/** Enough for the id of the run that an event has started, which begins those of its children. */
const ORIGIN_CHARS_MAX = 64;
const STEP = "namespace text, worker text, run text, path text";

export const sagaFunctions: readonly SessionFunction[] = [
  sagaFunction(`start(saga text, input? jsonb, ${START_OPTIONS}) text`, (sagas, call, args) =>
    sagas.start(call, startRequestOf(args, false)),
  ),
  sagaFunction("signal(run text, name text, data? jsonb, id? text, namespace? text) bool", sender("signal")),
  sagaFunction("cancel(run text, reason? text, namespace? text) bool", sender("cancel")),
  // For `engine.start(…, { tx })`.
  engineFunction(`start_encoded(saga text, input? text, ${START_OPTIONS}) text`, (sagas, call, args) =>
    sagas.start(call, startRequestOf(args, true)),
  ),
  // For `ctx.sql`.
  engineFunction(`begin_step(${STEP}, timeout_ms int4, origin? text) text`, async (sagas, call, args, { block }) => {
    // A worker that is suspended must not keep its locks from the next owner of the run.
    block.idleLimitMs = Math.max(1, numberOf(args["timeout_ms"]) ?? 0);
    const record = await sagas.beginStep(call, stepOf(args));
    // Only with the permission: an origin can park the runs that the transaction causes.
    block.origin = (textOf(args["origin"]) ?? stepOf(args).run).slice(0, ORIGIN_CHARS_MAX);
    return record ?? null;
  }),
  engineFunction(`end_step(${STEP}, record text, first_entry? int8, entries? text) void`, async (sagas, call, args) => {
    const { record, first_entry: from, entries } = args;
    const row = typeof entries === "string" ? { from: from === null ? Number.NaN : Number(from), entries } : undefined;
    sagas.endStep(call, stepOf(args), textOf(record) ?? "", row);
    return "";
  }),
];
