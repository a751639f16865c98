/** Foreign keys of statements that change many rows: the same outcome as row by row, in few requests. */
// @slow
import { expect, test } from "vitest";
import { MemoryServer, type TestSession } from "../session/testing/memory-server.ts";
import { defaultBatchSizes } from "../storage/batch-sizes.ts";

const PARENTS = 24;

/** The parents 1 to 20 have two children each. */
const schema = (actions: string, key = "int", value = "i"): string => `
  CREATE TABLE p (n int PRIMARY KEY, id ${key}, zone int DEFAULT 1, UNIQUE (id, zone));
  CREATE TABLE k (n int PRIMARY KEY, k1 ${key === "char(6)" ? "text" : key}, zone bigint DEFAULT 1,
    FOREIGN KEY (k1, zone) REFERENCES p (id, zone) ${actions});
  CREATE INDEX ON k (k1, zone);
  INSERT INTO p SELECT i, ${value} FROM generate_series(1, ${PARENTS}) i;
  INSERT INTO k SELECT 2 * i + j, ${value} FROM generate_series(1, 20) i, generate_series(0, 1) j`;

const DELETE = "DELETE FROM p WHERE n > 2";
const TWO_REFERENCES = `CREATE TABLE p (n int PRIMARY KEY); INSERT INTO p SELECT generate_series(1, ${PARENTS});
  CREATE TABLE k (n int PRIMARY KEY, kept int REFERENCES p, owner int REFERENCES p ON DELETE CASCADE)`;

const cases: readonly (readonly [name: string, schema: string, statement: string, outcome: RegExp])[] = [
  ["no children", schema(""), "DELETE FROM p WHERE n > 20", /^DELETE 4/],
  ["NO ACTION", schema(""), "DELETE FROM p WHERE n > 18", /^23503/],
  ["keys that other rows take", schema(""), `UPDATE p SET id = ${PARENTS + 1} - id`, /^UPDATE/],
  ["RESTRICT", schema("ON UPDATE RESTRICT"), `UPDATE p SET id = ${PARENTS + 1} - id`, /^23503/],
  ["CASCADE", schema("ON DELETE CASCADE"), DELETE, /^DELETE/],
  ["SET NULL", schema("ON DELETE SET NULL"), DELETE, /^DELETE/],
  ["SET DEFAULT", schema("ON UPDATE SET DEFAULT"), "UPDATE p SET zone = 2", /^UPDATE/],
  ["a removed default", `${schema("ON DELETE SET DEFAULT")}; ALTER TABLE k ALTER k1 SET DEFAULT 7`, DELETE, /^23503/],
  ["new keys", schema("ON UPDATE CASCADE"), "UPDATE p SET id = nullif(id + 100, 105)", /^UPDATE/],
  ["shifted keys", schema("ON UPDATE CASCADE"), "UPDATE p SET id = id + 7", /^UPDATE/],
  ["padded keys", schema("ON DELETE CASCADE", "char(6)", "'é' || i"), DELETE, /^DELETE/],
  ["arrays as keys", schema("ON DELETE CASCADE", "int[]", "ARRAY[i, i]"), DELETE, /^DELETE/],
  ["two actions", `${TWO_REFERENCES}; INSERT INTO k VALUES (1, 9, 8)`, DELETE, /^DELETE/],
  ["two actions, in the other order", `${TWO_REFERENCES}; INSERT INTO k VALUES (1, 8, 9)`, DELETE, /^23503/],
];

async function outcomeOf(session: TestSession, level: string, statement: string): Promise<readonly string[]> {
  const all = await session.run(`BEGIN ISOLATION LEVEL ${level}; ${statement}; TABLE k ORDER BY n`);
  await session.run("ROLLBACK");
  return all.slice(1);
}

test.each(cases)("parent-batch/same-outcome: %s", async (_, tables, statement, outcome) => {
  const server = new MemoryServer();
  const session = await server.connect();
  expect((await session.run(tables)).at(-1)).toMatch(/^(INSERT|ALTER)/);
  const single = await server.connect(server.newServer(2, { batchSizes: { ...defaultBatchSizes, parents: 1 } }));
  const wanted = await outcomeOf(single, "READ COMMITTED", statement);
  expect(wanted[0]).toMatch(outcome);
  for (const level of ["READ COMMITTED", "REPEATABLE READ"])
    expect(await outcomeOf(session, level, statement)).toEqual(wanted);
});

test.each([
  ["", /^23503/],
  ["ON DELETE CASCADE", /^40001/],
])(
  "foreign-key/parent-exists: REPEATABLE READ finds a child that is newer than its snapshot %s",
  async (actions, error) => {
    const server = new MemoryServer();
    const session = await server.connect();
    await session.run(schema(actions));
    await session.run("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM p");
    await (await server.connect()).run("INSERT INTO k VALUES (99, 23)");
    expect((await session.run("DELETE FROM p WHERE n > 20"))[0]).toMatch(error);
  },
);

test("the requests of a statement do not grow with its parents or children", async () => {
  const server = new MemoryServer();
  const session = await server.connect();
  await session.run(`CREATE TABLE p (id int PRIMARY KEY); CREATE TABLE k (p int REFERENCES p ON DELETE CASCADE);
    CREATE TABLE other (p int REFERENCES p); CREATE INDEX ON k (p); CREATE INDEX ON other (p);
    INSERT INTO p SELECT generate_series(1, 200)`);
  const { link } = server.cluster;
  link.readsNow = false;
  await session.run("INSERT INTO k SELECT 1 + i % 100 FROM generate_series(1, 600) i");
  const locked = link.sent.flatMap((request) => (request.type === "try-locks" ? request.locks : []));
  expect(locked.filter(({ strength }) => strength === "key-share").length).toBeLessThan(110);
  const from = link.sent.length;
  expect(await session.run("DELETE FROM p; SELECT count(*) FROM k")).toEqual(["DELETE 200", "0"]);
  expect(link.sent.length - from).toBeLessThan(45);
});

test.each([1, 5])(
  "foreign-key/parent-exists: %i children cannot round a cascaded key to the old one",
  async (count) => {
    const session = await new MemoryServer().connect();
    await session.run(`create table p (k numeric primary key); create table c (k int references p on update cascade);
    insert into p select generate_series(1, ${count}); insert into c table p`);
    expect((await session.run("update p set k = k + 0.2")).join()).toMatch(/^23503 /);
    expect(await session.run("update p set k = k + 1; select min(k) from c")).toEqual([`UPDATE ${count}`, "2"]);
  },
);
