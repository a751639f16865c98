/**
 * READ COMMITTED beyond the scripts of `test/sql/isolation/read-committed.txt`: more conflicts than any internal limit,
 * late messages, and background work with concurrent writers (isolation/no-retry).
 */
// @slow
import { describe, expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { timestamp } from "../../base/timestamp.ts";
import { defaultCoordinatorOptions } from "../../txn/gateway/coordinator.ts";
import { defaultTransactionOptions } from "../../txn/gateway/transaction.ts";
import type { TabletRequest, TabletResponse } from "../../txn/tablet-protocol.ts";
import { requestedLocks } from "../../txn/testing/memory-link.ts";
import { transactionId } from "../../txn/transaction-id.ts";
import { ATTEMPTS_MAX } from "../execution/statement-setup.ts";
import { MemoryServer, withBatchesOf } from "./testing/memory-server.ts";

const SCHEMA = `
  create table post (id int primary key, n int);
  create table reply (post int references post);
  insert into post values (1, 0), (2, 0), (3, 0)`;
const COUNT = "update post set n = n + 1 where id = 1";

async function setUp(splits: readonly string[] = []) {
  const server = new MemoryServer(splits);
  const [a, b, c] = [await server.connect(), await server.connect(server.newServer(2)), await server.connect()];
  await a.run(SCHEMA);
  return { server, link: server.cluster.link, a, b, c };
}

describe("a lock upgrade", () => {
  const upgrades = ["for share", "for no key update", "for update"].map(
    (lock) => `select from post where id = 1 ${lock}`,
  );

  test.each([...upgrades, COUNT])(
    "isolation/no-retry: %s commits after any number of updates that have passed",
    async (upgrade) => {
      const { a, b } = await setUp();
      for (const updates of [1, 2, 70]) {
        await a.run("begin; insert into reply values (1)");
        for (let i = 0; i < updates; i++) await b.run(COUNT);
        expect((await a.run(`${upgrade}; commit`)).at(-1)).toBe("COMMIT");
      }
      expect(await a.run("select n from post where id = 1")).toEqual([upgrade === COUNT ? "76" : "73"]);
    },
  );

  test.each([...upgrades, COUNT])(
    "held-locks/first-grant: %s does not hide that the weaker lock was lost",
    async (upgrade) => {
      const { link, a, b } = await setUp();
      await a.run("begin; select from post where id = 1 for key share");
      link.changeLeaders();
      await b.run("delete from post where id = 1; insert into post values (1, 5)");
      expect((await a.run(`${upgrade}; commit`)).at(-1)).toMatch(/^40001/);
    },
  );

  test("lock-table/unlock-epoch: the unlock of ROLLBACK TO may arrive after the same lock was taken again", async () => {
    const { link, a } = await setUp();
    const late: TabletRequest[] = [];
    link.onSend = (request) => (request.type === "unlock" && late.push(request) > 0 ? "lost" : undefined);
    await a.run("begin; insert into reply values (1); savepoint s; update post set n = 5; rollback to s; release s");
    await a.run(`${COUNT}; update post set n = 7 where id > 1`);
    link.onSend = () => undefined;
    expect(late.length).toBe(2);
    for (const request of late) link.send(utf8(""), request, 1_000, () => undefined);
    await link.clock.advance(1);
    expect(await a.run("commit; select n from post order by id")).toEqual(["COMMIT", "1\n7\n7"]);
  });
});

test.each(["unknown", "unavailable"] as const)("the unlock of ROLLBACK TO is repeated after %s", async (type) => {
  const { server, link, a, b } = await setUp();
  let failures = 2;
  const answer: TabletResponse = type === "unknown" ? { type } : { type, why: "no connection" };
  link.onSend = (request) => (request.type === "unlock" && failures-- > 0 ? answer : undefined);
  await a.run(`begin; insert into reply values (2); savepoint s; ${COUNT}; rollback to s`);
  await server.cluster.pass(200);
  expect(await b.run("select n from post where id = 1 for update nowait")).toEqual(["0"]);
});

describe("isolation/no-retry: no limit of attempts", () => {
  test("a worker gets a job after other workers have taken the first one again and again", async () => {
    const { server, link, a, b } = await setUp();
    const taken = ATTEMPTS_MAX + 3;
    await a.run(`create table job (id int primary key); insert into job select generate_series(1, ${taken + 1})`);
    link.readsNow = false;
    let [isTaking, count] = [false, 0];
    const send = link.send.bind(link);
    link.send = (key, request, timeoutMs, done) => {
      if (isTaking || count === taken || !requestedLocks(request).some(({ strength }) => strength === "update"))
        return send(key, request, timeoutMs, done);
      isTaking = true;
      void b.start(`delete from job where id = ${++count}`).finally(() => {
        isTaking = false;
        send(key, request, timeoutMs, done);
      });
      return () => undefined;
    };
    const take = a.start("begin; select id from job order by id limit 1 for update; commit");
    expect(await server.until(take)).toEqual(["BEGIN", String(taken + 1), "COMMIT"]);
  });

  test("a child finds a parent that is updated between each snapshot and lock", async () => {
    const { server, link, a, b } = await setUp();
    link.readsNow = false;
    let [isOver, updates] = [false, 0];
    const send = link.send.bind(link);
    link.send = (key, request, timeoutMs, done) => {
      if (isOver || request.type !== "lock" || request.strength !== "key-share" || key.length <= 5)
        return send(key, request, timeoutMs, done);
      isOver = ++updates > 2 * defaultTransactionOptions.restartsMax;
      void b.start(COUNT).then(() => send(key, request, timeoutMs, done));
      return () => undefined;
    };
    expect(await server.until(a.start("begin; insert into reply values (1); commit"))).toEqual([
      "BEGIN",
      "INSERT 0 1",
      "COMMIT",
    ]);
    expect(updates).toBe(1);
  });

  test("a load from rows that it locks is retried", async () => {
    const { server, a } = await setUp();
    const loader = await server.connect(server.newServer(3, withBatchesOf(1)));
    await a.run("insert into post select i, 0 from generate_series(4, 150) i");
    await a.run("begin; update post set n = 9 where id = 150");
    const load = loader.start("begin; create table copy as select * from post for update; commit");
    await server.cluster.pass(30);
    await a.run("commit");
    expect((await server.until(load)).at(-1)).toBe("COMMIT");
    expect(await a.run("select count(*), sum(n) from copy")).toEqual(["150|9"]);
  });

  const holder = transactionId({ start: timestamp(1), process: 9, counter: 1 });
  const rejections: readonly TabletResponse[] = [
    { type: "write-too-old", after: timestamp(1) },
    { type: "no", rejection: { type: "intent", key: utf8("k"), holder } },
    { type: "unknown" },
  ];

  test.each(rejections)("a commit in two tablets survives the response $type", async (rejection) => {
    const { link, a } = await setUp(["`\0\0\0\x01"]); // the catalog has its own tablet
    let left = defaultCoordinatorOptions.restartsMax + 2;
    link.onSend = (request) =>
      request.type === "prepare" && request.attempt < 20 && left-- > 0 ? rejection : undefined;
    left *= 2;
    expect((await a.run(`begin; ${COUNT}; create table other (); commit`)).at(-1)).toBe("COMMIT");
    expect(left).toBeLessThan(0);
  });
});

test("a statement does not take a lock of its own upsert for proof that the row is unchanged", async () => {
  const { server, a, b } = await setUp();
  await b.run(`begin; ${COUNT}`);
  const both = a.start(`
    with u as (insert into post values (1, 0) on conflict (id) do update set n = 0 where false returning id)
    update post set n = n + 1 where id + 0 = 1 + (select count(*) from u) returning n`);
  await server.cluster.pass(30);
  await b.run("commit");
  expect(await server.until(both)).toEqual(["2"]);
});

test.each(["abc", "acb", "bac", "bca", "cab", "cba"])(
  "deadlock/soft-edge: a request overtakes a waiting one instead of closing a cycle, in the order of age %s",
  async (order) => {
    const { server, ...sessions } = await setUp();
    const { a, b, c } = sessions;
    for (const name of order) await (name === "a" ? a : name === "b" ? b : c).run("begin; select from post");
    await a.run(COUNT);
    await b.run("insert into reply values (null)");
    const locking = c.start("lock table reply; commit");
    await server.cluster.pass(10);
    const others = [a.start("insert into reply values (null); commit"), b.start(`${COUNT}; commit`)];
    const results = await server.until(Promise.all([locking, ...others]));
    expect(results.map((result) => result.at(-1))).toEqual(["COMMIT", "COMMIT", "COMMIT"]);
  },
);

/** The key of the last row of `post`, which is the same on every new server. */
async function lastRowKey(): Promise<string> {
  const { link, a } = await setUp();
  const keys: Uint8Array[] = [];
  link.onSend = (request) => {
    for (const { key, strength } of requestedLocks(request)) if (strength === "update") keys.push(key);
    return undefined;
  };
  await a.run("begin; select from post order by id for update");
  expect(keys).toHaveLength(3);
  return String.fromCharCode(...(keys[2] ?? []));
}

// One tablet stops at the first busy row. A second, remote one grants its rows, and the gateway has to release them.
test.each([1, 2])("lock-order/no-later-locks: a waiting statement holds no later row, on %i tablets", async (count) => {
  const { server, link, a, b, c } = await setUp(count === 1 ? [] : [await lastRowKey()]);
  link.readsNow = count === 1;
  await a.run("begin; select from post where id = 2 for update");
  const waiting = b.start("select id from post order by id for update");
  await server.cluster.pass(30);
  // NOWAIT, because the deadlock detector releases a stale lock for which a transaction waits.
  expect(await c.run("select id from post where id = 3 for update nowait")).toEqual(["3"]);
  expect((await c.run("select id from post where id = 1 for update nowait")).at(-1)).toMatch(/^55P03/);
  await a.run("commit");
  expect(await server.until(waiting)).toEqual(["1\n2\n3"]);
});

describe("lock-order/spare-locks: a statement that starts again", () => {
  const statements = [
    "update post set n = n where n = 1",
    "select from post where n = 1 order by id for update",
    "with p as (select id from post where n = 1 order by id for share) insert into reply select id from p",
    "delete from post where n = 1",
  ];

  /** `b` has locked row 3 and found it changed. `c` holds row 1, which did not match at the first attempt. */
  async function restarted(statement: string) {
    const { server, a, b, c } = await setUp();
    await a.run("update post set n = 1 where id = 3; commit; begin; update post set n = 1 where id = 3");
    const running = b.start(`begin; ${statement}`);
    await server.cluster.pass(30);
    await c.run("update post set n = 1 where id = 1");
    await c.run("begin; select from post where id = 1 for update");
    await a.run("commit");
    await server.cluster.pass(30);
    return { server, a, b, c, running };
  }

  test.each(statements)("holds no later row while it waits for a new one: %s", async (statement) => {
    const { server, a, b, c, running } = await restarted(statement);
    expect(await c.run("select id from post where id = 3 for update nowait; commit")).toEqual(["3", "COMMIT"]);
    await server.until(running);
    for (const id of [1, 3])
      expect((await a.run(`select from post where id = ${id} for update nowait`))[0]).toMatch(/^55P03/);
    expect(await b.run("commit")).toEqual(["COMMIT"]);
  });

  test("keeps the lock of an earlier statement, and that of the table", async () => {
    const { server, a, b, c } = await setUp();
    await b.run("begin; select from post where id = 3 for share");
    await a.run("update post set n = 1 where id = 2; commit; begin; update post set n = 1 where id = 2");
    const running = b.start("update post set n = 2 where n = 1 or id = 3");
    await server.cluster.pass(30);
    await c.run("update post set n = 1 where id = 1");
    await c.run("begin; select from post where id = 1 for update");
    await a.run("commit");
    await server.cluster.pass(30);
    expect((await a.run("select from post where id = 3 for no key update nowait"))[0]).toMatch(/^55P03/);
    expect(await a.run("select id from post where id = 3 for share nowait")).toEqual(["3"]);
    await c.run("commit");
    expect(await server.until(running)).toEqual(["UPDATE 3"]);
    expect((await a.run("begin; lock table post nowait")).at(-1)).toMatch(/^55P03/);
    expect(await b.run("commit")).toEqual(["COMMIT"]);
  });

  test.each([false, true])("needs no second lock request; held-locks/first-grant: lock lost: %s", async (isLost) => {
    const { server, link, a, b } = await setUp();
    await a.run(`begin; ${COUNT}`);
    link.readsNow = false;
    let requests = 0;
    link.onSend = (request) => {
      if (requestedLocks(request).some(({ strength }) => strength === "no-key-update")) requests++;
    };
    const running = b.start("begin; update post set n = n + 1 where id < 2");
    await server.cluster.pass(30);
    const before = requests;
    await a.run("commit");
    expect((await server.until(running)).at(-1)).toBe("UPDATE 1");
    expect([before > 0, requests]).toEqual([true, before]);
    if (isLost) link.changeLeaders();
    expect((await b.run("commit"))[0]).toMatch(isLost ? /^40001/ : /^COMMIT/);
  });

  test.each(["commit", "rollback", "rollback to s"])("releases a row that no longer matches at %s", async (end) => {
    const { server, a, b } = await setUp();
    await a.run(`begin; ${COUNT}`);
    const running = b.start("begin; savepoint s; update post set n = 7 where n = 0 and id < 2");
    await server.cluster.pass(30);
    await a.run("commit");
    expect((await server.until(running)).at(-1)).toBe("UPDATE 0");
    await b.run(end);
    expect(await a.run("select n from post where id = 1 for update nowait")).toEqual(["1"]);
  });
});

describe("lock-order/on-conflict, sql-txn/unique-lock-limit: DO NOTHING on a row that another transaction has locked", () => {
  const ignored = "insert into post values (1, 9), (4, 4) on conflict do nothing";
  const cases = ["for share", "for no key update", "for update"].flatMap((lock) =>
    ["ab", "ba"].map((order) => [lock, order] as const),
  );

  test.each(cases)("%s is no deadlock, in the order of age %s", async (lock, order) => {
    const { server, a, b } = await setUp();
    for (const name of order) await (name === "a" ? a : b).run("begin; insert into reply values (null)");
    await a.run(`select from post where id = 1 ${lock}`);
    await b.run("update post set n = 5 where id = 2");
    const both = [b.start(`${ignored}; commit`), a.start("update post set n = n + 1 where id = 2; commit")];
    expect(await server.until(Promise.all(both))).toEqual([
      ["INSERT 0 1", "COMMIT"],
      ["UPDATE 1", "COMMIT"],
    ]);
    expect(await a.run("select id, n from post order by id")).toEqual(["1|0\n2|6\n3|0\n4|4"]);
  });

  test("keys that both transactions insert still deadlock", async () => {
    const { server, a, b } = await setUp();
    await a.run("begin; insert into post values (4, 0)");
    await b.run("begin; insert into post values (5, 0)");
    const both = [a, b].map((session, i) => session.start(`insert into post values (${5 - i}) on conflict do nothing`));
    expect(await server.until(Promise.all(both))).toEqual([["INSERT 0 1"], [expect.stringMatching(/^40P01/)]]);
  });

  test("waits for a DELETE as long as there is no cycle", async () => {
    const { server, a, b } = await setUp();
    await a.run("begin; delete from post where id = 1");
    const inserting = b.start(ignored);
    await server.cluster.pass(1_000);
    await a.run("commit");
    expect(await server.until(inserting)).toEqual(["INSERT 0 2"]);
  });
});

describe("routines/effects-once: DDL that restarts", () => {
  async function setUpEffects() {
    const sessions = await setUp();
    await sessions.a.run(`create table log (n int); create table audit (n int); create sequence calls;
      create function audit() returns trigger language plpgsql as
        $$ begin insert into audit values (new.n); return null; end $$;
      create constraint trigger audit after insert on log initially deferred for each row execute function audit();
      create function f() returns int language plpgsql as $$ declare n int := nextval('calls'); begin
        insert into log values (n); raise notice '%', n; perform pg_notify('c', n::text), pg_advisory_lock(1);
        return n;
      end $$;
      create table parts (id int) partition by list (id);
      create table one partition of parts for values in (1); create table two partition of parts default;
      insert into parts values (1), (2); listen c`);
    const expectEffects = async (calls: readonly string[]): Promise<void> => {
      const { a } = sessions;
      for (const table of ["log", "audit"])
        expect(await a.run(`select n from ${table} order by n`), table).toEqual([calls.join("\n")]);
      const unlocked = await a.run("select count(*) filter (where pg_advisory_unlock(1)) from generate_series(1, 9)");
      expect(unlocked).toEqual([`${calls.length}`]);
      expect(a.received.notifications.length).toBe(calls.length);
    };
    return { ...sessions, expectEffects };
  }

  test.each(["add x int default f()", "add check (f() > 0)"])("after a busy lock: %s", async (command) => {
    const { server, a, b, expectEffects } = await setUpEffects();
    await b.run("begin; update two set id = 2");
    const altering = a.start(`alter table parts ${command}`);
    await server.cluster.pass(2_000);
    await b.run("commit");
    expect(await server.until(altering)).toEqual(["ALTER TABLE"]);
    expect(a.received.notices.length).toBe(2);
    await expectEffects(["2", "3"]);
  });

  test.each(["read committed", "serializable"])("with the catalog lock at %s", async (level) => {
    const { a, expectEffects } = await setUpEffects();
    await a.run("create domain d as int; create temp table own (v d); insert into own values (1)");
    await a.run(`begin isolation level ${level}; alter domain d add check (f() > 0); commit`);
    await expectEffects(["2"]);
  });

  test("after a conflict in a separate transaction", async () => {
    const { a, expectEffects } = await setUpEffects();
    await a.run(`create function conflicts(n int) returns bool language plpgsql as
      $$ begin if n = 1 then raise serialization_failure; end if; return true; end $$`);
    expect(await a.run("alter table one add check (conflicts(f()))")).toEqual(["ALTER TABLE"]);
    await expectEffects(["2"]);
  });
});

describe("DDL with concurrent writers", () => {
  test("catalog/no-hold-and-wait: ADD FOREIGN KEY holds neither table while it waits for the other, and sends its notices once", async () => {
    const { server, a, b } = await setUp();
    await a.run("begin; select from post for update");
    const adding = b.start(
      "alter table reply drop column if exists x, add foreign key (post) references post not valid",
    );
    await server.cluster.pass(200);
    expect(await a.run("insert into reply values (1); commit")).toEqual(["INSERT 0 1", "COMMIT"]);
    expect(await server.until(adding)).toEqual(["ALTER TABLE"]);
    expect(b.received.notices.length).toBe(1);
  });

  test.each(["reply", "vote", "share"])(
    "foreign-key/parent-exists: a rewrite of a parent waits for the writers of %s",
    async (child) => {
      const { server, a, b } = await setUp();
      await a.run("create table vote (post int references post); create table share (post int references post)");
      await a.run(`begin; insert into ${child} values (1)`);
      const rewriting = b.start("begin; alter table post alter n type text; commit; delete from post");
      await server.cluster.pass(200);
      await a.run("commit");
      expect((await server.until(rewriting)).at(-1)).toMatch(/^23503/);
    },
  );

  // A writer can come between the announcement and the first batch only by waiting for the table.
  test.each([1, 2, 3].flatMap((id) => ["n = 9", "id = 9, n = 9"].map((set) => [id, set] as const)))(
    "backfill/complete, backfill/no-hold-and-wait: CREATE INDEX CONCURRENTLY follows a writer of row %i that sets %s, and does not deadlock with it",
    async (id, set) => {
      const { server, link, a, b } = await setUp();
      await a.run("update post set n = id");
      link.readsNow = false;
      const send = link.send.bind(link);
      let writing: Promise<readonly string[]> | undefined;
      link.send = (key, request, timeoutMs, done) => {
        if (request.type !== "lock" || request.strength !== "share") return send(key, request, timeoutMs, done);
        // After the scan of the first batch, one row is changed and another one is locked.
        writing ??= a.start(
          `begin; update post set ${set} where id = ${id}; commit; begin; update post set n = n where id = 3`,
        );
        void writing.then(() => send(key, request, timeoutMs, done));
        return () => undefined;
      };
      const creating = b.start("create unique index concurrently by_n on post (n)");
      await server.cluster.pass(100);
      expect(writing).toBeDefined();
      expect((await a.run("update post set n = n + 10 where id = 1 + 1 / 9; commit")).at(-1)).toBe("COMMIT");
      expect(await server.until(creating)).toEqual(["CREATE INDEX"]);
      const stored = await a.run("select n from post order by n + 0");
      expect(await a.run("select n from post where n > 0 order by n")).toEqual(stored);
      // No entry is left of an old value.
      expect(await a.run(`insert into post values (20, ${id})`)).toEqual(["INSERT 0 1"]);
    },
  );
});

test.each(["nextval", "setval"])("no value from before setval comes after it, if %s begins first", async (first) => {
  const { server, link, a, c } = await setUp();
  await a.run("create sequence s cache 2");
  link.servesProbes = true;
  let isLate = true;
  link.onSend = (request) => {
    if (request.type !== "one-phase-commit" || !isLate) return undefined;
    isLate = false;
    return "lost-response";
  };
  const calls = ["select nextval('s')", "select setval('s', 1000)"];
  if (first === "setval") calls.reverse();
  const earlier = a.start(calls[0] ?? "");
  await server.cluster.pass(10);
  await server.until(Promise.all([earlier, c.start(calls[1] ?? "")]));
  expect(await a.run("select nextval('s') > 1000")).toEqual(["t"]);
});

describe("sequence/set-everywhere", () => {
  test.each([
    ["1000", "1001"],
    ["32", "33"], // the end of the other node's block
    ["1, false", "1"],
  ])("after setval to %s, another node returns %s", async (setting, next) => {
    const { server, a, b } = await setUp();
    await a.run("create sequence s cache 2");
    expect(await a.run("select nextval('s')")).toEqual(["1"]);
    await server.until(b.start(`select setval('s', ${setting})`));
    expect(await a.run("select nextval('s')")).toEqual([next]);
  });

  test("a setval that overlaps another one waits too, and a later one does not", async () => {
    const { server, a, b } = await setUp();
    await a.run("create sequence s cache 2");
    await a.run("select nextval('s')");
    const third = await server.connect(server.newServer(3));
    const first = b.start("select setval('s', 1000)");
    await server.cluster.pass(50);
    await server.until(third.start("select setval('s', 2000)"));
    expect(await a.run("select nextval('s')")).toEqual(["2001"]);
    await server.until(first);
    const { clock } = server.cluster.link;
    const beganMs = clock.monotonicMs();
    await server.until(a.start("select setval('s', 3000)"));
    expect(clock.monotonicMs() - beganMs).toBeLessThan(200);
  });

  test("a node gives up its block before its own setval is acknowledged", async () => {
    const { server, a, b } = await setUp();
    const neighbor = await server.connect();
    await a.run("create sequence s cache 2");
    await a.run("select nextval('s')");
    const faults = ["lost-response" as const];
    server.cluster.link.servesProbes = true;
    server.cluster.link.onSend = (request) => (request.type === "one-phase-commit" ? faults.pop() : undefined);
    const first = a.start("select setval('s', 1000)");
    await server.cluster.pass(10);
    await server.until(b.start("select setval('s', 2000)"));
    expect(await neighbor.run("select nextval('s')")).toEqual(["2001"]);
    await server.until(first);
  });

  test("a node keeps its block until then", async () => {
    const { server, a, b } = await setUp();
    await a.run("create sequence s cache 2");
    const values: string[] = [];
    for (const session of [a, b, a, b]) {
      values.push(...(await session.run("select nextval('s')")));
      await server.cluster.pass(1_000);
    }
    expect(values).toEqual(["1", "33", "2", "34"]);
  });
});

describe("sequence/unique-values: after a commit with an unknown outcome", () => {
  const lostOnce = () => {
    const faults = ["lost-response" as const];
    return (request: TabletRequest) => (request.type === "one-phase-commit" ? faults.pop() : undefined);
  };

  test("setval is not repeated, because another node may have continued from its value", async () => {
    const { server, link, a, b } = await setUp();
    await a.run("create sequence s");
    link.onSend = lostOnce();
    const setting = a.start("select setval('s', 1000)");
    await server.cluster.pass(10);
    expect(await b.run("select nextval('s')")).toEqual(["1001"]);
    const [outcome] = await server.until(setting);
    expect(await a.run("select nextval('s')")).toEqual(["1002"]);
    expect(outcome).toMatch(/^40003 /);
  });

  test("the position of a sequence that no other transaction can see is stored again", async () => {
    const { link, a, b } = await setUp();
    await a.run("begin; alter table post add m int");
    link.onSend = lostOnce();
    expect(await a.run("alter table post add number serial; commit")).toEqual(["ALTER TABLE", "COMMIT"]);
    expect(await b.run("insert into post values (4) returning number")).toEqual(["4"]);
  });
});
