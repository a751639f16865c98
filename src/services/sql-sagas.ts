/**
 * Sagas for SQL: starts, messages and step records that commit with a SQL transaction (design/sagas.md#sagas-and-sql).
 * Leaves  savepoints and retries to `sql/execution/saga-writes.ts`, permissions to `saga-access.ts`.
 *
 * sql-sagas/reserved-id. A start with a given id locks that id when it is called, as an insert locks a unique key. So
 *     its outcome is known then, and the commit cannot find another run there.
 * sql-sagas/both-users. A call needs the permission of the client, and that of the current user if it is another one.
 *     Neither SET ROLE nor SECURITY DEFINER adds a permission on sagas.
 * sql-sagas/granted-start. A start needs neither if GRANT allows it to the current user, as for a table. A narrowed
 *     token must still include it.
 * sql-sagas/permitted-at-commit. The commit checks the permissions of each call again, so an open transaction cannot
 *     change runs after a revocation.
 * sql-sagas/step-once. The transaction of a step commits only together with the step's record, only if there was none,
 *     and only while its worker is live (saga-journal/fenced).
 */
import type { Authorizer } from "../access/authorizer.ts";
import { ANY, NODE } from "../access/principal.ts";
import { AlthingError, hasCode, messageOf } from "../base/errors.ts";
import { checkShapesInSlices } from "../base/json-depth.ts";
import { parseInPieces } from "../base/json-pieces.ts";
import type { Steps } from "../base/slices.ts";
import type { Database } from "../database/database.ts";
import type { Key } from "../database/database-key.ts";
import { parseJson } from "../formats/text/json-lines.ts";
import type { Clock } from "../ports/clock.ts";
import type { Random } from "../ports/random.ts";
import { admissionOf } from "../saga/admission/start-options.ts";
import { depthOfStart } from "../saga/chain-depth.ts";
import { toBeUndone } from "../saga/engine/queue-slots.ts";
import type { JsonValue } from "../saga/entry.ts";
import { cut, invalid } from "../saga/failure.ts";
import { type InboxMessage, LATEST_VERSION, type RunHeader } from "../saga/journal.ts";
import { getText, key, putText } from "../saga/journals/journal-rows.ts";
import {
  endedError,
  hasEnded,
  isSuspended,
  PAYLOAD_CHARS_MAX,
  runEndedError,
  unknownRunError,
} from "../saga/journals/journal-rules.ts";
import { isCorrupt, readRuns } from "../saga/journals/run-rows.ts";
import { headerIn, type JournalTransaction, resumeIn, sendIn, startIn } from "../saga/journals/run-writes.ts";
import { DEFAULT_NAMESPACE } from "../saga/namespace.ts";
import { decodePayload, isSamePayload } from "../saga/payload.ts";
import { encodeInSlices } from "../saga/payload-slices.ts";
import { increasingClock, newRunId } from "../saga/run-ids.ts";
import { checkName } from "../saga/saga.ts";
import { ID_BYTES_MAX, isCount, isId, optional } from "../saga/stored-data.ts";
import { isTraceparent } from "../saga/tracing.ts";
import type * as sql from "../sql/contract/sql-sagas.ts";
import { quoteIdentifier } from "../sql/functions/quote.ts";
import { SqlError } from "../sql/sql-error.ts";
import { inTurns } from "./received-payloads.ts";
import { type PermittedRuns, SagaAccess } from "./saga-access.ts";
import { committingJournal, rowReader } from "./sql-journal-rows.ts";
import { SqlRunViews } from "./sql-run-views.ts";

/** The approximate memory of a deferred write, without its payload. */
const WRITE_BYTES = 1_500;
/** A record is the JSON string of a payload, in which each character may be escaped. */
const RECORD_CHARS_MAX = 2 * PAYLOAD_CHARS_MAX + 2;

interface DeferredStart extends sql.DeferredWrite {
  readonly header: RunHeader;
}

export interface SqlSagaPorts {
  readonly clock: Clock;
  readonly random: Random;
}

export class NodeSqlSagas implements sql.SqlSagas {
  readonly #sagas: SagaAccess;
  readonly #access: Authorizer;
  readonly #ports: SqlSagaPorts;
  readonly #now: () => number;

  constructor(db: Database, access: Authorizer, ports: SqlSagaPorts) {
    this.#sagas = new SagaAccess(db, access);
    this.#access = access;
    this.#ports = ports;
    this.#now = increasingClock(ports.clock);
  }

  async start(call: sql.SagaCall, request: sql.StartRequest): Promise<string> {
    const { namespace = DEFAULT_NAMESPACE, saga } = request;
    const header = await this.#headerOf(call, request);
    const { id } = header;
    const permitted = this.#permitted(call, namespace);
    const begin = () =>
      Promise.all(permitted.map((runs) => runs.beginStart(header))).catch((error: unknown) => {
        throw hasCode(error, "ACCESS_DENIED") ? startDenial(error, call, namespace, header) : error;
      });
    const confirmGrant = async (): Promise<void> => {
      await this.#access.refreshFor(call.principal ?? NODE); // saga-access/current-at-start
      if (!this.#isGranted(call, namespace, header)) await begin();
    };
    const confirmations = this.#isGranted(call, namespace, header) ? [confirmGrant] : await begin();
    for (const runs of permitted) await runs.requireId(id);
    const other = request.id === undefined ? undefined : await reserved(call, namespace, id);
    if (other !== undefined) {
      if (other.saga === saga && isSamePayload(other.input, header.input)) return id;
      const what = other.saga === saga ? "with another input" : "of another saga";
      const reason = `the id ${id} belongs to a run ${what}; nothing was started; use another id`;
      throw new AlthingError("CONFLICT", `Cannot start the saga ${saga}: ${reason}`);
    }
    const start: DeferredStart = {
      header,
      name: startName(namespace, id),
      order: `1 ${namespace} ${header.key ?? ""}\0${header.queue ?? saga}`,
      bytes: WRITE_BYTES + 2 * (header.input?.length ?? 0),
      apply: async (rows) => {
        for (const confirm of confirmations) await confirm(); // sql-sagas/permitted-at-commit
        const journal = committingJournal(rows, namespace, false, (worker) => permitted[0].notify(worker));
        await startIn(journal, header, true); // sql-sagas/reserved-id
      },
    };
    call.defer(start);
    return id;
  }

  /** sql-sagas/granted-start. As in saga-access/by-queue, a start in a queue needs the whole namespace. */
  #isGranted(call: sql.SagaCall, namespace: string, header: RunHeader): boolean {
    const { principal = NODE } = call;
    const names = grantsFor(namespace, header);
    if (!call.grantedSagas().some((name) => names.includes(name))) return false;
    const isWithinToken = (name: string): boolean =>
      this.#access.isWithinRestrictions(principal, "start", { type: "saga", name });
    return this.#access.isAuthenticated(principal) && names.some(isWithinToken);
  }

  async #headerOf({ principal, origin }: sql.SagaCall, request: sql.StartRequest): Promise<RunHeader> {
    const { saga, version, input, isEncoded, traceparent } = request;
    const createdMs = this.#now();
    const id = request.id ?? newRunId(this.#ports.random, createdMs);
    checkName("start a run", saga, "the name of its saga");
    const doing = `start the saga ${saga}`;
    checkName(doing, id, "the id of its run");
    if (version !== undefined && version < 1) throw invalid(doing, "version must be at least 1");
    if (!optional(isTraceparent)(traceparent)) throw invalid(doing, "traceparent must be a W3C traceparent header");
    const admission = admissionOf(request, createdMs);
    const depth = depthOfStart(origin, (admission.startMs ?? createdMs) - createdMs); // saga-start/bounded-depth
    return {
      id,
      saga,
      version: version ?? LATEST_VERSION,
      input: await inTurns(payloadOf(doing, input, isEncoded)),
      seed: this.#randomId(12),
      createdMs,
      ...admission,
      ...(depth !== undefined && { depth }),
      ...(principal !== undefined && { startedBy: principal.user }), // saga-access/recorded-user
      ...(traceparent !== undefined && { traceparent }),
      ...(!isEncoded && { isUnchecked: true }),
    };
  }

  async send(call: sql.SagaCall, request: sql.MessageRequest): Promise<string | undefined> {
    const { namespace = DEFAULT_NAMESPACE, run, type } = request;
    const permitted = this.#permitted(call, namespace);
    const message = await this.#messageOf(call, request);
    const started = startedIn(call, namespace, run);
    const reader = rowReader(namespace, (keys) => call.read(keys));
    const [stored] = started !== undefined || !isId(run) ? [] : await readRuns(reader, [run]);
    const header = started ?? stored?.header;
    if (header === undefined) return unknownRunError(cut(run)).message;
    for (const runs of permitted) await runs.requireSignal(header);
    if (stored !== undefined && hasEnded(stored.state.status)) return runEndedError(run, stored.state.status).message;
    call.defer({
      name: `message ${this.#randomId(12)}`,
      order: `2 ${namespace} ${run}`,
      bytes: WRITE_BYTES + 2 * (message.data?.length ?? 0),
      apply: async (rows) => {
        for (const runs of permitted) await runs.requireSignal(header); // sql-sagas/permitted-at-commit
        const journal = committingJournal(rows, namespace, true, (worker) => permitted[0].notify(worker));
        if ((await deliver(journal, header, message)) && type === "cancel")
          rows.afterCommit(() => permitted[0].record(type, run));
      },
    });
    return undefined;
  }

  async #messageOf({ principal }: sql.SagaClient, request: sql.MessageRequest): Promise<InboxMessage> {
    const { type, name, data, id = this.#randomId(12) } = request;
    if (type === "signal") checkName("send a signal", name);
    const doing = `send the signal ${name}`;
    if (!isId(id)) throw invalid(doing, `its id must have 1 to ${ID_BYTES_MAX} bytes`);
    const user = principal?.user; // saga-access/recorded-user
    const payload = await inTurns(payloadOf(doing, data, false));
    return { id, type, name: cut(name), data: payload, sentMs: this.#now(), user };
  }

  async beginStep(call: sql.SagaCall, step: sql.StepRequest): Promise<string | undefined> {
    const { namespace = DEFAULT_NAMESPACE, run, path, worker } = step;
    const permitted = this.#permitted(call, namespace);
    for (const runs of permitted) await runs.requireWork();
    if (!isId(run) || !isId(worker)) throw invalid("begin the step", "its run or its worker is not a valid id");
    const row = key("once", run, path);
    const first = await lockExpecting(undefined, namespace, row, (keys, onTrust) => call.lock(keys, onTrust));
    const reader = rowReader(namespace, (keys) => call.read(keys));
    if (first !== undefined) return await getText(reader, row); // sql-sagas/step-once
    const name = stepName(step);
    if (call.deferred(name) !== undefined) throw invalid(`begin the step ${path}`, "it has begun in this transaction");
    const apply = async (rows: sql.CommitRows): Promise<void> => {
      for (const runs of permitted) await runs.requireWork(); // sql-sagas/permitted-at-commit
      // sql-sagas/step-once
      if (call.deferred(`end ${name}`) === undefined) throw endedEarly(path, "COMMIT");
      const share: Lock = (keys, onTrust) => rows.lock(keys, "share", onTrust);
      const fence = await lockExpecting("live", namespace, key("dispatch", "worker", worker), share);
      if (fence !== "live") throw endedError();
    };
    call.defer({ name, order: "3", bytes: WRITE_BYTES, apply });
    return undefined;
  }

  endStep(call: sql.SagaCall, step: sql.StepRequest, record: string, row?: sql.EntryRow): void {
    const { namespace = DEFAULT_NAMESPACE, run, path } = step;
    const [doing, name] = [`end the step ${path}`, stepName(step)];
    if (call.deferred(name) === undefined || call.deferred(`end ${name}`) !== undefined)
      throw endedEarly(path, "ROLLBACK");
    const chars = record.length + (row?.entries.length ?? 0);
    if (Math.max(record.length, row?.entries.length ?? 0) > RECORD_CHARS_MAX) throw tooLarge(doing);
    if (row !== undefined && !(isCount(row.from) && row.entries !== ""))
      throw invalid(doing, "its entries must not be empty, and need the number of the first");
    const apply = (rows: sql.CommitRows): Promise<void> => {
      const journal = committingJournal(rows, namespace, false, () => undefined);
      putText(journal, key("once", run, path), record);
      if (row === undefined) return Promise.resolve();
      // saga-sql/entries-with-step. The worker may write the same row (saga-batch/same-row)
      const shared = committingJournal(rows, namespace, true, () => undefined);
      return Promise.resolve(putText(shared, key("history", run, "entry", row.from), row.entries));
    };
    call.defer({ name: `end ${name}`, order: "3", bytes: 2 * chars, apply });
  }

  views(...[client, reads, warn]: Parameters<sql.SqlSagas["views"]>): sql.RunViews {
    return new SqlRunViews(reads, (namespace) => this.#permitted(client, namespace), warn);
  }

  /** sql-sagas/both-users. The client's own come first. */
  #permitted({ principal = NODE, role }: sql.SagaClient, namespace: string): [PermittedRuns, ...PermittedRuns[]] {
    const own = this.#sagas.runsOf(principal, namespace);
    return role === undefined ? [own] : [own, this.#sagas.runsOf(this.#access.principalOf(role), namespace)];
  }

  #randomId(bytes: number): string {
    return this.#ports.random.bytes(bytes).toHex();
  }
}

type Lock = sql.SagaCall["lock"];

/** Locks a row and reads it. The commit confirms the `expected` value, so only another one costs a round trip. */
export async function lockExpecting(
  expected: string | undefined,
  namespace: string,
  row: Key,
  lock: Lock,
): Promise<string | undefined> {
  const read = async (onTrust: boolean): Promise<string | undefined> =>
    (await rowReader(namespace, (keys) => lock(keys, onTrust)).getMany([row]))[0];
  return (await read(true)) === expected ? expected : await read(false);
}

/** The names whose grant allows a start, the narrowest last. */
function grantsFor(namespace: string, { saga, queue }: RunHeader): readonly string[] {
  const own = namespace === DEFAULT_NAMESPACE ? [`${namespace}/${saga}`, saga] : [`${namespace}/${saga}`];
  return [ANY, `${namespace}/*`, ...(queue === undefined ? own : [])];
}

/** Adds the GRANT that would allow the start. */
function startDenial(denial: AlthingError, call: sql.SagaCall, namespace: string, header: RunHeader): Error {
  const [names, granted] = [grantsFor(namespace, header), call.grantedSagas()];
  if (names.some((name) => granted.includes(name))) return denial; // the token excludes it
  const { saga, queue } = header;
  const isQueue = grantsFor(namespace, { ...header, queue: undefined }).some((name) => granted.includes(name));
  const reason = `the grant of this saga does not allow a start in the queue ${queue}`;
  const grant = `GRANT EXECUTE ON ROUTINE althing_saga.${quoteIdentifier(names.at(-1) ?? ANY)} TO ${quoteIdentifier(call.user)}`;
  return new SqlError("42501", isQueue ? `Cannot start the saga ${saga}: ${reason}` : denial.message, {
    hint: `An administrator can allow it${queue === undefined ? "" : ", with all sagas of the namespace"}: ${grant};`,
  });
}

const startName = (namespace: string, id: string): string => `start ${namespace} ${id}`;
const stepName = ({ namespace, worker, run, path }: sql.StepRequest): string =>
  `step ${JSON.stringify([namespace, worker, run, path])}`;

/** The run that this transaction has started under the id. */
const startedIn = (call: sql.SagaCall, namespace: string, id: string): RunHeader | undefined =>
  (call.deferred(startName(namespace, id)) as DeferredStart | undefined)?.header; // only a start has such a name

/** sql-sagas/reserved-id. Resolves with the run that has the id. */
async function reserved(call: sql.SagaCall, namespace: string, id: string): Promise<RunHeader | undefined> {
  const started = startedIn(call, namespace, id);
  if (started !== undefined) return started;
  const reader = rowReader(namespace, (keys) => call.reserve(keys));
  return await headerIn(reader, id);
}

/** False if the run has ended since the call. The message then counts as one that the run has not waited for. */
async function deliver(journal: JournalTransaction, { id, seed }: RunHeader, message: InboxMessage): Promise<boolean> {
  const [run] = await readRuns(journal, [id]);
  if (run?.header.seed !== seed || hasEnded(run.state.status)) return false;
  await sendIn(journal, id, message);
  if (message.type !== "cancel" || isCorrupt(run)) return true;
  const [current = run] = await readRuns(journal, [id]);
  if (isSuspended(current.state.status)) await resumeIn(journal, id, toBeUndone(id));
  return true;
}

/** Converts JSON to the journal's form, which escapes the property `$type`. `isEncoded`: it has that form. */
function* payloadOf(doing: string, json: string | undefined, isEncoded: boolean): Steps<JsonValue> {
  if (json === undefined) return undefined;
  if (json.length > 2 * PAYLOAD_CHARS_MAX) throw tooLarge(doing); // `jsonb` is printed with spaces
  yield* checkShapesInSlices(doing, json);
  let text: JsonValue;
  try {
    const value = yield* parseInPieces(json, isEncoded ? JSON.parse : (piece) => parseJson(piece, BigInt));
    text = yield* encodeInSlices(value, PAYLOAD_CHARS_MAX, isEncoded);
    if (isEncoded && (text?.length ?? 0) <= PAYLOAD_CHARS_MAX) decodePayload(text); // checks its tags
  } catch (error) {
    throw invalid(doing, `its JSON cannot be stored: ${messageOf(error)}`);
  }
  if (text !== undefined && text.length > PAYLOAD_CHARS_MAX) throw tooLarge(doing);
  return text;
}

const endedEarly = (path: string, statement: string): SqlError =>
  new SqlError("2D000", `Cannot commit the step ${path}: its function has ended the transaction; remove ${statement}`);

function tooLarge(doing: string): AlthingError {
  const reason = `its JSON has too many characters; at most ${PAYLOAD_CHARS_MAX} are allowed`;
  return new AlthingError("REQUEST_TOO_LARGE", `Cannot ${doing}: ${reason}`);
}
