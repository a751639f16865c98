/**
 * Applies the transactions of a slot, and measures the lag.
 *
 * import/whole-transactions. A transaction here contains only whole transactions of the source, in their commit order.
 * import/acknowledge-stored. The source learns only LSNs that have committed here, so the slot keeps all the rest.
 * import/after-snapshot. A table gets only the transactions that its copy lacks. After a crash during the copy, tables
 *     come from different snapshots, and agree once the stream has passed the newest.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { Pgoutput } from "pg-logical-replication";
import { lsnText, parseLsn } from "../sql/values/lsn-type.ts";
import type { Attempt } from "./attempt.ts";
import { ChangeStream, type StreamMessage } from "./change-stream.ts";
import { ChangeWriter } from "./change-writer.ts";
import { during, SourceError } from "./import-error.ts";
import { keyOf, receipt, type TableRow } from "./import-rows.ts";
import { nameOf, schemaChanged } from "./source-catalog.ts";
import type { SourceLink } from "./source-link.ts";
import type { TargetSession } from "./target-session.ts";

const TICK_MS = 250;
/** How long transactions are combined while a backlog exists. */
const BATCH_MS = 200;
/** How often the position is stored while only other databases change. */
const IDLE_MS = 5_000;
const RESPONSE_MS = 60_000;
const SAMPLE = "select pg_current_wal_flush_lsn(), extract(epoch from clock_timestamp()) * 1000";

export interface FollowerParts {
  /** For measurements. */
  readonly link: SourceLink;
  readonly target: TargetSession;
  readonly tables: readonly TableRow[];
  readonly lsn: string;
}

export class Follower implements Disposable {
  /** All changes before this LSN have committed here. */
  position: bigint;
  /** The number of changes so far. */
  changes = 0;
  readonly #attempt: Attempt;
  readonly #target: TargetSession;
  readonly #stream: ChangeStream;
  readonly #writer: ChangeWriter;
  readonly #tables: ReadonlyMap<string, TableRow>;
  readonly #copiedAt = new Map<number, bigint | undefined>();
  readonly #stopping = new AbortController();
  #failure: { readonly error: unknown } | undefined;
  /** The end of the last whole transaction that was received. */
  #received: bigint;
  #stored: { readonly lsn: bigint; readonly atMs: number };
  /** The commit LSN of the source's transaction that is being received. */
  #current: bigint | undefined;
  /** When the transaction here began, and the commit LSNs of the source's transactions in it. */
  #open: { readonly atMs: number; readonly first: bigint; last: bigint } | undefined;
  /** By the source's clock: no change that is missing here is older. */
  #completeAtMs: number | undefined;
  #commitTimeMs = 0;

  constructor(attempt: Attempt, { link, target, tables, lsn }: FollowerParts) {
    const { slot, publications, kind } = attempt.job;
    [this.#attempt, this.#target] = [attempt, target];
    this.position = this.#received = parseLsn(lsn);
    this.#stored = { lsn: this.position, atMs: performance.now() };
    this.#tables = new Map(tables.map((table) => [nameOf(table), table]));
    this.#writer = new ChangeWriter(target, kind === "import");
    this.#stream = new ChangeStream(link, slot ?? "", publications, lsn);
    this.#measure(link).catch((error: unknown) => this.fail(error));
  }

  /** `run` fails with this error. */
  fail(error: unknown): void {
    this.#failure ??= { error };
    this.#stream.wake();
  }

  /** Applies changes until `isDone`, which is asked between transactions, and a few times a second when idle. */
  async run(isDone: () => boolean): Promise<void> {
    while (this.#current !== undefined || !isDone()) {
      this.#attempt.signal.throwIfAborted();
      if (this.#failure !== undefined) throw this.#failure.error;
      try {
        for (const message of await this.#stream.take()) await this.#receive(message);
        if (this.#current === undefined) await this.#commit();
      } catch (error) {
        if (this.#open === undefined) throw error;
        const [first, last] = [lsnText(this.#open.first), lsnText(this.#open.last)];
        const which = first === last ? `at ${first}` : `between ${first} and ${last}`;
        throw during(`apply a transaction that finished ${which}`, error);
      }
    }
  }

  async reach(lsn: bigint): Promise<void> {
    this.#stream.acknowledge(undefined, true);
    await this.run(() => this.position >= lsn);
  }

  async #receive(message: StreamMessage): Promise<void> {
    switch (message.tag) {
      case "begin":
        this.#current = parseLsn(message.commitLsn ?? "0/0");
        this.#commitTimeMs = Number(message.commitTime) / 1_000;
        if (this.#open === undefined) this.#completeAtMs = this.#commitTimeMs;
        return;
      case "commit":
        this.#current = undefined;
        this.#advance(message.commitEndLsn ?? "0/0");
        // A subscription's error must name the transaction, so that ALTER SUBSCRIPTION … SKIP can skip it.
        if (this.#attempt.job.subscription !== null && this.#attempt.job.error !== null) await this.#commit();
        else if (performance.now() - (this.#open?.atMs ?? Number.POSITIVE_INFINITY) > BATCH_MS) await this.#commit();
        return;
      case "progress":
        if (this.#current === undefined) this.#advance(message.lsn);
        return;
      case "relation":
        return this.#learn(message);
      case "truncate": {
        const relations = message.relations.filter((relation) => this.#isNeeded(relation));
        if (relations.length === 0) return;
        await this.#begin();
        return await this.#writer.truncate(relations, message.restartIdentity);
      }
      case "insert":
      case "update":
      case "delete":
        if (!this.#isNeeded(message.relation)) return;
        await this.#begin();
        return await this.#writer.apply(message);
      case "message":
      case "origin":
      case "type":
    }
  }

  #advance(text: string): void {
    const lsn = parseLsn(text);
    if (lsn > this.#received) this.#received = lsn;
  }

  /** A subscription ignores a new table until REFRESH PUBLICATION. An import publishes only the tables it knows. */
  #learn(relation: Pgoutput.MessageRelation): void {
    const table = this.#tables.get(nameOf(relation));
    this.#copiedAt.set(relation.relationOid, table && parseLsn(table.lsn ?? "0/0"));
    if (this.#attempt.job.kind !== "import") return;
    const sent = relation.columns.map(({ name }) => name);
    if (table?.columns.every((column) => sent.includes(column)) !== true)
      throw schemaChanged([`table ${nameOf(relation)}`]);
  }

  /** import/after-snapshot */
  #isNeeded({ relationOid }: Pgoutput.MessageRelation): boolean {
    const [copiedAt, current = 0n] = [this.#copiedAt.get(relationOid), this.#current];
    const skipped = parseLsn(this.#attempt.job.subscription?.skipLsn ?? "0/0");
    return copiedAt !== undefined && current >= copiedAt && current !== skipped;
  }

  async #begin(): Promise<void> {
    this.changes++;
    const lsn = this.#current ?? 0n;
    if (this.#open !== undefined) return void (this.#open.last = lsn);
    this.#open = { atMs: performance.now(), first: lsn, last: lsn };
    await this.#target.run("begin");
  }

  /** import/whole-transactions, import/acknowledge-stored */
  async #commit(): Promise<void> {
    const attempt = this.#attempt;
    const [lsn, atMs] = [this.#received, performance.now()];
    if (this.#open !== undefined || (lsn > this.#stored.lsn && atMs - this.#stored.atMs > IDLE_MS)) {
      if (this.#open === undefined) await this.#target.run("begin");
      await this.#writer.flush();
      await this.#target.commit(attempt.fence, [receipt(keyOf(attempt.job.id, "lsn"), lsnText(lsn))]);
      [this.#open, this.#stored] = [undefined, { lsn, atMs }];
      this.#completeAtMs = Math.max(this.#completeAtMs ?? 0, this.#commitTimeMs);
      this.#stream.acknowledge(lsnText(lsn));
    }
    attempt.isHealthy ||= lsn > this.position;
    this.position = lsn;
  }

  /** Uses only the source's clock. */
  async #measure(link: SourceLink): Promise<void> {
    const { signal } = this.#stopping;
    const silent = new SourceError(link.url, new Error("it does not respond"));
    for (;;) {
      const timeout = Promise.withResolvers<never>();
      const timer = setTimeout(() => timeout.reject(silent), RESPONSE_MS);
      const [[text, time] = []] = await Promise.race([link.rows(SAMPLE), timeout.promise]).finally(() =>
        clearTimeout(timer),
      );
      const [lsn, sampledAtMs] = [parseLsn(text ?? "0/0"), Number(time)];
      if (this.position < lsn && this.#open === undefined) this.#stream.acknowledge(undefined, true);
      const startMs = performance.now();
      await sleep(TICK_MS, undefined, { signal });
      const isCurrent = this.position >= lsn;
      this.#completeAtMs = Math.max(this.#completeAtMs ?? sampledAtMs, isCurrent ? sampledAtMs : 0);
      const ageMs = sampledAtMs + performance.now() - startMs - this.#completeAtMs;
      const ms = isCurrent && this.#open === undefined ? 0 : Math.max(0, Math.round(ageMs));
      const lag = { ms, bytes: isCurrent ? 0 : Number(lsn - this.position), measuredAtMs: Date.now() };
      this.#attempt.stream = { lsn: lsnText(this.position), lag };
      this.#attempt.isHealthy ||= isCurrent && this.#stream.hasStarted;
      this.#stream.wake();
    }
  }

  [Symbol.dispose](): void {
    this.#stopping.abort();
    this.#stream[Symbol.dispose]();
    this.#attempt.stream = { lsn: lsnText(this.position), lag: null };
  }
}
