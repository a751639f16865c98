/** Statements inside a point program (`point-changes.ts`). The general executor is the control. */
// @slow
import { afterEach, describe, expect, test, vi } from "vitest";
import { Prng } from "../../base/prng.ts";
import { eagerLeases } from "./testing/memory-server.ts";
import { countPrograms, openSessions } from "./testing/point-sessions.ts";

const SCHEMA = `
  CREATE TABLE teams (id int PRIMARY KEY, size int NOT NULL DEFAULT 0 CHECK (size < 9), "updatedAt" int DEFAULT 0);
  CREATE TABLE members (id serial PRIMARY KEY, team int REFERENCES teams ON DELETE CASCADE, label text,
    mentor int REFERENCES members ON DELETE SET NULL);
  CREATE TABLE badges (member int REFERENCES members ON DELETE CASCADE, kind int, PRIMARY KEY (member, kind));
  CREATE TABLE invoices (id int PRIMARY KEY, team int REFERENCES teams);
  CREATE INDEX ON members (team); CREATE INDEX ON members (mentor); CREATE INDEX ON invoices (team);
  CREATE TABLE audit (id serial PRIMARY KEY, line text);
  CREATE TABLE visits (month int, id int, n int, PRIMARY KEY (month, id)) PARTITION BY RANGE (month);
  CREATE TABLE visits_1 PARTITION OF visits FOR VALUES FROM (0) TO (3);
  CREATE TABLE visits_2 (n int, id int NOT NULL, month int NOT NULL);
  ALTER TABLE visits ATTACH PARTITION visits_2 FOR VALUES FROM (3) TO (6);
  CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS $$
    BEGIN NEW."updatedAt" := OLD."updatedAt" + 1; RETURN NEW; END $$;
  CREATE TRIGGER touch BEFORE UPDATE ON teams FOR EACH ROW EXECUTE FUNCTION touch();
  CREATE FUNCTION label() RETURNS trigger LANGUAGE plpgsql AS $$
    BEGIN NEW.label := (SELECT count(*) FROM members WHERE team = NEW.team); RETURN NEW; END $$;
  CREATE TRIGGER label BEFORE INSERT ON members FOR EACH ROW EXECUTE FUNCTION label();
  CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER SET search_path = public AS $$
    BEGIN
      INSERT INTO audit (line) VALUES (concat_ws(' ', TG_OP, OLD, NEW, pg_trigger_depth()));
      UPDATE teams SET size = (SELECT count(*) FROM members WHERE team = teams.id) WHERE id IN (OLD.team, NEW.team);
      RAISE NOTICE '% %', TG_OP, FOUND;
      RETURN NULL;
    END $$;
  CREATE TRIGGER note AFTER INSERT OR UPDATE OR DELETE ON members FOR EACH ROW EXECUTE FUNCTION note();
  CREATE FUNCTION size_of(int) RETURNS bigint LANGUAGE plpgsql STABLE AS $$
    BEGIN RETURN (SELECT count(*) FROM members WHERE team = $1); END $$;
  CREATE FUNCTION enrol(team int, badges int) RETURNS int LANGUAGE plpgsql AS $$
    DECLARE added int;
    BEGIN
      PERFORM FROM teams WHERE id = team FOR UPDATE;
      INSERT INTO members (team) VALUES (enrol.team) RETURNING id INTO added;
      FOR i IN 1..badges LOOP INSERT INTO badges VALUES (added, i); END LOOP;
      RETURN size_of(team);
    END $$;
  CREATE FUNCTION tolerant(int) RETURNS int LANGUAGE plpgsql AS $$
    BEGIN
      INSERT INTO audit (line) VALUES ('tried');
      BEGIN INSERT INTO teams VALUES ($1); EXCEPTION WHEN unique_violation THEN RETURN 0; END;
      RETURN 1;
    END $$;
  INSERT INTO teams SELECT generate_series(1, 5);
  INSERT INTO members (team, mentor) VALUES (1, NULL), (2, 1), (3, 1);
  INSERT INTO badges VALUES (1, 1), (1, 2), (2, 1);
  INSERT INTO invoices VALUES (1, 3);
  SELECT enrol(5, 1); UPDATE teams SET size = 1 WHERE id = 5; UPDATE members SET label = '' WHERE id = 4`;
const CONTENTS = `TABLE teams ORDER BY id; TABLE members ORDER BY id; TABLE badges ORDER BY 1, 2;
  TABLE audit ORDER BY id; SELECT tableoid::regclass, * FROM visits ORDER BY month, id;
  SELECT id FROM members WHERE team > 0 ORDER BY team, id; SELECT id FROM members WHERE mentor > 0 ORDER BY mentor, id`;

afterEach(() => void vi.restoreAllMocks());

const TYPICAL = [
  "UPDATE teams SET size = 0 WHERE id = 4 RETURNING *",
  "INSERT INTO members (team) VALUES (4) RETURNING *",
  "UPDATE members SET team = 2 WHERE id = 3",
  "SELECT id, size_of(id) FROM teams WHERE id < 3",
  "SELECT enrol(2, 3)",
  "DELETE FROM teams WHERE id = 1",
  "DELETE FROM members WHERE id = 2 RETURNING *",
  "WITH t AS (INSERT INTO teams VALUES (7) RETURNING id) INSERT INTO invoices SELECT 2, id FROM t RETURNING *",
  "WITH t AS (UPDATE teams SET size = 2 WHERE id = 7 RETURNING *) SELECT * FROM t JOIN teams USING (id)",
  "WITH m AS MATERIALIZED (SELECT * FROM members WHERE team = 2) SELECT id FROM m UNION ALL SELECT -id FROM m",
  "WITH i AS (SELECT id FROM invoices WHERE id = 2 FOR UPDATE) DELETE FROM invoices USING i WHERE invoices.id = i.id",
  "INSERT INTO visits VALUES (1, 1, 0), (4, 2, 0), (4, 3, 0) RETURNING *",
  "UPDATE visits SET n = n + 1 WHERE month = 4 RETURNING *",
  "SELECT * FROM visits WHERE month = 4 AND id = 2",
  "DELETE FROM visits WHERE month = 4 AND id = 3",
];

test.each([
  ["alone", "SELECT", "SELECT", {}],
  ["in a transaction, with a catalog lease", "BEGIN", "COMMIT", eagerLeases],
])("cascades, triggers, routines, WITH and partitions are point programs: %s", async (_, begin, end, options) => {
  const [{ a }, { a: control }] = [
    await openSessions("short", options, SCHEMA),
    await openSessions("general", {}, SCHEMA),
  ];
  const programs = countPrograms();
  for (const text of [begin, ...TYPICAL, end, CONTENTS]) {
    const expected = await control.run(text);
    programs();
    expect(await a.run(text), text).toEqual(expected);
    if (TYPICAL.includes(text)) expect.soft(programs(), text).toBe(1);
  }
  expect(a.received.notices).toEqual(control.received.notices);
});

function randomStatement(random: Prng): string {
  const [i, j, k] = [1 + random.below(6), 1 + random.below(12), random.below(7)];
  return random.pick([
    ...["BEGIN", "BEGIN ISOLATION LEVEL REPEATABLE READ", "COMMIT", "COMMIT", "ROLLBACK", "SAVEPOINT s"],
    `INSERT INTO teams VALUES (${i}) ON CONFLICT DO NOTHING`,
    `INSERT INTO members (team, mentor) VALUES (${i}, ${k < 3 ? j : "NULL"}) RETURNING *`,
    `INSERT INTO members (team) VALUES (${i}), (${i}) RETURNING label`,
    `UPDATE members SET team = ${i} WHERE id BETWEEN ${j} AND ${j + 1} RETURNING size_of(team)`,
    `DELETE FROM teams WHERE id = ${i}`,
    `DELETE FROM members WHERE id = ${j}`,
    `SELECT enrol(${i}, ${k})`,
    `SELECT size_of(${i}), enrol(${i}, 1), size_of(${i})`,
    `SELECT enrol(team, 0) FROM members WHERE id = ${j}`,
    `SELECT tolerant(${i})`,
    `WITH m AS (INSERT INTO members (team) VALUES (${i}) RETURNING id) INSERT INTO badges SELECT id, 1 FROM m`,
    `WITH t AS (UPDATE teams SET size = 1 WHERE id = ${i}) UPDATE teams SET size = 2 WHERE id IN (${i}, ${k})`,
    `INSERT INTO visits VALUES (${k}, ${i}, 0)`,
    `UPDATE visits SET month = ${k}, n = n + 1 WHERE id = ${i} AND month < 9`,
  ]);
}

const seeds = Array.from({ length: process.env["ALTHING_LONG"] === "1" ? 40 : 1 }, (_, i) => i + 1);

test.each(seeds)("point/all-or-nothing: random nested statements, many of which fail, seed %i", async (seed) => {
  const random = new Prng(seed);
  const options = seed % 2 === 1 ? eagerLeases : {};
  const [{ a }, { a: control }] = [
    await openSessions("short", options, SCHEMA),
    await openSessions("general", {}, SCHEMA),
  ];
  const programs = countPrograms();
  for (let i = 0; i < 120; i++) {
    const text = control.session.transaction === "failed" ? "ROLLBACK" : randomStatement(random);
    expect(await a.run(text), `${i}: ${text}`).toEqual(await control.run(text));
  }
  expect(programs()).toBeGreaterThan(10);
  expect(await a.run(`COMMIT; ${CONTENTS}`)).toEqual(await control.run(`COMMIT; ${CONTENTS}`));
  expect(a.received.notices).toEqual(control.received.notices);
});

describe("a statement inside a program", () => {
  test("point/own-writes: sees the rows that it would see in the general executor", async () => {
    const { a } = await openSessions("short", {}, SCHEMA);
    expect(await a.run("SELECT size_of(4), enrol(4, 0), size_of(4)")).toEqual(["0|1|0"]);
    expect(await a.run("INSERT INTO members (team) VALUES (4), (4) RETURNING label")).toEqual(["1\n2"]);
    const twice = "WITH t AS (UPDATE teams SET size = 1 WHERE id = 2) UPDATE teams SET size = 2 WHERE id = 2";
    expect(await a.run(twice)).toEqual(["UPDATE 0"]);
    await a.run("INSERT INTO audit VALUES (-1, enrol(2, 0)), (-2, (SELECT count(*) FROM members WHERE team = 2))");
    expect(await a.run("SELECT line FROM audit WHERE id < 0 ORDER BY id DESC")).toEqual(["2\n1"]);
  });

  test("point/no-effects: leaves an exception handler to the general executor", async () => {
    const { a } = await openSessions("short", {}, SCHEMA);
    for (const [id, result] of [
      [8, "1"],
      [8, "0"],
      [9, "1"],
    ])
      expect(await a.run(`SELECT tolerant(${id})`)).toEqual([result]);
    expect(await a.run("SELECT count(*) FROM audit WHERE line = 'tried'")).toEqual(["3"]);
  });

  test("ends after a function of another role that has begun to wait", async () => {
    const { a } = await openSessions("short", {}, SCHEMA);
    await a.run(`CREATE ROLE app; GRANT ALL ON ALL TABLES IN SCHEMA public TO app;
      CREATE FUNCTION dynamic() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$
        BEGIN EXECUTE 'SELECT ' || OLD.kind; RETURN OLD; END $$;
      CREATE TRIGGER dynamic BEFORE DELETE ON badges FOR EACH ROW EXECUTE FUNCTION dynamic();
      CREATE FUNCTION dissolve(int) RETURNS int LANGUAGE plpgsql SECURITY DEFINER AS $$
        BEGIN DELETE FROM teams WHERE id = $1; RETURN $1; END $$; SET ROLE app`);
    for (const text of ["SELECT dissolve(1)", "DELETE FROM teams WHERE id = 2"]) await a.run(text);
    expect(await a.run("SELECT current_user, pg_trigger_depth(), min(id) FROM teams")).toEqual(["app|0|3"]);
  });

  test("obeys privileges and READ ONLY", async () => {
    const { a } = await openSessions("short", {}, SCHEMA);
    await a.run("BEGIN READ ONLY");
    expect((await a.run("SELECT enrol(4, 1)"))[0]).toMatch(/^25006/);
    await a.run("ROLLBACK; CREATE ROLE app; GRANT ALL ON teams, members, members_id_seq TO app; SET ROLE app");
    expect((await a.run("SELECT enrol(4, 1)"))[0]).toMatch(/^42501/);
    const programs = countPrograms();
    expect([await a.run("DELETE FROM teams WHERE id = 1"), programs()]).toEqual([["DELETE 1"], 1]);
  });

  test("foreign-key/parent-exists: a cascade waits for a new child, and deletes it too", async () => {
    const { a, b, waiting } = await openSessions("short", eagerLeases, SCHEMA);
    await b.run("BEGIN; INSERT INTO badges VALUES (4, 7)");
    const remove = await waiting(a, "DELETE FROM teams WHERE id = 5");
    await b.run("COMMIT");
    expect([await remove(), await a.run("SELECT count(*) FROM badges WHERE member = 4")]).toEqual(["DELETE 1", ["0"]]);
  });

  test.each([{}, eagerLeases])("catalog/table-lock: locks the tables that it changes", async (options) => {
    const { a, b, waiting } = await openSessions("short", options, SCHEMA);
    await a.run("BEGIN");
    const programs = countPrograms();
    for (const text of ["INSERT INTO members (team) VALUES (4)", "INSERT INTO visits VALUES (1, 1, 1)"])
      await a.run(text);
    expect(programs()).toBe(2);
    const truncate = await waiting(b, "TRUNCATE audit");
    await a.run("COMMIT");
    expect([await truncate(), await a.run("SELECT count(*) FROM audit")]).toEqual(["TRUNCATE TABLE", ["0"]]);
  });
});
