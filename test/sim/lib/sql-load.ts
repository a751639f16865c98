/**
 * list-append through SQL, for the checker `sim/checkers/list-append.ts`, while other sessions change the table itself.
 *
 * A list is a row. Appending is an upsert, or an update by key; reading goes through the primary key, another unique
 * index, or a scan, which must all show the same lists.
 * Other sessions add and drop columns and indexes, and copy the rows into another shape.
 *
 * Source  Kingsbury & Alvaro 2020, section 3.
 */
import { assert } from "../../../src/base/assert.ts";
import { checkListAppend } from "../../../src/sim/checkers/list-append.ts";
import { type AppendOp, TransactionHistory } from "../../../src/sim/checkers/transaction.ts";
import { verdictText } from "../../../src/sim/checkers/txn-verdict.ts";
import { type PlannedOp, TxnWorkload } from "../../../src/sim/checkers/txn-workload.ts";
import type { SqlServer, SqlSession } from "../../../src/sql/contract/sql-session.ts";
import { SqlError } from "../../../src/sql/sql-error.ts";
import { loadParser } from "../../../src/sql/syntax/parse-statement.ts";
import type { SqlValue } from "../../../src/sql/values/sql-value.ts";
import type { IsolationLevel } from "../../../src/txn/transaction-service.ts";
import { type Client, type End, type Load, type LoadOptions, promised } from "./keyspace-loads.ts";

// It takes real time, so a simulation whose first session loaded it would not repeat.
await loadParser();

/** After one of these nothing has happened: the client may run the transaction again. */
const retryable = new Set(["40001", "40P01", "53100", "53400", "55P03", "57014", "57P01", "57P03", "58000"]);
const UNKNOWN = "40003";
/** Even a transaction that waits for others must have ended after this time, and its call too. */
const CALL_MS = 45_000;
const DDL_CHANCE = 0.06;

const definitions = [
  "alter table lists add column if not exists note text default 'x'",
  "alter table lists drop column if exists note",
  "create index if not exists by_size on lists (cardinality(list), name)",
  "drop index if exists by_size",
  // Announced, validated with concurrent writers, and published.
  "alter table lists alter column name set not null",
  "alter table lists alter column name drop not null",
  // Both copy all rows into another storage.
  "alter table lists alter column mark type numeric",
  "alter table lists alter column mark type int",
  "analyze lists",
];

export interface SqlTally {
  appends: number;
  reads: number;
  definitions: number;
}

/** Runs `work` in a session, and ends the transaction that it leaves open. */
export type Ending = <R>(
  client: Client,
  work: (session: SqlSession) => Promise<R>,
) => Promise<{ readonly end: End; readonly value?: R }>;

export const committing: Ending = (client, work) =>
  inSession(client, async (session) => {
    const value = await work(session);
    await rowsOf(session, "commit");
    return value;
  });

/** `ddlTimeout`: the `lock_timeout` of DDL. */
export function sqlLoad(
  { seed, level, repeatChance }: LoadOptions,
  { ending = committing, ddlTimeout }: { readonly ending?: Ending; readonly ddlTimeout?: string } = {},
): Load & { readonly tally: SqlTally } {
  const workload = new TxnWorkload({ seed: seed + 2, keys: 5, maxWritesPerKey: 24, repeatChance });
  const history = new TransactionHistory<AppendOp>();
  const keys = new Set<string>();
  const tally: SqlTally = { appends: 0, reads: 0, definitions: 0 };
  // After an unknown outcome the client continues as another one, because its transaction may still be running.
  const processes = new Map<number, number>();
  let lastProcess = 1_000;
  let isMade = false;

  const run = async (client: Client, plan: readonly PlannedOp[]): Promise<End> => {
    const id = history.begin(processes.get(client.number) ?? client.number);
    const ways = plan.map(() => client.random.below(3));
    const { end, value } = await ending(client, async (session) => {
      const done: AppendOp[] = [];
      await rowsOf(session, `begin isolation level ${level.replace("-", " ")}`);
      for (const [i, op] of plan.entries()) {
        if (op.type === "read")
          done.push({ type: "read", key: op.key, list: await read(session, op.key, ways[i] ?? 0) });
        else {
          await append(session, op.key, op.value, ways[i] ?? 0);
          done.push({ type: "append", key: op.key, value: op.value });
        }
      }
      return done;
    });
    const written = plan.flatMap((op): AppendOp[] =>
      op.type === "read" ? [] : [{ type: "append", key: op.key, value: op.value }],
    );
    history.end(id, end, value ?? written);
    if (end === "unknown") processes.set(client.number, ++lastProcess);
    if (end === "committed") {
      tally.appends += written.length;
      tally.reads += plan.length - written.length;
    }
    return end;
  };

  return {
    tally,
    step: async (client) => {
      if (!isMade) {
        const made = await inSession(client, (session) =>
          rowsOf(
            session,
            "create table if not exists lists (key text primary key, name text unique, list int[] not null, mark int)",
          ),
        );
        isMade ||= made.end === "committed";
        return made.end;
      }
      if (client.random.chance(DDL_CHANCE)) {
        const { end } = await inSession(client, async (session) => {
          if (ddlTimeout !== undefined) await rowsOf(session, `set lock_timeout = '${ddlTimeout}'`);
          await rowsOf(session, client.random.pick(definitions));
        });
        if (end === "committed") tally.definitions++;
        return end;
      }
      const plan = workload.next();
      for (const { key } of plan) keys.add(key);
      return await run(client, plan);
    },
    last: async (client) => {
      if (!isMade) return true;
      const all = [...keys].map((key): PlannedOp => ({ type: "read", key }));
      return (await run(client, all)) === "committed";
    },
    check: () => {
      const verdict = checkListAppend(history.transactions(), { level: promised[level satisfies IsolationLevel] });
      assert(verdict.type === "ok", `lists of SQL: ${verdictText(verdict)}`);
    },
  };
}

export function openSession(sql: SqlServer): Promise<SqlSession> {
  const listener = { notice: () => undefined, notification: () => undefined, setting: () => undefined };
  return sql.open({ user: "althing", database: "althing", settings: new Map(), listener });
}

/** Runs `work` in a session of its own, by default at some node. */
export async function inSession<R>(
  client: Client,
  work: (session: SqlSession) => Promise<R>,
  { timeoutMs = CALL_MS, node = client.anyNode() }: { readonly timeoutMs?: number; readonly node?: number } = {},
): Promise<{ readonly end: End; readonly value?: R }> {
  const call = await client.call(
    node,
    async ({ sql }) => {
      assert(sql !== undefined, "nodes of this load have SQL");
      const session = await openSession(sql);
      try {
        return await work(session);
      } finally {
        await session.close();
      }
    },
    { timeoutMs },
  );
  switch (call.type) {
    case "response":
      client.progress();
      return { end: "committed", value: call.value };
    case "error": {
      const { error } = call;
      assert(error instanceof SqlError, "SQL fails with a code", { error });
      if (error.sqlState === UNKNOWN) return { end: "unknown" };
      assert(retryable.has(error.sqlState), "otherwise only retryable errors are allowed", { error });
      return { end: "aborted" };
    }
    case "rejected":
      return { end: "aborted" };
    case "unknown":
      assert(call.why === "died", "a transaction must end in time on a living node", { node, atMs: client.nowMs });
      return { end: "unknown" };
  }
}

async function append(session: SqlSession, key: string, value: number, way: number): Promise<void> {
  if (way === 2) {
    // A session makes locked reads once it has seen the catalog's version
    await rowsOf(session, "select from lists where key = ''");
    for await (const result of session.query(`update lists set list = list || ${value} where key = '${key}'`))
      if (result.type === "done" && result.tag === "UPDATE 1") return;
  }
  const upsert = (list: string, name: string): string =>
    `insert into lists (key, name, list) values (${name}, 'n' || ${name}, ${list})
     on conflict (key) do update set list = lists.list || excluded.list`;
  if (way === 0) {
    await rowsOf(session, upsert(`array[${value}]`, `'${key}'`));
    return;
  }
  await session.prepare("", upsert("array[$2::int]", "$1::text"), []);
  await session.bind("", "", [key, value]);
  const result = await session.execute("", 0);
  assert(result.type === "done" && result.tag === "INSERT 0 1", "an upsert writes one row", { type: result.type });
}

async function read(session: SqlSession, key: string, way: number): Promise<readonly number[]> {
  const where = [`key = '${key}'`, `name = 'n${key}'`, `key || '' = '${key}'`][way] ?? "";
  const rows = await rowsOf(session, `select unnest(list) from lists where ${where}`);
  return rows.map(([value]) => value as number); // an int
}

export async function rowsOf(session: SqlSession, text: string): Promise<readonly (readonly SqlValue[])[]> {
  const found: (readonly SqlValue[])[] = [];
  for await (const result of session.query(text)) {
    if (result.type !== "rows") continue;
    for (let rows = await result.next(); rows !== undefined; rows = await result.next()) found.push(...rows);
  }
  return found;
}
