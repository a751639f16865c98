/**
 * `sql.changes()`: the change feed of a replication slot as an async iterator (docs/guide/change-feed.md).
 *
 * sql-changes/acknowledged-after-use. A transaction is acknowledged automatically only when the loop has continued past
 *     its commit. So a consumer that crashes receives it again.
 * sql-changes/idle-slot. A slot stores the changes of all publications, so it advances even if the loop receives none.
 *     Without automatic acknowledgment it does so only if all that the loop has received or skipped is acknowledged.
 * sql-changes/seamless-reconnect. After a lost connection the iterator continues at its own position, on any node. It
 *     neither repeats nor skips an item.
 */

import { endedByReturn } from "../../base/ended-by-return.ts";
import { AlthingError, hasCode } from "../../base/errors.ts";
import { checkKnownOptions } from "../../base/known-options.ts";
import type { Change, ChangeFeed, ChangeFeedOptions } from "../../database/change-feed-api.ts";
import type { Int8Type, SqlOptions, SqlParameter } from "../../database/sql-api.ts";
import type { Clock } from "../../ports/clock.ts";
import { checkWaitOptions, withDeadline } from "../../ports/deadline.ts";
import { Retries, type RetryPolicy, type RetryPorts } from "../../ports/retry.ts";
import type { FeedChanges, FeedPage } from "../../sql/contract/feed-pages.ts";
import type { TextRow } from "../../sql/contract/table-changes.ts";
import { hasState, SqlError } from "../../sql/sql-error.ts";
import type { SqlService } from "./sql-service.ts";
import { parameterText, valueOf } from "./sql-values.ts";

interface FeedContext {
  readonly service: SqlService;
  readonly ports: RetryPorts & { readonly clock: Clock };
  readonly defaults: SqlOptions;
}

/** Shared by the loops and the acknowledgments of one feed. */
interface Feed extends FeedContext {
  /** Before the first session an error is final, so that a wrong address is reported immediately. */
  hasConnected: boolean;
}

const ACTION = "read the changes";
/** A node responds after a few seconds even without changes. */
const CALL_MS = 30_000;
const RELEASE_MS = 2_000;
/** How often a slot advances while its publications have no changes. */
const IDLE_ACKNOWLEDGE_MS = 10_000;
const RECONNECT: RetryPolicy = {
  maxAttempts: 1_000,
  timeoutMs: 60_000,
  initialDelayMs: 50,
  maxDelayMs: 1_000,
  jitter: 1,
};

/** Throws REQUEST_INVALID. */
export function openChangeFeed<Row>(context: FeedContext, options: ChangeFeedOptions): ChangeFeed<Row> {
  checkKnownOptions(ACTION, options, ["slot", "publications", "after", "autoAcknowledge", "signal"]);
  const { slot, publications, after = "0/0", autoAcknowledge = true, signal = context.defaults.signal } = options;
  checkWaitOptions(ACTION, { signal });
  const invalid = (reason: string): Error => new AlthingError("REQUEST_INVALID", `Cannot ${ACTION}: ${reason}`);
  if (typeof slot !== "string" || typeof after !== "string") throw invalid("slot and after must be strings");
  if (!Array.isArray(publications) || publications.length === 0 || publications.some((it) => typeof it !== "string"))
    throw invalid("publications must be an array of at least one name");
  if (typeof autoAcknowledge !== "boolean") throw invalid("autoAcknowledge must be true or false");
  const settings = { slot, publications: Array.from<string>(publications), after, autoAcknowledge, signal };
  const feed: Feed = {
    service: context.service,
    ports: context.ports,
    defaults: context.defaults,
    hasConnected: false,
  };
  return {
    [Symbol.asyncIterator]: () => iteratorOf<Row>(feed, settings),
    acknowledge: (position) => new FeedConnection(feed, settings).acknowledge(position),
  };
}

function iteratorOf<Row>(context: Feed, options: ChangeFeedOptions): AsyncGenerator<Change<Row>> {
  return endedByReturn((returned) => {
    const signal = options.signal === undefined ? returned : AbortSignal.any([options.signal, returned]);
    return changesOf<Row>(context, { ...options, signal }, returned);
  });
}

async function* changesOf<Row>(
  context: Feed,
  options: ChangeFeedOptions,
  returned: AbortSignal,
): AsyncGenerator<Change<Row>, void, undefined> {
  const { clock } = context.ports;
  const connection = new FeedConnection(context, options);
  let acknowledgedMs = clock.monotonicMs();
  /** The last commit that the loop has passed, until it is acknowledged automatically. */
  let passed: string | undefined;
  try {
    for (let after = options.after ?? ""; ;) {
      const page = await connection.read(after);
      for (const item of page.items) {
        checkNotAborted(options.signal);
        if (item.type === "changes") yield* rowChanges<Row>(item, context.defaults.int8 ?? "number");
        else {
          yield { type: "commit", position: item.position, time: new Date(item.timeMs) };
          passed = item.position; // sql-changes/acknowledged-after-use
        }
      }
      after = page.next;
      const isDue = clock.monotonicMs() - acknowledgedMs >= IDLE_ACKNOWLEDGE_MS; // sql-changes/idle-slot
      if (options.autoAcknowledge === true && (isDue || passed !== undefined)) {
        await connection.acknowledge(page.completed);
        [passed, acknowledgedMs] = [undefined, clock.monotonicMs()];
      } else if (isDue) {
        if (await connection.isAcknowledged(passed ?? options.after ?? ""))
          await connection.acknowledge(page.completed);
        acknowledgedMs = clock.monotonicMs();
      }
    }
  } catch (error) {
    if (!returned.aborted) throw error;
  } finally {
    await connection.close(options.autoAcknowledge === true ? passed : undefined);
  }
}

/** A page may have thousands of transactions, so a consumer that shuts down must not have to finish it. */
function checkNotAborted(signal: AbortSignal | undefined): void {
  if (signal?.aborted !== true) return;
  throw new AlthingError("ABORTED", `Cannot ${ACTION}: the signal was aborted`, { cause: signal.reason });
}

function* rowChanges<Row>({ schema, table, columns, changes }: FeedChanges, int8: Int8Type): Generator<Change<Row>> {
  const types = columns.map(({ type, element }) => ({ oid: type, element }));
  const rowOf = (row: TextRow, isOld: boolean): Row => {
    const entries: [string, unknown][] = [];
    for (const [i, { name, isKey }] of columns.entries())
      if (!isOld || isKey === true) entries.push([name, valueOf(row[i] ?? null, types[i] ?? { oid: 0 }, int8)]);
    return Object.fromEntries(entries) as Row; // the caller declares the columns
  };
  for (const change of changes) {
    if (change.type === "insert") yield { type: "insert", schema, table, new: rowOf(change.new, false) };
    else if (change.type === "delete") yield { type: "delete", schema, table, old: rowOf(change.old, true) };
    else if (change.type === "truncate") yield { type: "truncate", schema, table };
    else yield { type: "update", schema, table, old: rowOf(change.old, true), new: rowOf(change.new, false) };
  }
}

/** The session that holds the slot. It is replaced after a failure. */
class FeedConnection {
  readonly #context: Feed;
  readonly #options: ChangeFeedOptions;
  #session: Promise<number> | undefined;
  #hasRead = false;

  constructor(context: Feed, options: ChangeFeedOptions) {
    this.#context = context;
    this.#options = options;
  }

  async read(after: string): Promise<FeedPage> {
    const { slot, publications, signal } = this.#options;
    const text = await this.#retried(async () => {
      const session = (this.#session ??= this.#open());
      try {
        const parameters = [slot, publications, after, this.#hasRead];
        return await this.#run(session, "althing_read_changes($1, $2, $3, $4)", parameters, CALL_MS, signal);
      } catch (error) {
        await this.close(undefined);
        throw error;
      }
    });
    this.#hasRead = true;
    return JSON.parse(text) as FeedPage; // as the function returns it
  }

  async #open(): Promise<number> {
    const session = await this.#context.service.open({ signal: this.#options.signal });
    this.#context.hasConnected = true;
    return session;
  }

  async acknowledge(position: string): Promise<void> {
    if (typeof position !== "string")
      throw new AlthingError("REQUEST_INVALID", "Cannot acknowledge the changes: pass the position of a commit");
    const { slot, signal } = this.#options;
    await this.#retried(() => this.#run(undefined, ACKNOWLEDGE, [slot, position], CALL_MS, signal));
  }

  /** Asks the slot, because an earlier consumer may have acknowledged the position. */
  async isAcknowledged(position: string): Promise<boolean> {
    const { slot, signal } = this.#options;
    return (
      (await this.#retried(() => this.#run(undefined, IS_ACKNOWLEDGED, [slot, position], CALL_MS, signal))) === "t"
    );
  }

  /** Never fails: a lost acknowledgment only repeats transactions, and a lost session frees its slot. */
  async close(passed: string | undefined): Promise<void> {
    const [session, { slot }] = [this.#session, this.#options];
    this.#session = undefined;
    if (passed !== undefined) await this.#run(undefined, ACKNOWLEDGE, [slot, passed], RELEASE_MS).catch(ignore);
    if (session === undefined) return;
    await this.#run(session, "althing_release_slot($1)", [slot], RELEASE_MS).catch(ignore);
    session.then((number) => this.#context.service.close(number)).catch(ignore);
  }

  #run(
    session: Promise<number> | undefined,
    call: string,
    values: readonly SqlParameter[],
    timeoutMs: number,
    signal?: AbortSignal,
  ): Promise<string> {
    const { service, ports } = this.#context;
    const request = { text: `SELECT pg_catalog.${call}`, parameters: values.map(parameterText), isBackground: true };
    return withDeadline(ports.clock, ACTION, { timeoutMs, signal }, async (deadline) => {
      const { rows } = await service.run({ ...request, session: await session }, deadline);
      this.#context.hasConnected = true;
      return rows[0]?.[0] ?? "";
    });
  }

  /** sql-changes/seamless-reconnect */
  async #retried(call: () => Promise<string>): Promise<string> {
    const retries = new Retries(this.#context.ports, RECONNECT);
    for (let isFirstCall = !this.#hasRead; ; isFirstCall = false) {
      try {
        return await call();
      } catch (error) {
        // Later, a lost session of this consumer may hold the slot.
        const isSecondConsumer = isFirstCall && hasState(error, "55006");
        const isFinal = !this.#context.hasConnected || isSecondConsumer || !isTransient(error);
        if (isFinal || !(await retries.wait())) throw error;
      }
    }
  }
}

const ACKNOWLEDGE = "althing_acknowledge_changes($1, $2)";
/** The function never moves a slot back, and returns its position. */
const IS_ACKNOWLEDGED = "althing_acknowledge_changes($1, '0/0') >= $2";

const ignore = (): undefined => undefined;

/** A lost connection or session, an unavailable cluster, or a slot that the lost session still holds. */
function isTransient(error: unknown): boolean {
  if (error instanceof SqlError) return /^(08|40|57|25P01|53300|55006)/.test(error.sqlState);
  return hasCode(error, "UNREACHABLE") || hasCode(error, "TIMEOUT") || hasCode(error, "OUTCOME_UNKNOWN");
}
