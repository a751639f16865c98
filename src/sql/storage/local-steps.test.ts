import { expect, test, vi } from "vitest";
import { MemoryServer } from "../session/testing/memory-server.ts";

const MIGRATION = [
  "create table c (id serial primary key, p int references p, name text unique default 'x')",
  "create index on c (p)",
  "alter table c add flag boolean not null default false",
  "alter table c add check (name <> '')",
  "drop table c",
];
const TAGS = ["CREATE TABLE", "CREATE INDEX", "ALTER TABLE", "ALTER TABLE", "DROP TABLE"];

async function setUp() {
  const memory = new MemoryServer();
  const [first, second] = [await memory.connect(), await memory.connect(memory.newServer(2))];
  await first.run("create table p (id int primary key)");
  return { link: memory.cluster.link, first, second };
}

test.each([true, false])(
  "DDL at the leader takes its locks locally (leadership is proved at once: %s)",
  async (atOnce) => {
    const { link, first, second } = await setUp();
    link.provesAtOnce = atOnce;
    using lockNow = vi.spyOn(link, "lockNow");
    link.sent.length = 0;
    const tags: string[] = [];
    for (const statement of MIGRATION) tags.push(...(await first.run(statement)));
    expect(tags).toEqual(TAGS);
    expect(await first.run(`begin; ${MIGRATION.slice(0, -1).join(";")}; commit`)).toContain("COMMIT");
    expect(link.sent.filter(({ type }) => type.includes("lock"))).toEqual([]);
    // A general step takes over the proofs that are outstanding.
    expect(lockNow).toHaveBeenCalledTimes(atOnce ? 0 : 1);
    expect(await second.run("insert into c (p) values (null) returning id, name, flag")).toEqual(["1|x|f"]);
  },
);

test("local-steps/or-general: DDL waits for a busy lock, and keeps none of the others after its timeout", async () => {
  const { first, second } = await setUp();
  await first.run("begin; create sequence c_pkey");
  const create = "create table c (id int primary key)";
  expect((await second.run(`set lock_timeout = 20; ${create}`)).at(-1)).toMatch(/^55P03/);
  expect(await first.run("set lock_timeout = 20; create table c ()")).toEqual(["SET", "CREATE TABLE"]);
  await first.run("rollback");
  expect(await second.run(create)).toEqual(["CREATE TABLE"]);
});

test("a local lock that a new leader has lost fails the commit", async () => {
  const { link, first, second } = await setUp();
  await first.run("begin; create unique index on p ((id % 10))");
  link.changeLeaders();
  expect(await second.run("insert into p values (1), (11)")).toEqual(["INSERT 0 2"]);
  expect((await first.run("commit")).join()).toMatch(/^40001/);
});
