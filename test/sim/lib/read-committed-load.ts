/**
 * Concurrent READ COMMITTED transactions that would neither deadlock nor fail in PostgreSQL: replies to a few posts,
 * whose counters are updated in many ways. Locks that conflict are taken in the order of keys; `key-share` locks and
 * ON CONFLICT DO NOTHING come in any order. A second workload updates and locks sets of rows that keep changing.
 *
 * - Without faults no transaction fails (isolation/no-retry).
 * - With faults a transaction may lose a lock. Then it must not commit (held-locks/first-grant), so each counter equals
 *   its rows.
 */
import { assert } from "../../../src/base/assert.ts";
import type { SimClient } from "../../../src/sim/sim-client.ts";
import { SqlError } from "../../../src/sql/sql-error.ts";
import type { Client, Load } from "./keyspace-loads.ts";
import type { KeyspaceNode } from "./keyspace-scenario.ts";
import { inSession, rowsOf } from "./sql-load.ts";

const POSTS = [1, 2, 3];
const SPLITS = 4;

const schema = `
  create table if not exists post (id int primary key, slug text not null, replies int, unique (slug) include (replies));
  create index if not exists by_replies on post (replies);
  create table if not exists reply (id serial primary key, post int references post, slug text references post (slug));
  create table if not exists visit (id serial primary key, token text unique, hits int);
  insert into post select i, 'größe-' || i, 0 from generate_series(1, ${POSTS.length}) i on conflict do nothing`;

const slugOf = (id: number): string => `'größe-${id}'`;
const upsert = (...ids: readonly number[]): string =>
  `insert into post values ${ids.map((id) => `(${id}, ${slugOf(id)}, 0)`).join(", ")} on conflict`;

const replies: readonly ((id: number) => string)[] = [
  (id) => `insert into reply (post) values (${id})`,
  (id) => `insert into reply (slug) values (${slugOf(id)})`,
];

/** They conflict with nothing but a concurrent writer of the row, which they may wait for. */
const ignoredInserts: readonly ((id: number) => string)[] = [
  (id) => `${upsert(id)} do nothing`,
  (id) => `${upsert(id)} (slug) do nothing`,
  () => `${upsert(...POSTS)} do nothing`,
];

const increments: readonly ((id: number) => string)[] = [
  (id) => `update post set replies = replies + 1 where id = ${id}`,
  (id) => `update post set replies = replies + 1 where slug = ${slugOf(id)}`,
  (id) => `update post set id = ${id}, slug = ${slugOf(id)}, replies = replies + 1 where id = ${id}`,
  (id) => `${upsert(id)} (id) do update set replies = post.replies + 1`,
  (id) => `${upsert(id)} (slug) do update set replies = post.replies + 1`,
  (id) => `select from post where id = ${id} for no key update; update post set replies = replies + 1 where id = ${id}`,
];

/** On one row, as the last locks of a transaction. */
const visits = [
  "insert into visit (token, hits) values ('訪問', 1) on conflict (token) do update set hits = visit.hits + 1",
  "insert into visit (token, hits) values ('訪問', 1) on conflict do nothing",
  "delete from visit where token = '訪問'",
  "update visit set hits = hits + 1 where token = '訪問'",
];

function statementsOf({ random }: Client): readonly string[] {
  const ids = POSTS.filter(() => random.chance(0.6));
  const statements = ["begin", ...random.shuffle([...ids]).map((id) => random.pick(replies)(id))];
  if (random.chance(0.3)) statements.push(`select from post where id = ${random.pick(POSTS)} for key share`);
  if (random.chance(0.3)) statements.push(random.pick(ignoredInserts)(random.pick(POSTS)));
  if (random.chance(0.3))
    statements.push("savepoint s", random.pick(increments)(random.pick(POSTS)), "rollback to s", "release s");
  const listed = `id in (${[0, ...ids].join(", ")})`;
  if (random.chance(0.2)) statements.push(`select from post where ${listed} order by id for no key update`);
  if (random.chance(0.3)) statements.push(`update post set replies = replies + 1 where ${listed}`);
  else if (ids.length > 1 && random.chance(0.5))
    statements.push(`${upsert(...ids)} (${random.pick(["id", "slug"])}) do update set replies = post.replies + 1`);
  else statements.push(...ids.map((id) => random.pick(increments)(id)));
  if (random.chance(0.4)) statements.push(random.pick(visits));
  return [...statements, random.chance(0.1) ? "rollback" : "commit"];
}

const miscounted = `
  select id, replies from post p
  where replies <> (select count(*) from reply r where r.post = p.id or r.slug = p.slug)
     or not exists (select from post q where q.replies = p.replies and q.id + 0 = p.id)`;

interface Workload {
  readonly schema: string;
  readonly read: string;
  readonly statementsOf: (client: Client) => readonly string[];
  /** A query for the rows that show a lost update. */
  readonly miscounted: string;
}

const TASKS = 6;

/**
 * Rows begin and cease to match while a statement waits (lock-order/spare-locks), and DO NOTHING meets rows that are
 * locked (lock-order/on-conflict).
 */
const tasks: Workload = {
  schema: `
    create table if not exists task (id int primary key, name text unique, shift int, runs int);
    create table if not exists run (id serial primary key, task int);
    insert into task select i, '仕事' || i, i % 2, 0 from generate_series(1, ${TASKS}) i on conflict do nothing`,
  read: "select from task",
  statementsOf: ({ random }) => {
    const [id, other, shift] = [random.between(1, TASKS), random.between(1, TASKS), random.between(0, 1)];
    const run = `
      with t as (update task set runs = runs + 1, shift = 1 - shift where shift = ${shift} returning id)
      insert into run (task) select id from t`;
    const statements = random.pick([
      [`update task set shift = 1 - shift where id = ${id}`],
      [`select from task where shift = ${shift} order by id for update`],
      [run],
      ["savepoint s", run, "rollback to s"],
      [
        `select from task where id = ${id} for update`,
        `insert into task values (${other}, '仕事${id}') on conflict do nothing`,
      ],
    ]);
    return ["begin", ...statements, "commit"];
  },
  miscounted: "select id, runs from task t where runs <> (select count(*) from run r where r.task = t.id)",
};

const workloads: Readonly<Record<WorkloadName, Workload>> = {
  posts: { schema, read: "select from post", statementsOf, miscounted },
  tasks,
};
export type WorkloadName = "posts" | "tasks";
export const workloadNames: readonly WorkloadName[] = ["posts", "tasks"];

export interface ReadCommittedTally {
  transactions: number;
  /** Those that failed with 40001. */
  lostLocks: number;
}

/** The client with number 1 reads all the time, so that commits meet reads with newer timestamps. */
export function readCommittedLoad(
  hasFaults: boolean,
  name: WorkloadName,
  mayLoseLocks = false,
): Load & { readonly tally: ReadCommittedTally } {
  const workload = workloads[name];
  const tally: ReadCommittedTally = { transactions: 0, lostLocks: 0 };
  let isMade = false;

  const check = async (client: Client, times: number): Promise<boolean> => {
    const { value = [], end } = await inSession(client, async (session) => {
      for (let i = 1; i < times; i++) await rowsOf(session, workload.read);
      return await rowsOf(session, workload.miscounted);
    });
    assert(value.length === 0, "held-locks/first-grant: no update is lost, and the index has each row", { value });
    return end === "committed";
  };

  const make = async (client: Client): Promise<boolean> => {
    if ((await inSession(client, (session) => rowsOf(session, workload.schema))).end !== "committed") return false;
    for (let i = 0; i < SPLITS && !hasFaults; i++) {
      // The scenario of this load has whole nodes.
      await (client as SimClient<KeyspaceNode>).call(1, async ({ keyspace: { admin } }) => {
        for (const { tablet } of (await admin.tablets()).slice(-1)) await admin.split(tablet, undefined);
      });
    }
    return true;
  };

  return {
    tally,
    step: async (client) => {
      if (client.number === 1 && !isMade) isMade = await make(client);
      if (!isMade) return "aborted";
      if (client.number === 1) return (await check(client, 20)) ? "committed" : "aborted";
      const statements = workload.statementsOf(client);
      let failure: string | undefined;
      const { end } = await inSession(client, async (session) => {
        for (const statement of statements) {
          await rowsOf(session, statement).catch((error: unknown) => {
            if (error instanceof SqlError) failure = `${error.sqlState} ${error.fields.detail ?? ""} in ${statement}`;
            throw error;
          });
        }
      });
      assert(
        hasFaults || end === "committed" || (mayLoseLocks && failure?.startsWith("40001") === true),
        "isolation/no-retry: no transaction fails without a fault",
        {
          failure,
          statements,
        },
      );
      if (failure?.startsWith("40001") === true) tally.lostLocks++;
      if (end === "committed") tally.transactions++;
      return end;
    },
    last: async (client) => !isMade || (await check(client, 1)),
    check: () => undefined,
  };
}
