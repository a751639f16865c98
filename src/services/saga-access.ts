/**
 * The runs of one namespace, as one principal may use them (design/transactions.md#reserved-rows).
 *
 * A permission names `NAMESPACE/SAGA`, `NAMESPACE/*` or `*`. In the default namespace the saga's name alone suffices.
 * `work` applies to whole namespaces, and includes the other actions there.
 *
 * saga-access/by-name. Starting, signaling and reading need the permission on the run's saga. A run that the principal
 *     may not read is absent from all results.
 * saga-access/same-run. A message or a resumption reaches only the run whose permission was checked, and not a later
 *     run that reuses its id.
 * saga-access/by-queue. The sagas of a namespace share its queues. So starting a run in a queue needs `start` on the
 *     whole namespace, or `submit` on the queue `NAMESPACE/QUEUE`.
 * saga-access/schedules. Schedules belong to their namespace. Listing them needs `read` on it, and changing one `work`.
 * saga-access/schedule-ids. Only a worker can start a run under an id of a schedule's runs. Otherwise any starter could
 *     replace that occurrence with its own run.
 * saga-access/recorded-user. The node, and not the client, supplies the user who has started a run or sent a message.
 * saga-access/own-seed. A starter cannot choose or foresee the seed of its run. Otherwise it could predict the run's
 *     random numbers, or repeat the UUIDs and idempotency keys of another run.
 * saga-access/current-at-start. A start is decided on the permissions as of its arrival, even on a node that was
 *     paused. The node catches up while the start reads, so that costs no round trip.
 * saga-access/own-namespace. A client writes journal rows only with `work` on their namespace.
 */

import type { Authorizer } from "../access/authorizer.ts";
import type { ActionOn, Principal } from "../access/principal.ts";
import { BoundedMap } from "../base/bounded-map.ts";
import { AlthingError } from "../base/errors.ts";
import type { Database } from "../database/database.ts";
import { matchesFilter, type RunFilter } from "../saga/engine/run-filter.ts";
import { withEffectiveStatus } from "../saga/engine/unserved.ts";
import type { InboxMessage, Resumption, RunHeader, RunStore, RunView, Served } from "../saga/journal.ts";
import { DatabaseJournal } from "../saga/journals/database-journal.ts";
import { journalRows } from "../saga/journals/journal-rows.ts";
import { PAYLOAD_CHARS_MAX, unknownRunError } from "../saga/journals/journal-rules.ts";
import { readInbox, readNewestEntries } from "../saga/journals/run-histories.ts";
import { ALL_WORKERS } from "../saga/journals/work-notifier.ts";
import { checkNamespace, DEFAULT_NAMESPACE } from "../saga/namespace.ts";
import { isSamePayload } from "../saga/payload.ts";
import { SCHEDULES } from "../saga/schedules/schedule-rows.ts";
import type { StoredUpdate, UpdatesQuery } from "../saga/updates.ts";

type SagaAction = ActionOn<"saga">;

/** Limits how much of a journal one request reads. A journal can exceed the node's memory. */
const READ_LIMITS = { rows: 2_000, chars: 8_000_000 };
const JOURNALS_MAX = 100;
/** How much of a client's seed is kept. The seed is part of every idempotency key. */
const RETRY_TOKEN_CHARS = 16;
const PAGE_RUNS = 100;
/** Bounds the cost of a request with a selective filter. */
const SCANNED_PAGES_MAX = 10;

/** Whether the principal may do this with every saga of the namespace. */
export function allowsNamespace(
  access: Authorizer,
  principal: Principal,
  action: SagaAction,
  namespace: string,
): boolean {
  const all = { type: "saga", name: `${namespace}/*` } as const;
  return access.allow(principal, "work", all) || access.allow(principal, action, all);
}

export function allowsSaga(
  access: Authorizer,
  principal: Principal,
  action: SagaAction,
  namespace: string,
  saga: string,
): boolean {
  const names = namespace === DEFAULT_NAMESPACE ? [saga, `${namespace}/${saga}`] : [`${namespace}/${saga}`];
  if (names.some((name) => access.allow(principal, action, { type: "saga", name }))) return true;
  return allowsNamespace(access, principal, action, namespace);
}

export class SagaAccess {
  readonly #db: Database;
  readonly #access: Authorizer;
  /** Concurrent starts share the notifications of their journal. */
  readonly #journals = new BoundedMap<DatabaseJournal>(JOURNALS_MAX);

  constructor(db: Database, access: Authorizer) {
    this.#db = db;
    this.#access = access;
  }

  /** Fails with REQUEST_INVALID. */
  runsOf(principal: Principal, namespace: string = DEFAULT_NAMESPACE): PermittedRuns {
    checkNamespace(namespace);
    const journals = this.#journals;
    const journal =
      journals.get(namespace) ?? journals.put(namespace, new DatabaseJournal(this.#db, undefined, namespace));
    return new PermittedRuns({ db: this.#db, access: this.#access, journal, principal, namespace });
  }
}

export interface RunPage {
  readonly runs: readonly RunView[];
  readonly next: string | null;
}

interface RunsOptions {
  readonly db: Database;
  readonly access: Authorizer;
  readonly journal: DatabaseJournal;
  readonly principal: Principal;
  readonly namespace: string;
}

/** Methods fail as those of `Journal` do, and with ACCESS_DENIED. */
export class PermittedRuns implements RunStore {
  readonly payloadMax: number = PAYLOAD_CHARS_MAX;
  readonly #options: RunsOptions;
  readonly #journal: DatabaseJournal;

  constructor(options: RunsOptions) {
    this.#options = options;
    this.#journal = options.journal;
  }

  get readsAll(): boolean {
    const { access, principal, namespace } = this.#options;
    return allowsNamespace(access, principal, "read", namespace);
  }

  /** Resolves with false if another run has the id. */
  async start(header: RunHeader): Promise<boolean> {
    const confirm = await this.beginStart(header);
    await this.requireId(header.id);
    // saga-access/recorded-user
    return await this.#journal.create({ ...header, startedBy: this.#options.principal.user }, confirm);
  }

  /** saga-access/schedule-ids */
  async requireId(run: string): Promise<void> {
    const schedule = /^(.+)@\d{4}-\d\d-\d\dT/s.exec(run)?.[1];
    if (schedule === undefined || (await this.#journal.share((rows) => rows.get(SCHEDULES + schedule))) === undefined)
      return;
    await this.forSchedules("work", `use an id of the schedule ${schedule}`);
  }

  /** saga-access/current-at-start. Checks the permissions. The caller awaits the result before it commits. */
  async beginStart(header: Pick<RunHeader, "saga" | "queue">): Promise<() => Promise<void>> {
    await this.#requireStart(header);
    const { access, principal } = this.#options;
    const caughtUp = access.refreshFor(principal);
    caughtUp?.catch(() => undefined); // the start may end without the check
    return async () => {
      await caughtUp;
      await this.#requireStart(header);
    };
  }

  /**
   * Like `start`, for a client that sends a seed only so that a retry finds its own run. `secret` is random. A client
   * cannot compare its request with a run that it may not read, so this method then does, as `startOnce`.
   */
  async startRepeatable(header: RunHeader, secret: string): Promise<{ isNew: boolean; isSame?: true }> {
    const token = header.seed.slice(0, RETRY_TOKEN_CHARS);
    if (await this.start({ ...header, seed: secret + token })) return { isNew: true }; // saga-access/own-seed
    const [other] = await this.#journal.views([header.id]);
    if (other?.startedBy === this.#options.principal.user && other.seed.slice(secret.length) === token) {
      this.#journal.notify(ALL_WORKERS); // the node of the earlier attempt may have failed before this
      return { isNew: true };
    }
    if (other === undefined || this.isReadable(other)) return { isNew: false };
    requireSameRequest(header, other);
    return { isNew: false, isSame: true };
  }

  /** Like `start`, but fails with CONFLICT if the other run has another saga or input. */
  async startOnce(header: RunHeader): Promise<boolean> {
    if (await this.start(header)) return true;
    const [other] = await this.#journal.views([header.id]);
    requireSameRequest(header, other);
    return false;
  }

  async #requireStart({ saga, queue }: Pick<RunHeader, "saga" | "queue">): Promise<void> {
    await this.#require("start", saga, `start the saga ${saga}`);
    if (queue !== undefined) await this.#requireQueue(queue);
  }

  /** saga-access/own-namespace */
  async requireWork(): Promise<void> {
    const { access, principal, namespace } = this.#options;
    await access.whenCurrent(principal, allowsNamespace(access, principal, "work", namespace));
    access.require(principal, "work", { type: "saga", name: `${namespace}/*` }, "execute a step");
  }

  /** As `DatabaseJournal.notify`. */
  notify(worker: string): void {
    this.#journal.notify(worker);
  }

  /** `nowMs`: the node's time, if that of the message is a client's, who must not choose when a run is deleted. */
  async send(run: string, message: InboxMessage, nowMs?: number): Promise<void> {
    const { seed } = await this.#requireSignal(run); // saga-access/same-run
    const { user } = this.#options.principal; // saga-access/recorded-user
    await this.#journal.send(run, { ...message, user }, { seed, nowMs });
    // Signals are application traffic. The journal records their senders.
    if (message.type !== "signal") this.record(message.type, run);
  }

  async resume(run: string, decide?: Resumption): Promise<void> {
    const { seed } = await this.#requireSignal(run); // saga-access/same-run
    await this.#journal.resume(run, decide, seed);
    this.record("resume", run);
  }

  async views(runs: readonly string[], isBrief = false): Promise<readonly (RunView | undefined)[]> {
    await this.catchUp();
    return (await this.#journal.views(runs, isBrief)).map((run) => (this.isReadable(run) ? run : undefined));
  }

  /**
   * Scans pages of `limit` runs until one has a readable run. `next`: the id of the last readable run, because other
   * ids must not be revealed (saga-access/by-name), or null at the end.
   */
  async page(from: string | undefined, limit: number): Promise<RunPage> {
    await this.catchUp();
    const { access, principal } = this.#options;
    const readsSome = (action: SagaAction): boolean => access.allowPart(principal, "saga", { action });
    if (!readsSome("read") && !readsSome("work")) throw this.#denial("read", "*", "list the runs");
    for (let after = from; ;) {
      const scanned: readonly RunView[] = await this.#journal.list({
        limit,
        ...(after === undefined ? {} : { from: after }),
      });
      const runs = scanned.filter((run) => this.isReadable(run));
      if (scanned.length < limit) return { runs, next: null };
      const last = runs.at(-1);
      if (last !== undefined) return { runs, next: last.id };
      after = scanned.at(-1)?.id;
    }
  }

  /** Matching runs with their effective status. There may be more after `next`, even if there are none here. */
  async matching(query: RunFilter & { readonly from?: string; readonly limit?: number }): Promise<RunPage> {
    const { limit = PAGE_RUNS } = query;
    const runs: RunView[] = [];
    let next = query.from ?? null;
    for (let pages = 0; pages < SCANNED_PAGES_MAX && runs.length < limit; pages++) {
      const page = await this.page(next ?? undefined, PAGE_RUNS);
      for (const run of await withEffectiveStatus(this, page.runs)) if (matchesFilter(run, query)) runs.push(run);
      next = page.next;
      if (next === null) break;
    }
    return runs.length > limit ? { runs: runs.slice(0, limit), next: runs[limit - 1]?.id ?? null } : { runs, next };
  }

  /** The signals with this name in the inbox. Fails with NOT_FOUND, or if the user may not signal the run. */
  async pendingSignals(run: string, name: string): Promise<readonly InboxMessage[]> {
    await this.#requireSignal(run);
    const { db, namespace } = this.#options;
    const messages = await journalRows(db, namespace).snapshot((snapshot) => readInbox(snapshot, run, READ_LIMITS));
    return messages.filter((message) => message.type === "signal" && message.name === name);
  }

  async newestEntries(run: string): Promise<{ readonly entries: readonly string[]; readonly isTruncated: boolean }> {
    const [view] = await this.views([run], true);
    if (view === undefined) return { entries: [], isTruncated: false };
    const { db, namespace } = this.#options;
    return await journalRows(db, namespace).snapshot((snapshot) => readNewestEntries(snapshot, run, READ_LIMITS));
  }

  /** Fails with REQUEST_TOO_LARGE for a long history. */
  async entries(run: string): Promise<readonly string[]> {
    const { entries, isTruncated } = await this.newestEntries(run);
    if (!isTruncated) return entries;
    const next = `a client with the permission read on the sagas ${this.#options.namespace}/* can read it`;
    throw new AlthingError("REQUEST_TOO_LARGE", `Cannot read the run ${run}: its history is too long; ${next}`);
  }

  async updates(run: string, query: UpdatesQuery): Promise<readonly StoredUpdate[]> {
    const updates = await this.#journal.updates(run, query);
    const isHidden = updates.length > 0 && (await this.views([run], true))[0] === undefined;
    return isHidden ? [] : updates; // saga-access/by-name
  }

  async deployed(): Promise<readonly Served[]> {
    return (await this.#journal.deployed()).filter((served) => this.isReadable(served));
  }

  isReadable(run: Served | undefined): boolean {
    return run !== undefined && this.#allows("read", run.saga); // saga-access/by-name
  }

  #allows(action: SagaAction, saga: string): boolean {
    const { access, principal, namespace } = this.#options;
    return allowsSaga(access, principal, action, namespace, saga);
  }

  /** saga-access/schedules */
  async forSchedules(action: "read" | "work", operation: string): Promise<DatabaseJournal> {
    const { access, principal, namespace } = this.#options;
    const isAllowed = (): boolean => allowsNamespace(access, principal, action, namespace);
    await access.whenCurrent(principal, isAllowed());
    if (isAllowed()) return this.#journal;
    throw access.denial(principal, operation, [action, { type: "saga", name: `${namespace}/*` }]);
  }

  async changeSchedule(verb: string, id: string, work: (journal: DatabaseJournal) => Promise<void>): Promise<void> {
    await work(await this.forSchedules("work", `${verb} a schedule`));
    this.record(`schedule.${verb}`, id);
  }

  async #requireSignal(run: string): Promise<RunHeader> {
    const [view] = await this.#journal.views([run], true);
    if (view === undefined) throw unknownRunError(run);
    await this.requireSignal(view);
    return view;
  }

  async requireSignal(view: RunHeader): Promise<void> {
    const { access, principal } = this.#options;
    const operation = `change the run ${view.id}`;
    await access.whenCurrent(principal, this.#allows("signal", view.saga));
    if (this.#allows("signal", view.saga)) return;
    if (this.isReadable(view)) throw this.#denial("signal", view.saga, operation);
    throw access.denial(principal, operation, "the caller lacks the permission signal on its saga"); // without its name
  }

  /** saga-access/by-queue */
  async #requireQueue(name: string): Promise<void> {
    const { access, principal, namespace } = this.#options;
    const queue = { type: "queue", name: `${namespace}/${name}` } as const;
    if (allowsNamespace(access, principal, "start", namespace)) return;
    await access.whenCurrent(principal, access.allow(principal, "submit", queue));
    if (!allowsNamespace(access, principal, "start", namespace))
      access.require(principal, "submit", queue, `start a run in the queue ${name}`);
  }

  async #require(action: SagaAction, saga: string, operation: string): Promise<void> {
    const { access, principal } = this.#options;
    await access.whenCurrent(principal, this.#allows(action, saga));
    if (!this.#allows(action, saga)) throw this.#denial(action, saga, operation); // saga-access/by-name
  }

  /** A permission that another node has just granted must not make a run appear to be missing. */
  async catchUp(): Promise<void> {
    const { access, principal } = this.#options;
    await access.whenCurrent(principal, this.readsAll);
  }

  #denial(action: SagaAction, saga: string, operation: string): AlthingError {
    const { access, principal, namespace } = this.#options;
    const name = namespace === DEFAULT_NAMESPACE ? saga : `${namespace}/${saga}`;
    return access.denial(principal, operation, [action, { type: "saga", name }]);
  }

  record(verb: string, target: string): void {
    const { access, principal, namespace } = this.#options;
    const event = { category: "admin", action: `saga.${verb}`, outcome: "success" } as const;
    access.record(principal, { ...event, target, details: { namespace } });
  }
}

function requireSameRequest({ id, saga, input }: RunHeader, other: RunView | undefined): void {
  if (other?.saga === saga && isSamePayload(other.input, input)) return;
  const what = other?.saga === saga ? "with another input" : "of another saga"; // saga-access/by-name
  const reason = `the id ${id} belongs to a run ${what}; nothing was started; use another id`;
  throw new AlthingError("CONFLICT", `Cannot start the saga ${saga}: ${reason}`, { details: { reason: "id-reused" } });
}
