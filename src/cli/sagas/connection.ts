/** The saga engine of the command line. It can manage all runs, and executes only the sagas that it is given. */
import { Deferred } from "../../base/deferred.ts";
import { clock } from "../../client/clock.ts";
import { openRemoteTransactions } from "../../client/remote-database.ts";
import { NodeJournal } from "../../client/sagas/node-journal.ts";
import { type JournalAddress, standbyHeartbeat } from "../../client/sagas/standby-heartbeat.ts";
import { remoteSqlSessions } from "../../client/sql/remote-sql.ts";
import { openSql } from "../../client/sql/sql.ts";
import { openDatabase } from "../../database/database.ts";
import { attemptScope } from "../../host/attempt-scope.ts";
import { cronCalendar } from "../../host/cron-calendar.ts";
import { expectRejection } from "../../host/expected-rejections.ts";
import { NodeRandom } from "../../host/node-random.ts";
import { NodeOutbound } from "../../host/outbound/node-outbound.ts";
import { PgLink } from "../../host/postgres/pg-link.ts";
import { SagaJobs } from "../../jobs/cluster/saga-jobs.ts";
import { withDeadline } from "../../ports/deadline.ts";
import type { Random } from "../../ports/random.ts";
import { RETENTION_MS, type SagaEvent } from "../../saga/engine/engine-options.ts";
import { SagaEngine } from "../../saga/engine/saga-engine.ts";
import { Participants } from "../../saga/http/participants.ts";
import type { Journal } from "../../saga/journal.ts";
import { PostgresJournal } from "../../saga/journals/postgres/postgres-journal.ts";
import { prepareTables } from "../../saga/journals/postgres/tables.ts";
import { checkNamespace, DEFAULT_NAMESPACE } from "../../saga/namespace.ts";
import type { RunServices } from "../../saga/run/run-services.ts";
import type { AnySaga } from "../../saga/saga.ts";
import type { ClientOptions, CommandContext } from "../context.ts";
import { endpointsOf } from "../endpoints.ts";

export interface ExecutionOptions {
  readonly sagas: readonly AnySaga[];
  /** Whether `ctx.http` may reach this machine and its network. */
  readonly allowPrivate: boolean;
}

interface SagaOptions extends ClientOptions {
  readonly namespace?: string;
}

type SagaWork = (engine: SagaEngine, journal: Pick<Journal, "pendingSignals">) => Promise<void>;

const RUNS_MAX = 10_000;
const NOTE_MS = 2_000;

/** `--timeout` limits all of the work, including the connection. */
export async function withSagas(
  context: CommandContext,
  options: SagaOptions,
  work: SagaWork,
  execution: ExecutionOptions = { sagas: [], allowPrivate: false },
): Promise<void> {
  const action = "confirm that the command has completed";
  await withDeadline(clock, action, { timeoutMs: options.timeout }, (deadline) => {
    const signal = deadline === undefined ? context.signal : AbortSignal.any([context.signal, deadline]);
    return withEngine({ ...context, signal }, options, work, execution);
  });
}

async function withEngine(
  context: CommandContext,
  options: SagaOptions,
  work: SagaWork,
  { sagas, allowPrivate }: ExecutionOptions,
): Promise<void> {
  const random = new NodeRandom();
  const { journal, address, cluster, close } = await openJournal(context, options, random, sagas.length > 0);
  const participants = new Participants(new NodeOutbound({ allowPrivate }), clock);
  const onEvent = (event: SagaEvent): void => {
    if (event.type === "run-stuck") context.output.note(`${event.run} is stuck: ${event.reason}`);
  };
  const standby = sagas.length === 0 ? undefined : standbyHeartbeat(address, onEvent);
  const jobs = "postgres" in address ? undefined : new SagaJobs(address);
  const engine = new SagaEngine(
    {
      journal,
      standby,
      clock,
      random,
      calendar: cronCalendar,
      services: { participants, jobs, cluster, attempts: attemptScope, expectRejection },
    },
    { sagas, maxRuns: RUNS_MAX, retentionMs: RETENTION_MS, purges: false, onEvent },
  );
  // Ctrl-C or the timeout ends the wait for a result. Closing the engine releases its runs.
  const stopped = new Deferred<never>();
  const stop = (): void => stopped.reject(context.signal.reason);
  try {
    await engine.open();
    context.signal.throwIfAborted();
    context.signal.addEventListener("abort", stop, { once: true });
    await Promise.race([work(engine, journal), stopped.promise]);
  } finally {
    context.signal.removeEventListener("abort", stop);
    const waiting = clock.timer(NOTE_MS, () => {
      if (sagas.length > 0) context.output.note("Waiting for the steps in progress. Ctrl-C stops without them");
    });
    await engine.close().finally(() => waiting.cancel());
    await close();
  }
}

interface OpenJournal {
  readonly journal: Journal;
  readonly address: JournalAddress;
  readonly cluster?: RunServices["cluster"];
  readonly close: () => Promise<void>;
}

/** Opens the journal in the cluster, or in PostgreSQL for a `postgres://` endpoint. The engine closes it. */
async function openJournal(
  context: CommandContext,
  options: SagaOptions,
  random: Random,
  isWorker: boolean,
): Promise<OpenJournal> {
  const url = options.endpoints ?? context.env["ALTHING_ENDPOINTS"] ?? "";
  const isInPostgres = /^postgres(ql)?:/.test(url);
  const usual = context.env["ALTHING_SAGA_NAMESPACE"] ?? "";
  // An empty flag is an error: it may come from an unset variable, and must not select another namespace.
  const namespace = options.namespace ?? (usual === "" ? DEFAULT_NAMESPACE : usual);
  checkNamespace(namespace, isInPostgres);
  if (isInPostgres) {
    const postgres = await PgLink.open(url);
    await prepareTables(postgres);
    return { journal: new PostgresJournal(postgres), address: { postgres: url }, close: () => Promise.resolve() };
  }
  const { urls, credentials } = endpointsOf(context, options);
  const transactions = await openRemoteTransactions(urls, credentials);
  const address = { urls, credentials, namespace };
  const journal = new NodeJournal(openDatabase(transactions, { clock, random }), { ...address, isWorker });
  const sessions = remoteSqlSessions(urls, {}, credentials);
  const close = (): Promise<void> => {
    transactions.close();
    return sessions.end();
  };
  return { journal, address, cluster: { sql: openSql(sessions, { clock, random }), namespace }, close };
}
