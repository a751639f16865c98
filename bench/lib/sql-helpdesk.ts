/**
 * The part of `npm run bench sql` about an application's write transactions: a help desk with UUID keys, foreign keys,
 * JSON, an audit table and a queue. Its statements are those of a query builder, and are not prepared.
 */
import { type PartContext, rowCountOf } from "./sql-report.ts";
import { compareThroughput, scriptRun } from "./sql-short.ts";
import { connectTo } from "./sql-system.ts";

const schema = (people: number): string => `
  CREATE TYPE ticket_state AS ENUM ('open', 'answered', 'closed');
  CREATE TABLE people (id int PRIMARY KEY, email varchar(200) NOT NULL UNIQUE, opened int NOT NULL DEFAULT 0 CHECK (opened >= 0));
  CREATE TABLE tickets (
    id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, token uuid NOT NULL UNIQUE DEFAULT gen_random_uuid(),
    author int NOT NULL REFERENCES people, subject text NOT NULL, state ticket_state NOT NULL DEFAULT 'open',
    fields jsonb NOT NULL DEFAULT '{}', created_at timestamptz NOT NULL DEFAULT now(), updated_at timestamptz);
  CREATE INDEX ON tickets (author, created_at);
  CREATE TABLE messages (
    id uuid PRIMARY KEY DEFAULT gen_random_uuid(), ticket bigint NOT NULL REFERENCES tickets ON DELETE CASCADE,
    body text NOT NULL, sent_at timestamptz NOT NULL DEFAULT now());
  CREATE INDEX ON messages (ticket);
  CREATE TABLE last_seen (person int PRIMARY KEY REFERENCES people, visits int NOT NULL, at timestamptz NOT NULL);
  CREATE TABLE audit (id bigserial PRIMARY KEY, ticket bigint NOT NULL, action text NOT NULL);
  INSERT INTO people (id, email) SELECT n, n || '@example.org' FROM generate_series(1, ${people}) n`;

const script = (people: number): string => `
\\set person random(1, ${people})
BEGIN;
INSERT INTO "tickets" ("author", "subject", "fields") VALUES (:person, 'Rechnung № 7', '{"plan": "team"}') RETURNING "id" AS ticket \\gset
INSERT INTO "messages" ("ticket", "body") VALUES (:ticket, 'Hello'), (:ticket, 'The invoice is attached');
UPDATE "people" SET "opened" = "opened" + 1 WHERE "people"."id" = :person;
INSERT INTO "audit" ("ticket", "action") VALUES (:ticket, 'opened');
COMMIT;
INSERT INTO "last_seen" VALUES (:person, 1, now()) ON CONFLICT ("person") DO UPDATE SET "visits" = "last_seen"."visits" + 1, "at" = excluded."at";
BEGIN;
SELECT "id", "state" FROM "tickets" WHERE "id" = :ticket FOR UPDATE;
INSERT INTO "messages" ("ticket", "body") VALUES (:ticket, 'Thank you') RETURNING "id", "sent_at";
UPDATE "tickets" SET "state" = 'answered', "updated_at" = now() WHERE "id" = :ticket RETURNING *;
COMMIT;
`;

const invariants: readonly string[] = [
  "SELECT (SELECT sum(opened) FROM people) = (SELECT count(*) FROM tickets WHERE state = 'answered')",
  "SELECT (SELECT count(*) FROM messages) = 3 * (SELECT count(*) FROM audit)",
  "SELECT (SELECT sum(visits) FROM last_seen) = (SELECT count(*) FROM tickets)",
];

export async function helpdeskPart(context: PartContext): Promise<void> {
  const peer = await context.startPeer();
  const people = rowCountOf(context, 10_000);
  for (const system of [context.own, peer]) {
    await using client = await connectTo(system);
    await client.query(schema(people));
  }
  const run = scriptRun(16, script(people), "extended");
  const workload = { name: "help desk, 16 clients", target: 0.8, isOnOneTablet: true, run };
  await compareThroughput(context, peer, [workload], invariants);
}
