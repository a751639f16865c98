/**
 * `althing/saga`: durable workflows, written as async functions that survive crashes.
 *
 * ```ts
 * import { start } from "althing";
 * import { SagaAbort, openEngine, saga } from "althing/saga";
 *
 * const order = saga("order", async (ctx, order: Order) => {
 *   await ctx.step("reserve", ({ key }) => stock.reserve(order, key), {
 *     compensate: ({ key }) => stock.release(order, key),
 *   });
 *   await ctx.step("charge", ({ key }) => bank.charge(order, key), {
 *     compensate: ({ key }) => bank.refund(order, key),
 *   });
 *   return await ctx.step("ship", ({ key }) => shipping.send(order, key));
 * });
 *
 * await using node = await start({ dir: "data" });
 * await using engine = await openEngine(node, { sagas: [order] });
 * const run = await engine.start(order, { item: "chair" }, { id: "order-17" });
 * console.log(await run.result());
 * ```
 *
 * The guide is `docs/guide/sagas.md`.
 */

import { AlthingError, messageOf } from "./base/errors.ts";
import type { NodeId } from "./base/ids.ts";
import { checkKnownOptions, isAtLeast } from "./base/known-options.ts";
import { notify } from "./base/notify.ts";
import { credentialsByEndpoints } from "./client/credentials.ts";
import { loadTracing } from "./client/sagas/open-telemetry.ts";
import { type JournalAddress, standbyHeartbeat } from "./client/sagas/standby-heartbeat.ts";
import { subscribersByNode, subscribeSagas } from "./client/sagas/subscribe-sagas.ts";
import { internalDatabase } from "./database/database.ts";
import type { Database } from "./database/database-api.ts";
import type { Sql } from "./database/sql-api.ts";
import { attemptScope } from "./host/attempt-scope.ts";
import { cronCalendar } from "./host/cron-calendar.ts";
import { expectRejection } from "./host/expected-rejections.ts";
import { NodeClock } from "./host/node-clock.ts";
import { NodeProcesses } from "./host/node-processes.ts";
import { NodeRandom } from "./host/node-random.ts";
import { NodeOutbound, type NodeOutboundOptions } from "./host/outbound/node-outbound.ts";
import { PgLink } from "./host/postgres/pg-link.ts";
import { SagaJobs } from "./jobs/cluster/saga-jobs.ts";
import type { Clock } from "./ports/clock.ts";
import { type WaitOptions, waitOptionNames, withDeadline } from "./ports/deadline.ts";
import type * as api from "./saga/engine/engine-api.ts";
import { type JobRunner, noJobsIn } from "./saga/run/job-step.ts";
import {
  type EngineSettings,
  EVICT_AFTER_MS,
  RETENTION_MS,
  type SagaEvent,
  SHUTDOWN_TIMEOUT_MS,
} from "./saga/engine/engine-options.ts";
import { checkQueues } from "./saga/engine/queues.ts";
import { SagaEngine } from "./saga/engine/saga-engine.ts";
import { parseAllowPrivate, parseSecrets } from "./saga/http/http-settings.ts";
import { Participants } from "./saga/http/participants.ts";
import type { Journal } from "./saga/journal.ts";
import { DatabaseJournal } from "./saga/journals/database-journal.ts";
import { type Home, type HomeKeyspace, NodeHome } from "./saga/journals/home.ts";
import { PostgresJournal } from "./saga/journals/postgres/postgres-journal.ts";
import { prepareTables } from "./saga/journals/postgres/tables.ts";
import { checkNamespace, DEFAULT_NAMESPACE } from "./saga/namespace.ts";
import { stackOf } from "./saga/run/failure-stacks.ts";

export { AlthingError, type ErrorCode, errors } from "./base/errors.ts";
export type { AttributeChanges, Attributes } from "./saga/attributes.ts";
export type {
  Action,
  Approval,
  ApprovalOptions,
  AtomicManager,
  Attempt,
  ClusterSqlOptions,
  ForwardContext,
  ForwardOptions,
  HttpOptions,
  JobStepOptions,
  LockOptions,
  RetryOptions,
  Saga,
  SagaContext,
  StandardSchema,
  StepOptions,
  TxStepOptions,
  Undo,
} from "./saga/context.ts";
export type { ListRunsOptions, SagaEngine } from "./saga/engine/engine-api.ts";
export type { Limits, QueueOptions, Rate, SagaEvent, Schedule, StartRunOptions } from "./saga/engine/engine-options.ts";
export type { ForkOptions } from "./saga/engine/fork.ts";
export type { RunFilter } from "./saga/engine/run-filter.ts";
export type { ApprovalDecision, Run } from "./saga/engine/run-handle.ts";
export type { RunUpdate, StreamOptions } from "./saga/engine/run-stream.ts";
export type { Entry } from "./saga/entry.ts";
export type { BucketSource, FileEvent, TableEvent, TableSource } from "./saga/event-source.ts";
export { Cancelled, RetryLater, SagaAbort, StepFailed } from "./saga/failure.ts";
export type { JobStepResult } from "./saga/job-settings.ts";
export type { RunView } from "./saga/journal.ts";
export type { RunStatus } from "./saga/run/run-events.ts";
export { type SagaOptions, saga } from "./saga/saga.ts";
export type { OverlapPolicy, ScheduleView } from "./saga/schedules/schedule-rows.ts";
export type { ListSchedulesOptions, NewSchedule, ScheduleChanges, Schedules } from "./saga/schedules/schedules.ts";
export type { ListedStep, StepResults } from "./saga/step-list.ts";
export type { TimelineRow } from "./saga/timeline.ts";

/**
 * Where the journal is stored: in the cluster of a node (`start`) or client (`connect`), or in the PostgreSQL database
 * with this URL, which requires the `pg` package.
 */
export type JournalSource =
  { readonly db: Database; readonly sql?: Sql; readonly endpoints?: readonly string[] } | string;

/** The members that an embedded node has and a client lacks. */
interface Embedded {
  readonly keyspace: HomeKeyspace;
  status(): Promise<{ readonly id: NodeId }>;
}

export interface HttpSettings extends NodeOutboundOptions {
  /** Shared secrets by origin, such as `https://bank.example`. Requests to that origin are signed. */
  readonly secrets?: Readonly<Record<string, string>>;
}

export interface EngineOptions extends Partial<Omit<EngineSettings, "onAttempt" | "purges" | "timings">>, WaitOptions {
  /** For `ctx.http`. */
  readonly http?: HttpSettings;
  /**
   * Each namespace has its own runs, workers, locks and queues, and its own permissions. Only for a journal in a
   * cluster. Default `default`.
   */
  readonly namespace?: string;
  /** Creates OpenTelemetry spans, if `@opentelemetry/api` is installed. Default true. */
  readonly tracing?: boolean;
}

const known = [
  "sagas",
  "maxRuns",
  "evictAfterMs",
  "retentionMs",
  "shutdownTimeoutMs",
  "onEvent",
  "queues",
  "schedules",
  "http",
  "namespace",
  "tracing",
  ...waitOptionNames,
] as const satisfies readonly (keyof EngineOptions)[];
const RUNS_MAX = 10_000;

/**
 * Opens an engine in this process. Until it is closed, it keeps the process alive and executes runs of `sagas`,
 * including runs that other processes started or abandoned. Fails with `AlthingError` REQUEST_INVALID or CONFIG_INVALID
 * for invalid arguments, or with the error of a journal that stays unavailable for a minute. `signal` and `timeoutMs`
 * cancel only this call, not the engine that it has returned.
 */
export async function openEngine(source: JournalSource, settings: EngineOptions = {}): Promise<api.SagaEngine> {
  checkKnownOptions("open the engine", settings, known);
  const clock = new NodeClock({ keepsAlive: true });
  return await withDeadline(clock, "open the engine", settings, (signal) => open(source, settings, clock, signal));
}

async function open(
  source: JournalSource,
  settings: EngineOptions,
  clock: Clock,
  signal: AbortSignal | undefined,
): Promise<api.SagaEngine> {
  if (typeof source !== "string" && source?.db === undefined) {
    throw new AlthingError("REQUEST_INVALID", "Cannot open the engine: pass a node, a client or a postgres:// URL");
  }
  const { sagas = [], maxRuns = RUNS_MAX, retentionMs = RETENTION_MS, onEvent: listener = warner() } = settings;
  // A listener that throws must not interrupt the engine, and belongs to no step.
  const onEvent: typeof listener = (event) => notify(() => attemptScope.within("", () => listener(event)));
  const { queues = {}, schedules = [], http = {}, shutdownTimeoutMs = SHUTDOWN_TIMEOUT_MS } = settings;
  checkKnownOptions("open the engine: http", http, ["secrets", "allowPrivate"]);
  const secrets = parseSecrets(http.secrets);
  const allowPrivate = parseAllowPrivate(http.allowPrivate);
  const names = sagas.map(({ name, version }) => `${name}, version ${version}`);
  const twice = names.find((name, index) => names.indexOf(name) !== index);
  if (twice !== undefined) {
    throw new AlthingError("REQUEST_INVALID", `Cannot open the engine: the saga ${twice} is there twice`);
  }
  if (!isAtLeast(maxRuns, 1))
    throw new AlthingError("REQUEST_INVALID", "Cannot open the engine: maxRuns must be a number of at least 1");
  if (!isAtLeast(retentionMs, 0))
    throw new AlthingError("REQUEST_INVALID", "Cannot open the engine: retentionMs must be a number of at least 0");
  if (!isAtLeast(shutdownTimeoutMs, 0))
    throw new AlthingError(
      "REQUEST_INVALID",
      "Cannot open the engine: shutdownTimeoutMs must be a number of at least 0",
    );
  if (!["boolean", "undefined"].includes(typeof settings.tracing))
    throw new AlthingError("REQUEST_INVALID", "Cannot open the engine: tracing must be true or false");
  const tracing = settings.tracing === false ? undefined : await loadTracing();
  checkQueues(queues);
  const { evictAfterMs = EVICT_AFTER_MS } = settings;
  if (!isAtLeast(evictAfterMs, 0))
    throw new AlthingError("REQUEST_INVALID", "Cannot open the engine: evictAfterMs must be a number of at least 0");
  const { namespace = DEFAULT_NAMESPACE } = settings;
  checkNamespace(namespace, typeof source === "string");
  const onOverflowed = (saga: string, reason: string): void =>
    onEvent({ type: "subscription-overflowed", saga, reason });
  const subscribe = (some: typeof sagas, until?: AbortSignal): Promise<void> =>
    subscribeSagas(some, { source, address: addressOf(source, namespace), namespace, signal: until, onOverflowed });
  await subscribe(sagas, signal);
  const isWorker = sagas.length > 0;
  const home = isWorker && namespace === DEFAULT_NAMESPACE ? await homeOf(source, clock, onEvent) : undefined;
  const journal = await journalOf(source, { home, namespace, isWorker });
  const services = {
    participants: new Participants(new NodeOutbound({ allowPrivate }), clock, secrets, tracing),
    jobs: jobsOf(source),
    tracing,
    attempts: attemptScope,
    expectRejection,
    stackOf,
    cluster:
      typeof source === "string"
        ? undefined
        : { sql: source.sql, namespace, branch: internalDatabase(source.db).branch },
  };
  const address = sagas.length === 0 ? undefined : addressOf(source, namespace);
  const standby = address === undefined ? undefined : standbyHeartbeat(address, onEvent);
  const ports = {
    journal,
    standby,
    clock,
    random: new NodeRandom(),
    processes: new NodeProcesses(),
    calendar: cronCalendar,
    services,
  };
  const engine = new SagaEngine(
    ports,
    {
      sagas,
      maxRuns,
      evictAfterMs,
      retentionMs,
      shutdownTimeoutMs,
      onEvent,
      queues,
      schedules,
    },
    subscribe,
  );
  try {
    await engine.open(signal);
    signal?.throwIfAborted(); // the caller has given up, and would never close the engine
    return engine;
  } catch (error) {
    await engine.close();
    throw error;
  }
}

async function homeOf(
  source: JournalSource,
  clock: Clock,
  emit: (event: SagaEvent) => void,
): Promise<Home | undefined> {
  if (!isEmbedded(source)) return undefined;
  const failed = (error: unknown): void => emit({ type: "journal-failed", operation: "place its tablet", error });
  return new NodeHome((await source.status()).id, source.keyspace, clock, failed);
}

const isEmbedded = (source: JournalSource): source is JournalSource & Embedded =>
  typeof source !== "string" && "keyspace" in source && "status" in source;

/** For a second connection. Undefined: the source is a bare database, a node without a port or a custom journal. */
function addressOf(source: JournalSource, namespace: string): JournalAddress | undefined {
  if (typeof source === "string") return { postgres: source };
  const urls = source.endpoints ?? [];
  return urls.length === 0 ? undefined : { urls, namespace, credentials: credentialsByEndpoints.get(urls) };
}

function jobsOf(source: JournalSource): JobRunner | undefined {
  const urls = typeof source === "string" ? [] : (source.endpoints ?? []);
  const credentials = credentialsByEndpoints.get(urls);
  if (credentials?.branch !== undefined) return noJobsIn(credentials.branch);
  return urls.length === 0 ? undefined : new SagaJobs({ urls, credentials });
}

async function journalOf(
  source: JournalSource,
  {
    home,
    namespace,
    isWorker,
  }: { readonly home: Home | undefined; readonly namespace: string; readonly isWorker: boolean },
): Promise<Journal> {
  if (typeof source !== "string") {
    const db = internalDatabase(source.db);
    const address = subscribersByNode.has(source) || isEmbedded(source) ? undefined : addressOf(source, namespace);
    if (address === undefined || "postgres" in address) return new DatabaseJournal(db, home, namespace);
    const { NodeJournal } = await import("./client/sagas/node-journal.ts");
    return new NodeJournal(db, { ...address, isWorker });
  }
  if (!source.includes("://") || source.startsWith("http")) {
    const next = 'for a cluster, pass `await connect(endpoints)` of "althing/client"';
    throw new AlthingError("CONFIG_INVALID", `Cannot open the engine: a string must be a postgres:// URL; ${next}`);
  }
  const link = await PgLink.open(source);
  try {
    await prepareTables(link);
    return new PostgresJournal(link);
  } catch (error) {
    await link.close();
    throw error;
  }
}

/**
 * A failed write is retried five times per second, and all runs of the process are blocked meanwhile. Warns once for
 * each cause that is not transient.
 */
function warner(): (event: SagaEvent) => void {
  let last = "";
  return (event) => {
    warn(event);
    if (event.type !== "journal-failed" || event.operation !== "write") return;
    const { error } = event;
    if (error instanceof AlthingError && error.retry !== "never" && error.code !== "DISK_FULL") return;
    const reason = messageOf(error);
    if (reason !== last)
      process.emitWarning(`The runs of this process wait until their journal can be written: ${reason}`, "AlthingSaga");
    last = reason;
  };
}

/** Events that need an operator must be visible, even if the application did not subscribe to events. */
function warn(event: SagaEvent): void {
  if (event.type === "worker-full") {
    const next = "others wait until some of them have ended, or for another process; maxRuns changes that";
    process.emitWarning(`This process has ${event.runs} runs, and takes no more: ${next}`, "AlthingSaga");
  }
  if (event.type === "heartbeat-thread-failed") {
    const reason = event.error instanceof Error ? event.error.message : String(event.error);
    process.emitWarning(
      `Steps must not block the event loop, because the heartbeat thread failed: ${reason}`,
      "AlthingSaga",
    );
  }
  if (event.type === "subscription-overflowed")
    process.emitWarning(`No event starts the saga ${event.saga}: ${event.reason}`, "AlthingSaga");
  if (event.type === "saga-redefined") {
    const next = "its runs execute the registered one; after a reload, call engine.register(sagas)";
    process.emitWarning(
      `The saga ${event.saga}, version ${event.version}, has two definitions: ${next}`,
      "AlthingSaga",
    );
  }
  if (event.type === "journal-corrupt")
    process.emitWarning(`The journal has a corrupt row: ${event.message}`, "AlthingSaga");
  const state = needsOperator[event.type];
  if (state === undefined || !("run" in event)) return;
  const message = `The run ${event.run} of the saga ${event.saga} ${state}: ${event.reason}`;
  if ("stack" in event) process.emitWarning(message, { type: "AlthingSaga", detail: event.stack });
  else process.emitWarning(message, "AlthingSaga");
}

const needsOperator: Readonly<Partial<Record<SagaEvent["type"], string>>> = {
  "run-parked": "is parked",
  "run-stuck": "is stuck",
  "run-unserved": "waits",
  "decision-dropped": "has dropped a decision",
  "schedule-failed": "was not started by its schedule",
};
