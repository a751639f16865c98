/**
 * What clients do with the keyspace of whole nodes, and what must hold afterwards. Each load has its own keys, so that
 * several loads can use the same tablets:
 *
 * - `bank`: money moves between accounts. A transaction that reads all accounts, at any isolation level, sees the same
 *   sum.
 * - `append`: lists that grow, for the checker `sim/checkers/list-append.ts`.
 * - `register`: values that are replaced, for the checker `sim/checkers/rw-register.ts`.
 * - `counter`: one key that all clients increase. Every acknowledged step is in it, and none is there twice.
 *
 * Source  Kingsbury & Alvaro 2020, sections 3 and 5; the bank is older than that.
 */
import { assert } from "../../../src/base/assert.ts";
import { AlthingError } from "../../../src/base/errors.ts";
import type { Database } from "../../../src/database/database.ts";
import type { DatabaseTransaction } from "../../../src/database/database-transaction.ts";
import type { JsonCompatible } from "../../../src/database/value-codec.ts";
import type { Level } from "../../../src/sim/checkers/anomalies.ts";
import { checkListAppend } from "../../../src/sim/checkers/list-append.ts";
import { checkRwRegister } from "../../../src/sim/checkers/rw-register.ts";
import { type AppendOp, type RegisterOp, TransactionHistory } from "../../../src/sim/checkers/transaction.ts";
import { type TxnVerdict, verdictText } from "../../../src/sim/checkers/txn-verdict.ts";
import { type PlannedOp, TxnWorkload } from "../../../src/sim/checkers/txn-workload.ts";
import type { SimClient } from "../../../src/sim/sim-client.ts";
import type { SqlServer } from "../../../src/sql/contract/sql-session.ts";
import type { IsolationLevel } from "../../../src/txn/transaction-service.ts";

export const loadNames = ["bank", "append", "register", "counter"] as const;
export type LoadName = (typeof loadNames)[number];

/** What a load needs from a node. */
export interface DatabaseNode {
  readonly database: Database;
  /** Values that the node may serve immediately. Absent: clients read in transactions only. */
  readNow?(keys: readonly string[]): readonly unknown[] | undefined;
  /** Values that the node reads without a transaction. Undefined: it has given up. */
  readOnce?(keys: readonly string[]): Promise<readonly unknown[] | undefined>;
  readonly sql?: SqlServer;
  close(): Promise<void>;
}

export type Client = SimClient<DatabaseNode>;

/** The outcome of a transaction, as far as its client knows it. */
export type End = "committed" | "aborted" | "unknown";

export interface Load {
  /** Runs one transaction. */
  step(client: Client): Promise<End>;
  /** Reads everything once more after all faults and writes have ended. Returns false to be called again. */
  last(client: Client): Promise<boolean>;
  /** Throws if a guarantee was violated. */
  check(): void;
}

type Work<R> = (tx: DatabaseTransaction<JsonCompatible>) => Promise<R>;

/** The timeout of clients that have one; the others wait until the transaction ends. */
const TIMEOUT_MS = 3_000;
/** After this time even a transaction without a timeout must have ended, and its call too. */
const CALL_MS = 45_000;

/**
 * Runs a transaction at `node`.
 * Any error except `OUTCOME_UNKNOWN` promises that nothing happened, and the load relies on this.
 */
export async function transact<R>(
  client: Client,
  { node = client.anyNode(), level }: { readonly node?: number; readonly level: IsolationLevel },
  work: Work<R>,
): Promise<{ readonly end: End; readonly value?: R }> {
  const timeout = client.random.chance(0.5) ? { timeoutMs: TIMEOUT_MS } : {};
  const call = await client.call(node, ({ database }) => database.transaction(work, { isolation: level, ...timeout }), {
    timeoutMs: CALL_MS,
  });
  switch (call.type) {
    case "response":
      client.progress();
      return { end: "committed", value: call.value };
    case "error": {
      const { error } = call;
      assert(error instanceof AlthingError, "a transaction fails with a code", { error });
      const isUnknown = error.code === "OUTCOME_UNKNOWN";
      assert(isUnknown || error.retry === "safe", "otherwise only retryable errors are allowed", {
        error,
      });
      return { end: isUnknown ? "unknown" : "aborted" };
    }
    case "rejected":
      return { end: "aborted" };
    case "unknown":
      assert(call.why === "died", "a transaction must end in time on a living node", { node, atMs: client.nowMs });
      return { end: "unknown" };
  }
}

export interface LoadOptions {
  readonly seed: number;
  readonly level: IsolationLevel;
  /** As in `TxnWorkload`. */
  readonly repeatChance: number;
}

export function makeLoad(name: LoadName, { seed, level, repeatChance }: LoadOptions): Load {
  switch (name) {
    case "bank":
      return bank(level);
    case "append":
      return history(new TxnWorkload({ seed, keys: 6, maxWritesPerKey: 24, repeatChance }), level, appendOps);
    case "register":
      return history(
        new TxnWorkload({ seed: seed + 1, keys: 8, maxWritesPerKey: 200, repeatChance }),
        level,
        registerOps,
      );
    case "counter":
      return counter(level);
  }
}

// ── The bank ──

const ACCOUNTS = 12;
/** The initial balance of each account. An account that reaches twice this amount is deleted. */
const BALANCE = 100;
const accounts = Array.from({ length: ACCOUNTS }, (_, i) => `account/${String(i).padStart(2, "0")}`);

function bank(level: IsolationLevel): Load {
  const locks = level === "read-committed" ? ({ lock: "update" } as const) : {};
  const look = async (client: Client): Promise<End> => {
    const reverse = client.random.chance(0.5);
    const isSnapshot = client.random.chance(0.5);
    const { end, value } = await transact(client, { level: isSnapshot ? "repeatable-read" : level }, async (tx) => {
      const balances: number[] = [];
      for await (const [, balance] of tx.scan<string, number>({ prefix: "account/", reverse })) balances.push(balance);
      return balances;
    });
    if (end !== "committed" || value === undefined) return end;
    const sum = value.reduce((before, balance) => before + balance, (ACCOUNTS - value.length) * BALANCE);
    assert(sum === ACCOUNTS * BALANCE, "the sum must not change", {
      sum,
      value,
      atMs: client.nowMs,
      level,
      isSnapshot,
    });
    return end;
  };
  return {
    step: async (client) => {
      if (client.random.chance(0.3)) return await look(client);
      const [from = "", to = ""] = client.random.shuffle([...accounts]);
      const wanted = client.random.between(1, 80);
      const { end } = await transact(client, { level }, async (tx) => {
        const has = (await tx.get<number>(from, locks)) ?? BALANCE;
        const gets = (await tx.get<number>(to, locks)) ?? BALANCE;
        const amount = Math.min(has, wanted);
        put(tx, from, has - amount);
        put(tx, to, gets + amount);
      });
      return end;
    },
    last: async (client) => (await look(client)) === "committed",
    check: () => undefined,
  };
}

function put(tx: DatabaseTransaction<JsonCompatible>, account: string, balance: number): void {
  if (balance === BALANCE) tx.delete(account);
  else tx.put(account, balance);
}

// ── Histories ──

/** What the checkers look for at each level. */
export const promised: Readonly<Record<IsolationLevel, Level>> = {
  serializable: "strict-serializable",
  "repeatable-read": "snapshot-isolation",
  "read-committed": "read-committed",
};

interface Kind<Op> {
  /** The prefix of the load's keys in the keyspace. */
  readonly prefix: string;
  run(tx: DatabaseTransaction<JsonCompatible>, plan: readonly PlannedOp[], level: IsolationLevel): Promise<Op[]>;
  /** What the transaction may have written if its outcome is unknown. */
  written(plan: readonly PlannedOp[]): Op[];
  read(key: string, value: unknown): Op;
  check(transactions: ReturnType<TransactionHistory<Op>["transactions"]>, level: Level): TxnVerdict;
}

const appendOps: Kind<AppendOp> = {
  prefix: "list/",
  run: async (tx, plan, level) => {
    const done: AppendOp[] = [];
    for (const { type, key, ...rest } of plan) {
      // At READ COMMITTED a transaction must lock what it reads and then replaces.
      const lock = type === "write" && level === "read-committed" ? ({ lock: "update" } as const) : {};
      const list = (await tx.get<number[]>(`list/${key}`, lock)) ?? [];
      if (!("value" in rest)) done.push({ type: "read", key, list });
      else {
        tx.put(`list/${key}`, [...list, rest.value]);
        done.push({ type: "append", key, value: rest.value });
      }
    }
    return done;
  },
  written: (plan) =>
    plan.flatMap((op): AppendOp[] => (op.type === "read" ? [] : [{ type: "append", key: op.key, value: op.value }])),
  read: (key, value) => ({ type: "read", key, list: (value ?? []) as readonly number[] }), // only appends write there
  check: (transactions, level) => checkListAppend(transactions, { level }),
};

const registerOps: Kind<RegisterOp> = {
  prefix: "register/",
  run: async (tx, plan) => {
    const done: RegisterOp[] = [];
    for (const op of plan) {
      const { key } = op;
      if (op.type === "read") done.push({ type: "read", key, value: await tx.get<number>(`register/${key}`) });
      else {
        tx.put(`register/${key}`, op.value);
        done.push({ type: "write", key, value: op.value });
      }
    }
    return done;
  },
  written: (plan) =>
    plan.flatMap((op): RegisterOp[] => (op.type === "read" ? [] : [{ type: "write", key: op.key, value: op.value }])),
  read: (key, value) => ({ type: "read", key, value: value as number | undefined }), // only numbers are written there
  check: (transactions, level) =>
    checkRwRegister(transactions, { level, sources: { linearizableKeys: level === "strict-serializable" } }),
};

/** Asks the nodes one after the other whether they can read without a transaction. */
async function readNow(
  client: Client,
  prefix: string,
  plan: readonly PlannedOp[],
): Promise<readonly unknown[] | undefined> {
  const keys = plan.map(({ key }) => `${prefix}${key}`);
  for (let node = 1; node <= client.nodes; node++) {
    const read = async (at: DatabaseNode): Promise<readonly unknown[] | undefined> =>
      at.readNow?.(keys) ??
      (at.readOnce !== undefined && client.random.chance(0.5) ? await at.readOnce(keys) : undefined);
    const call = await client.call(node, read, { timeoutMs: CALL_MS });
    if (call.type === "response" && call.value !== undefined) return call.value;
  }
  return undefined;
}

function history<Op>(workload: TxnWorkload, level: IsolationLevel, kind: Kind<Op>): Load {
  const seen = new TransactionHistory<Op>();
  const keys = new Set<string>();
  // After an unknown outcome the client continues as another one, because its transaction may still be running.
  const processes = new Map<number, number>();
  let lastProcess = 1_000;
  const run = async (client: Client, plan: readonly PlannedOp[]): Promise<End> => {
    const id = seen.begin(processes.get(client.number) ?? client.number);
    const found = plan.every(({ type }) => type === "read") ? await readNow(client, kind.prefix, plan) : undefined;
    if (found !== undefined) {
      seen.end(
        id,
        "committed",
        plan.map(({ key }, i) => kind.read(key, found[i])),
      );
      return "committed";
    }
    const { end, value } = await transact(client, { level }, (tx) => kind.run(tx, plan, level));
    seen.end(id, end, value ?? kind.written(plan));
    if (end === "unknown") processes.set(client.number, ++lastProcess);
    return end;
  };
  return {
    step: (client) => {
      const plan = workload.next();
      for (const { key } of plan) keys.add(key);
      return run(client, plan);
    },
    last: async (client) => {
      const all = [...keys].map((key): PlannedOp => ({ type: "read", key }));
      return (await run(client, all)) === "committed";
    },
    check: () => {
      const verdict = kind.check(seen.transactions(), promised[level]);
      assert(verdict.type === "ok", `${kind.prefix}: ${verdictText(verdict)}`);
    },
  };
}

// ── The counter ──

const COUNTER = "counter";

function counter(level: IsolationLevel): Load {
  let acknowledged = 0;
  let unknown = 0;
  let final: number | undefined;
  const locks = level === "read-committed" ? ({ lock: "update" } as const) : {};
  return {
    step: async (client) => {
      const { end } = await transact(client, { level }, async (tx) => {
        tx.put(COUNTER, ((await tx.get<number>(COUNTER, locks)) ?? 0) + 1);
      });
      if (end === "committed") acknowledged++;
      if (end === "unknown") unknown++;
      return end;
    },
    last: async (client) => {
      const { end, value } = await transact(client, { level }, async (tx) => (await tx.get<number>(COUNTER)) ?? 0);
      final = value;
      return end === "committed";
    },
    check: () => {
      assert(final !== undefined, "the counter was read at the end");
      assert(final >= acknowledged && final <= acknowledged + unknown, "each step of the counter must count once", {
        final,
        acknowledged,
        unknown,
      });
    },
  };
}
