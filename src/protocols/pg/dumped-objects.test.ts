/** pg_dump prints these objects as it does for PostgreSQL, and its output loads again. */
import { execFile } from "node:child_process";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { postgresBinDirectory, sharedPostgres } from "../../host/postgres/testing/postgres-server.ts";
import { whenInstalled } from "../../host/postgres/testing/when-installed.ts";
import { TestPort } from "./testing/raw-client.ts";

const SCHEMAS: Readonly<Record<string, string>> = {
  event_triggers: `create function noted() returns event_trigger language plpgsql as 'begin end';
    create event trigger a on sql_drop when tag in ('drop table', 'DROP VIEW') execute function noted();
    create event trigger b on ddl_command_end execute function noted();
    alter event trigger b enable always; comment on event trigger a is 'drops'`,
  operators: `create type tint as enum ('red'); create function tint_like(tint, text) returns bool immutable return $1::text like $2;
    create operator ~~ (leftarg = tint, rightarg = text, function = tint_like, negator = !~~, restrict = likesel);
    create operator === (leftarg = int, rightarg = int, function = int4eq, commutator = ===, negator = !==, hashes, merges);
    create operator !== (leftarg = int, rightarg = int, function = int4ne, join = neqjoinsel);
    create operator @- (rightarg = int, function = abs); comment on operator @- (none, int) is 'size';
    create table t (c tint check (c like 'r%'), n int); create index on t ((@- n)) where n === 1;
    create view v as select @- n as m from t where c like any (array['r%']) and n !== all ('{1}')`,
  inheritance: `create table a (id serial primary key, n int default 1 check (n > 0), check (n < 9) no inherit);
    create table b (t text not null, n int); create table c (own date, n int default 2) inherits (a, b);
    create table d () inherits (c); alter table d alter own set not null; alter table a add later int default 5;
    alter table b add constraint short check (length(t) < 5) not valid;
    insert into a (n) values (1); insert into d (t, own) values ('x', '2000-01-01');
    create view v as select id from only a union all select id from c`,
};

async function run(program: string, args: readonly string[], input = ""): Promise<string> {
  const running = promisify(execFile)(join(postgresBinDirectory ?? "", program), args);
  running.child.stdin?.end(input);
  return (await running).stdout;
}

const load = (url: string, sql: string): Promise<string> => run("psql", ["-X", "-v", "ON_ERROR_STOP=1", url], sql);

const dump = async (url: string): Promise<string> =>
  (await run("pg_dump", ["--no-owner", url])).replace(/^(-- Dumped|\\\w*restrict).*/gm, "");

whenInstalled(postgresBinDirectory !== undefined, "dumped objects (PostgreSQL 17)", () => {
  test.each(Object.entries(SCHEMAS))("%s", async (name, schema) => {
    await using port = new TestPort();
    const { host, port: number } = await port.address();
    const [own, control] = [`postgres://althing@${host}:${number}/althing`, (await sharedPostgres()).url];
    const create = async (server: string, database: string, sql: string): Promise<string> => {
      await load(server, `create database ${database}`);
      const url = Object.assign(new URL(server), { pathname: `/${database}` }).href;
      await load(url, sql);
      return await dump(url);
    };
    const expected = await create(control, name, schema);
    expect(await create(own, name, schema)).toBe(expected);
    expect(await create(own, "reloaded", expected)).toBe(await create(control, `reloaded_${name}`, expected));
  });
});
