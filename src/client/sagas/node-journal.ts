/**
 * The journal of a remote cluster, for a client with limited permissions (design/transactions.md#reserved-rows).
 * Starts, signals and operator commands are calls of a node, which checks the saga's name and records the user. A
 * worker writes the runs of its namespace in its own transactions.
 * Leaves  the node's side to `protocols/api/saga-routes.ts`.
 */

import type { InputOf, ResponseOf, Route } from "../../api/route.ts";
import { PAGE_RUNS, sagaRoutes } from "../../api/sagas.ts";
import { assert } from "../../base/assert.ts";
import { hasCode } from "../../base/errors.ts";
import type { Database } from "../../database/database.ts";
import { PermanentConflict } from "../../saga/failure.ts";
import type { InboxMessage, Resumption, RunHeader, RunView, Served } from "../../saga/journal.ts";
import { DatabaseJournal } from "../../saga/journals/database-journal.ts";
import type { StoredUpdate, UpdatesQuery } from "../../saga/updates.ts";
import type { Credentials } from "../credentials.ts";
import { ApiClient } from "../http/api-client.ts";

export interface NodeJournalOptions {
  readonly urls: readonly string[];
  readonly credentials: Credentials | undefined;
  readonly namespace: string;
  /** The engine executes sagas, so it must have the permission `work`. */
  readonly isWorker: boolean;
}

/** JSON omits undefined fields. */
const complete = (run: RunView): RunView => ({ ...run, input: run.input, data: run.data, note: run.note });
/** Longer than an election and the retries of a transaction. */
const TIMEOUT_MS = 40_000;

export class NodeJournal extends DatabaseJournal {
  /** Absent for a worker, which starts runs in the batches of its other writes. */
  readonly start?: (header: RunHeader) => Promise<boolean>;
  readonly #options: NodeJournalOptions;
  readonly #api: ApiClient;
  /** Whether the client may read the whole namespace. It then reads rows, which costs the node less. */
  #readsRows: boolean | undefined;

  constructor(db: Pick<Database, "withValues">, options: NodeJournalOptions) {
    super(db, undefined, options.namespace);
    this.#options = options;
    const { urls, credentials } = options;
    this.#api = new ApiClient(urls, { credentials, timeoutMs: TIMEOUT_MS, signal: new AbortController().signal });
    if (options.isWorker) this.#readsRows = true;
    else this.start = (header) => this.#start(header);
  }

  /** A retry has the same seed, and so finds its own run. An equal run that the client may not read counts too. */
  async #start(header: RunHeader): Promise<boolean> {
    try {
      const { isNew, isSame = false } = await this.#call(sagaRoutes.start, header);
      return isNew || isSame;
    } catch (error) {
      if (!hasCode(error, "CONFLICT") || error.details["reason"] !== "id-reused") throw error;
      throw new PermanentConflict(error.message, { details: { run: header.id } });
    }
  }

  override async send(run: string, message: InboxMessage): Promise<void> {
    const { id, type, name, data, sentMs } = message;
    // Only a worker sends a wake-up. It is no command of a user, and the node's call does not accept it.
    if (type === "wake") return await super.send(run, message);
    assert(type !== "corrupt", "only a reader finds a corrupt message");
    // A run does not remember the id of a pause, so a second copy would stop it again after it was resumed.
    const route = type === "pause" ? { ...sagaRoutes.send, effect: "once" as const } : sagaRoutes.send;
    try {
      await this.#call(route, { run, id, type, name, data, sentMs });
    } catch (error) {
      if (!hasCode(error, "CONFLICT")) throw error;
      throw new PermanentConflict(error.message, { details: { run } }); // the run has ended, or has a decision
    }
  }

  override async resume(run: string, decide?: Resumption): Promise<void> {
    if (this.#options.isWorker || decide?.reason === undefined) await super.resume(run, decide);
    else await this.#call(sagaRoutes.resume, { run, reason: decide.reason });
  }

  override async views(runs: readonly string[], isBrief = false): Promise<readonly (RunView | undefined)[]> {
    if (await this.#mayReadRows()) return await super.views(runs, isBrief);
    const views: (RunView | undefined)[] = [];
    const count = isBrief ? PAGE_RUNS : 1;
    for (let at = 0; at < runs.length; at += count) {
      const request = { runs: runs.slice(at, at + count), isBrief };
      const page = await this.#call(sagaRoutes.views, request);
      views.push(...page.runs.map((run) => (run === null ? undefined : complete(run))));
    }
    return views;
  }

  override async entries(run: string): Promise<readonly string[]> {
    if (await this.#mayReadRows()) return await super.entries(run);
    return (await this.#call(sagaRoutes.entries, { run })).entries;
  }

  override async updates(run: string, query: UpdatesQuery): Promise<readonly StoredUpdate[]> {
    if (await this.#mayReadRows()) return await super.updates(run, query);
    return (await this.#call(sagaRoutes.updates, { run, query })).updates;
  }

  /** Empty for a client that may not read the whole namespace. */
  override async pendingSignals(run: string): Promise<readonly string[]> {
    return (await this.#mayReadRows()) ? await super.pendingSignals(run) : [];
  }

  override async list(options: { readonly from?: string; readonly limit: number }): Promise<readonly RunView[]> {
    if (await this.#mayReadRows()) return await super.list(options);
    const runs: RunView[] = [];
    for (let from: string | null | undefined = options.from; from !== null && runs.length < options.limit;) {
      const page: ResponseOf<typeof sagaRoutes.list> = await this.#call(sagaRoutes.list, { from });
      runs.push(...page.runs.map(complete));
      from = page.next;
    }
    return runs.slice(0, options.limit);
  }

  override async deployed(): Promise<readonly Served[]> {
    if (await this.#mayReadRows()) return await super.deployed();
    return (await this.#call(sagaRoutes.deployed, {})).served;
  }

  override async await(runs: readonly string[]): Promise<boolean> {
    return (await this.#mayReadRows()) && (await super.await(runs));
  }

  async #mayReadRows(): Promise<boolean> {
    this.#readsRows ??= (await this.#call(sagaRoutes.access, {})).readsAll;
    return this.#readsRows;
  }

  #call<R extends Route>(route: R, input: InputOf<R>): Promise<ResponseOf<R>> {
    return this.#api.call(route, { ...input, namespace: this.#options.namespace });
  }
}
