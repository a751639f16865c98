/**
 * A transaction of SQL, and its statements: the snapshot of each, and writes that wait for its end.
 * Owns    the order of calls of one statement; writes between statements, which travel with the next call.
 * Leaves  locks, conflicts and the commit to `txn/`; what rows mean to `query/` and `session/`.
 * Source  PostgreSQL's documentation, section 13.2 (what a statement sees).
 *
 * K1. All reads of a statement have one timestamp, and see the same writes of their own transaction: those of earlier statements. A cursor reads on while
 *     later statements write.
 * K2. A statement that has succeeded has written everything, or the transaction does not commit. After one that has failed, the transaction ends or goes
 *     back to a savepoint.
 * K3. At READ COMMITTED a statement that sees no writes of its own transaction reads beside it, if this node can answer at once. Whatever follows in the
 *     same statement reads at the same timestamp.
 * K4. Of the new unique entries of a statement the first 5,000 are locked. For the others the commit finds out whether somebody else was faster, and fails
 *     with 40001 then: a million locks would fill the memory of the tablet's leader.
 * K5. A scan reads its first rows as they are, so a short one needs neither a program nor a thread. After a program that did not run it reads twice as
 *     many so, before it tries again.
 */
import { assert } from "../../base/assert.ts";
import { AlthingError } from "../../base/errors.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import { type KeyRange, successor } from "../../keyspace/key-range.ts";
import { keyName } from "../../txn/key-name.ts";
import type { LockStrength } from "../../txn/tablet-protocol.ts";
import type {
  IsolationLevel,
  PlainRead,
  PlainTransaction,
  PlainWrite,
  ReadAnswer,
  RowLockState,
  RowPage,
  StepResult,
  TransactionService,
  TransactionStep,
  WriteStatement,
} from "../../txn/transaction-service.ts";
import { SqlError } from "../sql-error.ts";
import { ScanAhead, SideReaders } from "./scan-ahead.ts";
import { callBeside, lockWaitOf, type SessionWaits } from "./session-waits.ts";
import type { LockWait, ScanOptions, StatementWrites, StoredRow, StoredValues } from "./statement-reads.ts";
import { outcomeError, storageError } from "./storage-errors.ts";

export interface SqlTransactionOptions {
  readonly level: IsolationLevel;
  /** `lock_timeout`; 0: no limit. Each statement asks again, because SET LOCAL may change it. */
  readonly lockTimeoutMs: number | (() => number);
  /** Throws if the client wants no result any more. Called before each call, because a cancel between two calls ends none of them. */
  readonly check?: () => void;
  /** Resolves when other work of the node has had its turn. */
  readonly pause?: (() => Promise<void>) | undefined;
  /** Where the tablets of a range begin. Absent: a scan asks them one after the other. */
  readonly tabletStarts?: TabletStarts | undefined;
  /** Absent: its session has no other transactions with locks. */
  readonly waits?: SessionWaits | undefined;
  /** K4. For tests. */
  readonly lockedEntriesMax?: number;
  /** K5. For tests. */
  readonly plainRows?: number | undefined;
}

type TabletStarts = (range: KeyRange) => readonly Uint8Array[];

/** As good as for ever: a client that waits longer has other problems. */
const NO_LIMIT_MS = 7 * 24 * 3_600_000;
/** PostgreSQL's clients expect a slow commit, and few can handle an unknown one. A lost majority is still told at once. */
const COMMIT_MS = 30_000;
const FIRST_PAGE_ROWS = 128;
const PAGE_ROWS_MAX = 1_024;
/** Keys that one call locks or writes: other work of the node comes between two calls. */
const KEYS_AT_ONCE = 256;
/** K5: two pages. */
const PLAIN_ROWS = 5 * FIRST_PAGE_ROWS;
/** K4 */
const LOCKED_ENTRIES_MAX = 5_000;

type Answer = Exclude<StepResult, { readonly type: "failed" | "refused" }>;

export class SqlTransaction {
  readonly #service: TransactionService;
  /** Begins with the first call that needs it: many transactions only read beside it (K3). */
  #begun: PlainTransaction | undefined;
  #isOver = false;
  readonly #level: IsolationLevel;
  readonly #lockTimeoutMs: SqlTransactionOptions["lockTimeoutMs"];
  readonly #check: (() => void) | undefined;
  readonly #pause: (() => Promise<void>) | undefined;
  readonly #lockedEntriesMax: number;
  readonly #plainRows: number;
  /** What successful statements have written, and no call has carried yet. */
  #writes: PlainWrite[] = [];
  /** The last call that carried writes, and why they got lost on their way. It may have been a cursor's, whose failure nobody saw. */
  #carrier: Promise<void> | undefined;
  #lost: Error | undefined;
  /** What had been written at each savepoint; a savepoint's number is its place, from 1. */
  readonly #savepoints: Size[] = [];
  #size: Size = { bytes: 0, rows: 0 };
  readonly #sizeMax: Size;
  /** READ COMMITTED, so a statement may read beside the transaction, as long as that has written nothing (K3). */
  readonly #readsNow: boolean;
  #hasWritten = false;
  readonly #tabletStarts: TabletStarts | undefined;
  #readers: SideReaders | undefined;
  readonly #waits: SessionWaits | undefined;
  #waitKey: Uint8Array | undefined;

  constructor(service: TransactionService, options: SqlTransactionOptions) {
    const { level, lockTimeoutMs, check, pause, lockedEntriesMax = LOCKED_ENTRIES_MAX } = options;
    this.#lockedEntriesMax = lockedEntriesMax;
    this.#plainRows = options.plainRows ?? PLAIN_ROWS;
    this.#lockTimeoutMs = lockTimeoutMs;
    this.#check = check;
    // SERIALIZABLE has to remember what it has read.
    this.#tabletStarts = level === "serializable" ? undefined : options.tabletStarts;
    this.#waits = options.waits;
    this.#pause = pause;
    this.#level = level;
    this.#service = service;
    this.#readsNow = level === "read-committed" && service.readNow !== undefined;
    const { transactionBytesMax, transactionRowsMax = Number.POSITIVE_INFINITY } = service.limits;
    this.#sizeMax = { bytes: transactionBytesMax, rows: transactionRowsMax };
  }

  /** Fails with 57P01 when the node shuts down. */
  get #plain(): PlainTransaction {
    if (this.#begun === undefined) {
      try {
        this.#begun = this.#service.begin({ level: this.#level, lockMs: NO_LIMIT_MS, commitMs: COMMIT_MS });
      } catch (error) {
        throw error instanceof AlthingError ? storageError(error) : error;
      }
      if (this.#isOver) this.#begun.giveUp();
    }
    return this.#begun;
  }

  /** For `SessionWaits`. undefined: it has no locks. */
  get holder(): PlainTransaction | undefined {
    return this.#isOver ? undefined : this.#begun;
  }

  /**
   * Begins the next statement. The one before has ended, or only reads on (a cursor). `isLatest`: it sees rows as they are now, also where the
   * transaction keeps its snapshot, and writes nothing but keys that it has locked.
   */
  statement(isLatest = false): SqlStatement {
    const limitMs = typeof this.#lockTimeoutMs === "number" ? this.#lockTimeoutMs : this.#lockTimeoutMs();
    return new SqlStatement({
      lockMs: limitMs === 0 ? NO_LIMIT_MS : limitMs,
      run: (step) => this.#run(step),
      readNow: (read, written) => this.#readNow(read, written),
      ahead: (range, program, snapshot) => this.#ahead(range, program, snapshot),
      apply: (writes) => this.#apply(writes),
      sizeMax: this.#sizeMax,
      isLatest,
      pause: this.#pause,
      lockedEntriesMax: this.#lockedEntriesMax,
      plainRows: this.#plainRows,
    });
  }

  /** The number of the savepoint. Higher numbers are later ones. */
  async savepoint(): Promise<number> {
    const number = this.#savepoints.push(this.#size);
    await this.#run({ type: "savepoint", number });
    return number;
  }

  /** Forgets it and all later ones. What was done since stays. */
  async release(number: number): Promise<void> {
    await this.#run({ type: "release", number });
  }

  /** Undoes what was done since, also a failure. The savepoint stays. */
  async rollBackTo(number: number): Promise<void> {
    this.#writes = []; // they came after the savepoint, which took the earlier ones along
    await this.#carrier;
    this.#lost = undefined;
    this.#size = this.#savepoints[number - 1] ?? this.#size;
    await this.#run({ type: "roll-back-to", number });
  }

  /** Fails with 40001, 40P01, 40003, … */
  async commit(): Promise<void> {
    await this.#carrier;
    if (this.#lost !== undefined) throw this.#lost;
    const writes = this.#takeWrites();
    const plain = this.#begun === undefined && writes.length === 0 ? undefined : this.#plain;
    this.#isOver = true;
    if (plain === undefined) return;
    const outcome = await guarded(plain.commit(writes));
    if (outcome.type !== "committed") throw outcomeError(outcome, this.#level === "serializable");
  }

  /** Never fails, and does not wait. */
  rollBack(): void {
    this.#isOver = true;
    this.#begun?.giveUp();
    this.#readers?.giveUp();
  }

  /** The running call of a statement fails with 57014. */
  cancel(): void {
    if (this.#begun?.cancel === undefined) this.#begun?.giveUp();
    else this.#begun.cancel();
    this.#readers?.giveUp();
  }

  /** Those who read ahead would not see the writes of this transaction. */
  #ahead(range: KeyRange, program: Uint8Array, { at, written }: Snapshot): ScanAhead | undefined {
    if (this.#tabletStarts === undefined || written > 0) return undefined;
    const readers = (this.#readers ??= new SideReaders(this.#service));
    return new ScanAhead(range, this.#tabletStarts(range), (part) => readers.compute(part, program, at));
  }

  /** K3 */
  #readNow(read: PlainRead, written: number | undefined): ReadAnswer | undefined {
    if (!this.#readsNow || this.#isOver || (written ?? (this.#hasWritten ? 1 : 0)) > 0) return undefined;
    this.#check?.();
    try {
      return this.#service.readNow?.(read);
    } catch (error) {
      throw error instanceof AlthingError ? storageError(error) : error; // the disk may be damaged
    }
  }

  async #run(step: TransactionStep): Promise<Answer> {
    this.#check?.();
    if (this.#lost !== undefined) throw this.#lost;
    if (step.type === "write") this.#hasWritten = true;
    const writes = this.#takeWrites();
    const call = this.#call(writes, step);
    if (writes.length > 0) {
      this.#carrier = call.then(
        () => undefined,
        (error: unknown) => {
          this.#lost = error instanceof Error ? error : new SqlError("XX000", String(error));
        },
      );
    }
    return await call;
  }

  async #call(writes: readonly PlainWrite[], step: TransactionStep): Promise<Answer> {
    const result = await guarded(this.#start(writes, step));
    if (result.type === "failed") {
      assert(result.outcome.type !== "committed", "a failure is not a commit");
      throw outcomeError(result.outcome);
    }
    if (result.type === "refused") throw new SqlError("54000", `the statement is too large: ${result.why}`);
    return result;
  }

  #start(writes: readonly PlainWrite[], step: TransactionStep): Promise<StepResult> {
    const [plain, waits, waitMs] = [this.#plain, this.#waits, lockWaitOf(step)];
    const others = waitMs === 0 ? undefined : waits?.holders().filter((other) => other !== plain);
    if (waits === undefined || others === undefined || others.length === 0) return plain.run(writes, step);
    const key = (this.#waitKey ??= waits.newKey());
    return callBeside(plain, () => plain.run(writes, step), others, { clock: waits.clock, key, waitMs });
  }

  #apply(writes: readonly PlainWrite[]): void {
    let { bytes } = this.#size;
    for (const { key, value } of writes) bytes += key.length + (value?.length ?? 0);
    const rows = this.#size.rows + writes.length;
    checkSize(bytes, rows, this.#sizeMax);
    this.#size = { bytes, rows };
    if (writes.length > 0) this.#hasWritten = true;
    for (const write of writes) this.#writes.push(write);
  }

  #takeWrites(): readonly PlainWrite[] {
    const writes = this.#writes;
    if (writes.length > 0) this.#writes = [];
    return writes;
  }
}

interface StatementContext {
  readonly lockMs: number;
  run(step: TransactionStep): Promise<Answer>;
  /** `written`: how many writes of its own transaction the statement sees, if its snapshot is known. */
  readNow(read: PlainRead, written: number | undefined): ReadAnswer | undefined;
  ahead(range: KeyRange, program: Uint8Array, snapshot: Snapshot): ScanAhead | undefined;
  /** Fails with 54000. */
  apply(writes: readonly PlainWrite[]): void;
  /** Of one transaction, so also of one statement. */
  readonly sizeMax: Size;
  readonly isLatest: boolean;
  readonly pause: (() => Promise<void>) | undefined;
  readonly lockedEntriesMax: number;
  readonly plainRows: number;
}

/** `rows`: keys, so the entries of indexes count too. */
interface Size {
  readonly bytes: number;
  readonly rows: number;
}

function checkSize(bytes: number, rows: number, max: Size): void {
  if (bytes <= max.bytes && rows <= max.rows) return;
  const [what, limit] =
    bytes > max.bytes
      ? [`${max.bytes} bytes`, "transactionBytesMax"]
      : [`${max.rows} rows and entries of indexes`, "transactionRowsMax"];
  throw new SqlError("54000", `the transaction would write more than ${what}`, {
    hint: `Write the rows in several transactions, or raise limits.${limit} of the nodes.`,
  });
}

interface Change {
  readonly key: Uint8Array;
  /** The new value; undefined: there is none. */
  value: Uint8Array | undefined;
  /** An entry that was there has to go, or is written over. */
  isReplaced: boolean;
  /** Somebody who inserts the same key has to wait. */
  locks: boolean;
  /** Nobody else has the key. */
  readonly isNew?: boolean;
  strength: "update" | "no-key-update";
}

/** K1 */
interface Snapshot {
  readonly at: Timestamp;
  readonly written: number;
  readonly isLatest?: boolean;
}

export class SqlStatement implements StatementWrites {
  readonly #context: StatementContext;
  /** A promise while the first call is on its way. */
  #snapshot: Snapshot | Promise<Snapshot> | undefined;
  readonly #changes = new Map<string, Change>();
  /** What has been given to this statement: it fails before it fills the memory of the node. */
  #bytes = 0;

  constructor(context: StatementContext) {
    this.#context = context;
  }

  get(keys: readonly Uint8Array[]): StoredValues | Promise<StoredValues> {
    if (keys.length === 0) return [];
    const now = this.#readNow({ type: "read", keys });
    return now?.type === "values" ? now.values : this.#values(keys);
  }

  async #values(keys: readonly Uint8Array[]): Promise<StoredValues> {
    const result = await this.#read((at) => ({ type: "read", keys, ...at }));
    assert(result.type === "values", "a read returns values", { type: result.type });
    return result.values;
  }

  async *scan(range: KeyRange, options: ScanOptions = {}): AsyncGenerator<readonly StoredRow[]> {
    const { isReversed: reverse = false, limit = Number.POSITIVE_INFINITY } = options;
    if (limit <= 0) return;
    let left = limit;
    let { plainRows } = this.#context;
    let plainLeft = plainRows;
    let size = Math.min(FIRST_PAGE_ROWS, left, plainRows);
    let program: Uint8Array | undefined;
    let makeProgram = reverse ? undefined : options.program;
    let ahead: ScanAhead | undefined;
    let isOver = false;
    const computed = async (rest: KeyRange, bytes: Uint8Array): Promise<RowPage> => {
      const snapshot = await this.#snapshot;
      assert(snapshot !== undefined, "K5: the first page has brought the snapshot");
      if (!isOver) ahead ??= this.#context.ahead(rest, bytes, snapshot);
      const found = (await ahead?.take(rest)) ?? (await this.#computedPage(rest, bytes, snapshot));
      if (found !== undefined) return found;
      plainRows *= 2; // K5
      plainLeft = plainRows;
      return await this.#page(rest, reverse, size);
    };
    let page = this.#page(range, reverse, size);
    try {
      for (;;) {
        const { rows, rest } = page instanceof Promise ? await page : page;
        left -= rows.length;
        if (rest === undefined || left <= 0) {
          if (rows.length > 0) yield rows;
          return;
        }
        plainLeft -= rows.length + 1; // a page may have deleted rows only
        size = Math.min(size * 4, PAGE_ROWS_MAX, left);
        if (plainLeft <= 0 && makeProgram !== undefined) [program, makeProgram] = [makeProgram(), undefined];
        page = plainLeft <= 0 && program !== undefined ? computed(rest, program) : this.#page(rest, reverse, size);
        if (page instanceof Promise) page.catch(() => undefined); // the next turn of the loop sees the failure, unless the caller has left
        if (rows.length > 0) yield rows;
      }
    } finally {
      isOver = true;
      ahead?.stop();
    }
  }

  #page(range: KeyRange, reverse: boolean, limit: number): RowPage | Promise<RowPage> {
    const now = this.#readNow({ type: "scan", range, reverse, limit });
    return now?.type === "rows" ? now : this.#nextPage(range, reverse, limit);
  }

  async #nextPage(range: KeyRange, reverse: boolean, limit: number): Promise<RowPage> {
    const result = await this.#read((at) => ({ type: "scan", range, reverse, limit, ...at }));
    assert(result.type === "rows", "a scan returns rows", { type: result.type });
    const { rows } = result;
    const last = rows.at(-1)?.[0];
    if (rows.length < limit || last === undefined) return { rows, rest: undefined };
    return { rows, rest: reverse ? { from: range.from, to: last } : { from: successor(last), to: range.to } };
  }

  async #computedPage(range: KeyRange, program: Uint8Array, snapshot: Snapshot): Promise<RowPage | undefined> {
    const result = await this.#context.run({ type: "compute", range, program, ...snapshot });
    assert(result.type === "computed", "a program returns what it has computed", { type: result.type });
    return result.page;
  }

  /** The statement has read something, so it can lock. */
  get hasSnapshot(): boolean {
    return this.#snapshot !== undefined;
  }

  /** `shared`: one more key, which is locked `key-share` in the same call. Its state comes last. */
  async lock(
    keys: readonly Uint8Array[],
    strength: LockStrength,
    wait: LockWait,
    shared?: Uint8Array,
  ): Promise<readonly RowLockState[]> {
    if (keys.length === 0) return [];
    const snapshot = await this.#snapshot;
    assert(snapshot !== undefined, "a statement locks rows that it has read");
    const { at } = snapshot;
    const { lockMs, isLatest } = this.#context;
    const waitMs = wait === "wait" ? lockMs : 0;
    const states: RowLockState[] = [];
    const skipsLocked = wait === "skip";
    try {
      for (const part of partsOf(keys)) {
        const isLast = states.length + part.length === keys.length;
        const rows = { keys: part, strength, waitMs, at, skipsLocked, isLatest, shared: isLast ? shared : undefined };
        const result = await this.#context.run({ type: "lock-rows", ...rows });
        assert(result.type === "row-locks", "locking rows returns their states", { type: result.type });
        states.push(...result.states);
      }
      return states;
    } catch (error) {
      if (wait !== "nowait" || !(error instanceof SqlError) || error.sqlState !== "55P03") throw error;
      throw new SqlError("55P03", "could not obtain lock on row", error.fields);
    }
  }

  async getLocked(keys: readonly Uint8Array[], lock: LockStrength): Promise<readonly (Uint8Array | undefined)[]> {
    if (keys.length === 0) return [];
    // Without `at`: at READ COMMITTED this reads what is newest once the lock is there.
    const values: (Uint8Array | undefined)[] = [];
    for (const part of partsOf(keys)) {
      const { lockMs: waitMs, isLatest } = this.#context;
      const result = await this.#context.run({ type: "read", keys: part, lock, waitMs, isLatest });
      assert(result.type === "values", "a read returns values", { type: result.type });
      values.push(...result.values);
    }
    return values;
  }

  /** K3 */
  #readNow(read: PlainRead): ReadAnswer | undefined {
    const known = this.#snapshot;
    if (known instanceof Promise) return undefined;
    const answer = this.#context.readNow(known === undefined ? read : { ...read, at: known.at }, known?.written);
    if (answer !== undefined) this.#snapshot ??= { at: answer.at, written: 0 };
    return answer;
  }

  /** K1: the first call brings the timestamp, and others wait for it. */
  async #read(step: (snapshot: Partial<Snapshot>) => TransactionStep): Promise<Answer> {
    const known = this.#snapshot;
    if (known !== undefined) return await this.#context.run(step(known instanceof Promise ? await known : known));
    const { isLatest } = this.#context;
    const { promise, resolve, reject } = Promise.withResolvers<Snapshot>();
    promise.catch(() => undefined); // perhaps nobody waits
    this.#snapshot = promise;
    try {
      const result = await this.#context.run(step(isLatest ? { isLatest } : {}));
      assert(result.type === "values" || result.type === "rows", "a read returns what it has read");
      const { at, written = 0 } = result;
      assert(at !== undefined, "a gateway in this process says at which timestamp it has read");
      this.#snapshot = isLatest ? { at, written, isLatest } : { at, written };
      resolve(this.#snapshot);
      return result;
    } catch (error) {
      reject(error);
      throw error;
    }
  }

  #count(key: Uint8Array, value: Uint8Array | undefined): void {
    this.#bytes += key.length + (value?.length ?? 0);
    checkSize(this.#bytes, this.#changes.size, this.#context.sizeMax);
  }

  insert(key: Uint8Array, value: Uint8Array): boolean {
    this.#count(key, value);
    const change = this.#changes.get(keyName(key));
    if (change === undefined) {
      this.#changes.set(keyName(key), { key, value, isReplaced: false, locks: true, strength: "update" });
      return true;
    }
    if (change.value !== undefined) return false;
    change.value = value;
    return true;
  }

  add(key: Uint8Array, value: Uint8Array): void {
    this.#count(key, value);
    const name = keyName(key);
    const change = this.#changes.get(name);
    assert(change?.value === undefined, "a key that no other row can have");
    if (change !== undefined) change.value = value;
    else this.#changes.set(name, { key, value, isReplaced: false, locks: false, strength: "update", isNew: true });
  }

  update(key: Uint8Array, value: Uint8Array, strength: "update" | "no-key-update" = "update"): boolean {
    const change = this.#changes.get(keyName(key));
    if (change?.isReplaced === false) return false; // UPDATE t SET id = 2: the first row has come to the key of the second, which stays there
    this.#count(key, value);
    this.#changes.set(keyName(key), { key, value, isReplaced: true, locks: false, strength });
    return true;
  }

  hasReplaced(key: Uint8Array): boolean {
    return this.#changes.get(keyName(key))?.isReplaced === true;
  }

  remove(key: Uint8Array, isUnique = false): void {
    this.#count(key, undefined);
    const change = this.#changes.get(keyName(key));
    if (change === undefined) {
      this.#changes.set(keyName(key), { key, value: undefined, isReplaced: true, locks: isUnique, strength: "update" });
    } else if (change.isReplaced) change.value = undefined;
    else change.isReplaced = true; // a row of this statement takes the key that another one leaves
  }

  /**
   * K2. The end of a statement that has succeeded. Returns the key of an entry that should be new and exists already; then the statement has failed. Waits
   * for transactions that are writing the same new entries, or remove them.
   */
  async finish(): Promise<Uint8Array | undefined> {
    const changes = [...this.#changes.values()];
    this.#changes.clear();
    if (!changes.some(({ locks }) => locks)) {
      this.#context.apply(changes);
      return undefined;
    }
    let entries = 0;
    const writes = changes.map((change): WriteStatement => {
      const { key, value, strength, isReplaced, locks, isNew } = change;
      if (isNew === true) return change;
      if (isReplaced) return { key, value, strength, locks };
      return { key, value, ifAbsent: true, locks: locks && ++entries <= this.#context.lockedEntriesMax };
    });
    for (const part of partsOf(writes)) {
      if (writes.length > KEYS_AT_ONCE) await this.#context.pause?.(); // all answers may come in one turn
      const result = await this.#context.run({ type: "write", writes: part, waitMs: this.#context.lockMs });
      // The parts before it are written, but a transaction with a failed statement never commits them.
      if (result.type === "exists") return result.key;
    }
    return undefined;
  }
}

function* partsOf<T>(items: readonly T[]): Generator<readonly T[]> {
  for (let at = 0; at < items.length; at += KEYS_AT_ONCE) {
    yield items.length <= KEYS_AT_ONCE ? items : items.slice(at, at + KEYS_AT_ONCE);
  }
}

async function guarded<T>(call: Promise<T>): Promise<T> {
  try {
    return await call;
  } catch (error) {
    throw error instanceof AlthingError ? storageError(error) : error;
  }
}
