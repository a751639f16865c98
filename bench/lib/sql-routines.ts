/** The part of `npm run bench sql` about PL/pgSQL: a loop, and a trigger that sets `updated_at`. */
import { compareOnce } from "./sql-bulk.ts";
import { figure, type PartContext, rowCountOf } from "./sql-report.ts";
import { compareThroughput, scriptRun } from "./sql-short.ts";
import { execute } from "./sql-system.ts";

const TARGET = 0.5;
const ITERATIONS_PER_ROW = 25;

const EDITED_ARE_NEWER = `SELECT min(updated_at) FILTER (WHERE edits > 0)
  > coalesce(max(updated_at) FILTER (WHERE edits = 0), '-infinity') FROM notes`;

const WITHOUT_TRIGGER = "UPDATE plain_notes SET edits = edits + 1, updated_at = now() WHERE id = :id";

const schemaOf = (rows: number): string => `
  CREATE TABLE results (n int, checksum bigint);
  CREATE FUNCTION checksum(n int) RETURNS bigint LANGUAGE plpgsql AS $$
    DECLARE total bigint := 0;
    BEGIN
      FOR i IN 1..n LOOP
        IF i % 3 = 0 THEN total := total + i; ELSE total := total - i % 7; END IF;
      END LOOP;
      RETURN total;
    END $$;
  CREATE TABLE notes (id int PRIMARY KEY, edits int NOT NULL, body text, updated_at timestamptz);
  INSERT INTO notes SELECT g, 0, 'nöte ' || g FROM generate_series(1, ${rows}) g;
  CREATE TABLE plain_notes (LIKE notes INCLUDING ALL);
  INSERT INTO plain_notes TABLE notes;
  CREATE FUNCTION touch() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.updated_at := now(); RETURN NEW; END $$;
  CREATE TRIGGER touch BEFORE UPDATE ON notes FOR EACH ROW EXECUTE FUNCTION touch()`;

/** Each workload first runs once as a warm-up. */
export async function routinesPart(context: PartContext): Promise<void> {
  const peer = await context.startPeer();
  const rows = rowCountOf(context, 200_000);
  const iterations = ITERATIONS_PER_ROW * rows;
  for (const system of [context.own, peer]) await execute(system, schemaOf(rows));
  const steps = [
    [
      `PL/pgSQL loop of ${figure(iterations)} iterations`,
      `INSERT INTO results VALUES (${iterations}, checksum(${iterations}))`,
      "TABLE results",
    ],
    [
      `UPDATE of ${figure(rows)} rows with an \`updated_at\` trigger`,
      "UPDATE notes SET edits = 1",
      "SELECT sum(edits), count(updated_at), count(DISTINCT updated_at) FROM notes",
    ],
  ] as const;
  for (const [work, sql, check] of steps) {
    for (const system of [context.own, peer]) await execute(system, sql);
    await compareOnce(context, peer, { work, target: TARGET, action: (it) => execute(it, sql), checks: [check] });
  }
  for (const system of [context.own, peer]) await execute(system, "UPDATE notes SET edits = 0");
  await compareThroughput(
    context,
    peer,
    [
      {
        name: "UPDATE by key with an `updated_at` trigger, 16 clients",
        target: TARGET,
        isOnOneTablet: true,
        run: scriptRun(16, `\\set id random(1, ${rows})\nUPDATE notes SET edits = edits + 1 WHERE id = :id;\n`),
      },
      {
        name: "the same UPDATE without a trigger, 16 clients",
        isOnOneTablet: true,
        run: scriptRun(16, `\\set id random(1, ${rows})\n${WITHOUT_TRIGGER};\n`),
      },
    ],
    [EDITED_ARE_NEWER],
  );
}
