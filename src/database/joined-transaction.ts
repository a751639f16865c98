/**
 * Runs a function that was written for serializable transactions as the last part of another open transaction, the
 * host, whose isolation level may be weaker.
 * Source  Thomson & Abadi 2010 (The Case for Determinism in Database Systems), section 4.2: a first run finds the keys.
 *
 * joined-txn/locked-reads. When the function's writes are passed to the host, the host has locked every row that the
 *     function has read, and these rows still have the values that it saw. Absent keys count as rows.
 * joined-txn/ordered-locks. An attempt takes no lock while it runs. Afterwards it locks in key order, each row at the
 *     strength that it needs, so two hosts that read and then write one row do not deadlock.
 *
 * A scan is repeated after the locks, but its range is not locked: another transaction may insert a row there before
 * the host commits. The function must tolerate that.
 *
 * Two hosts increment a counter that is 5:
 *     A and B read 5     A locks it, finds 5, writes 6, commits     B locks it, finds 6, runs again, writes 7
 */
import { assert } from "../base/assert.ts";
import { compareBytes, equalBytes } from "../base/bytes.ts";
import { AlthingError } from "../base/errors.ts";
import { TIMESTAMP_ZERO } from "../base/timestamp.ts";
import { containsKey, type KeyRange } from "../keyspace/key-range.ts";
import { keyName } from "../txn/key-name.ts";
import type {
  PlainTransaction,
  PlainWrite,
  Row,
  StepResult,
  TransactionService,
  TransactionStep,
} from "../txn/transaction-service.ts";
import { DatabaseTransaction } from "./database-transaction.ts";
import { TransactionCalls } from "./transaction-calls.ts";
import { byteValues } from "./value-codec.ts";

type Value = Uint8Array | undefined;
type Strength = "share" | "update";

export interface HostScan {
  readonly range: KeyRange;
  readonly reverse: boolean;
  readonly limit: number;
}

export interface HostSnapshot {
  get(keys: readonly Uint8Array[]): Promise<readonly Value[]>;
  scan(scan: HostScan): Promise<readonly Row[]>;
}

/** An open transaction. Its errors are passed on unchanged. */
export interface HostTransaction {
  readonly limits: TransactionService["limits"];
  /** The newest committed rows, and the host's own writes. */
  snapshot(): HostSnapshot;
  /** Locks the keys in their order until the host ends, and returns their newest values. */
  lock(keys: readonly Uint8Array[], strength: Strength): Promise<readonly Value[]>;
  /** Each key occurs once, and is locked or has never been used. */
  write(writes: readonly PlainWrite[]): Promise<void>;
}

interface Read {
  readonly key: Uint8Array;
  readonly value: Value;
  readonly strength: Strength;
}

/** A further attempt needs a concurrent change of a row that is not locked yet. */
const ATTEMPTS_MAX = 20;

/**
 * `work` may be called several times. It may get, scan, put and delete, also in the reserved rows, and gets no callback
 * after the commit. Fails with its errors, and with TXN_RETRY.
 */
export async function runJoined<R>(
  host: HostTransaction,
  work: (tx: DatabaseTransaction<Uint8Array>) => Promise<R>,
): Promise<R> {
  const locked = new Map<string, Read>();
  for (let run = 1; run <= ATTEMPTS_MAX; run++) {
    const attempt = new Attempt(host, locked);
    const service = { limits: host.limits, begin: () => attempt };
    const calls = new TransactionCalls(service, { level: "read-committed", run, readOnly: false });
    const result = await work(new DatabaseTransaction(calls, byteValues, "reserved"));
    await calls.flush();
    if (!(await attempt.validate())) continue; // joined-txn/locked-reads
    await host.write(attempt.writes());
    return result;
  }
  throw new AlthingError("TXN_RETRY", "Cannot commit: other transactions keep changing the same rows; retry it");
}

const isSame = (a: Value, b: Value): boolean => (a === undefined || b === undefined ? a === b : equalBytes(a, b));

/** Reads from one snapshot of the host, and buffers the writes. */
class Attempt implements PlainTransaction {
  readonly #host: HostTransaction;
  readonly #snapshot: HostSnapshot;
  readonly #locked: Map<string, Read>;
  readonly #reads = new Map<string, Read>();
  readonly #scans: (HostScan & { readonly rows: readonly Row[] })[] = [];
  readonly #writes = new Map<string, PlainWrite>();
  #last: Promise<unknown> = Promise.resolve();

  constructor(host: HostTransaction, locked: Map<string, Read>) {
    this.#host = host;
    this.#snapshot = host.snapshot();
    this.#locked = locked;
  }

  run(writes: readonly PlainWrite[], step: TransactionStep): Promise<StepResult> {
    const result = this.#last.then(() => this.#run(writes, step));
    this.#last = result.catch(() => undefined); // the caller sees the failure
    return result;
  }

  commit(): never {
    throw new TypeError("only the host commits");
  }

  abort(): void {
    this.#writes.clear();
  }

  writes(): readonly PlainWrite[] {
    return [...this.#writes.values()];
  }

  /** joined-txn/ordered-locks. Resolves with whether all reads are still valid. */
  async validate(): Promise<boolean> {
    const needed = [...this.#reads]
      .map(([name, read]): Read => (this.#writes.has(name) ? { ...read, strength: "update" } : read))
      .filter(({ key, strength }) => ![strength, "update"].includes(this.#locked.get(keyName(key))?.strength ?? ""))
      .sort((a, b) => compareBytes(a.key, b.key));
    for (let first = needed[0]; first !== undefined; first = needed[0]) {
      const { strength } = first;
      const end = needed.findIndex((read) => read.strength !== strength);
      const keys = needed.splice(0, end === -1 ? needed.length : end).map(({ key }) => key);
      const values = await this.#host.lock(keys, strength);
      keys.forEach((key, i) => void this.#locked.set(keyName(key), { key, value: values[i], strength }));
    }
    for (const [name, { value }] of this.#reads) if (!isSame(value, this.#locked.get(name)?.value)) return false;
    const now = this.#host.snapshot();
    for (const { rows, ...scan } of this.#scans) {
      const found = await now.scan(scan);
      if (found.length !== rows.length || found.some(([key], i) => !isSame(key, rows[i]?.[0]))) return false;
    }
    return true;
  }

  async #run(writes: readonly PlainWrite[], step: TransactionStep): Promise<StepResult> {
    for (const write of writes) this.#writes.set(keyName(write.key), write);
    if (step.type === "read") return { type: "values", values: await this.#get(step.keys, step.lock === "update") };
    if (step.type === "scan") return { type: "rows", rows: await this.#scan(step), at: TIMESTAMP_ZERO };
    assert(step.type === "write" && step.writes.length === 0, "a joined function only gets, scans, puts and deletes");
    return { type: "written" };
  }

  async #get(keys: readonly Uint8Array[], isForUpdate: boolean): Promise<readonly Value[]> {
    const known = (key: Uint8Array): { readonly value: Value } | undefined => {
      const name = keyName(key);
      return this.#writes.get(name) ?? this.#reads.get(name) ?? this.#locked.get(name);
    };
    const missing = keys.filter((key) => known(key) === undefined);
    const values = missing.length === 0 ? [] : await this.#snapshot.get(missing);
    missing.forEach((key, i) => this.#note(key, values[i], isForUpdate));
    return keys.map((key) => {
      const value = known(key)?.value;
      if (!this.#writes.has(keyName(key))) this.#note(key, value, isForUpdate);
      return value;
    });
  }

  async #scan({ range, reverse, limit }: HostScan): Promise<readonly Row[]> {
    const own = this.writes().filter(({ key }) => containsKey(range, key));
    const scan = { range, reverse, limit: limit + own.length };
    const rows = await this.#snapshot.scan(scan);
    this.#scans.push({ ...scan, rows });
    for (const [key, value] of rows) this.#note(key, value, false);
    const merged = rows.filter(([key]) => !this.#writes.has(keyName(key)));
    for (const { key, value } of own) if (value !== undefined) merged.push([key, value]);
    return merged.sort(([a], [b]) => (reverse ? compareBytes(b, a) : compareBytes(a, b))).slice(0, limit);
  }

  #note(key: Uint8Array, value: Value, isForUpdate: boolean): void {
    const name = keyName(key);
    if (isForUpdate || !this.#reads.has(name))
      this.#reads.set(name, { key, value, strength: isForUpdate ? "update" : "share" });
  }
}
