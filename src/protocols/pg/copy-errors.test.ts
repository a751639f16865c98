/** COPY with ON_ERROR and DEFAULT. The messages are those of PostgreSQL 17. */
import { expect, test } from "vitest";
import { message, query, TestPort } from "./testing/raw-client.ts";

test("ON_ERROR ignore skips the rows with invalid values, but not those that violate a constraint", async () => {
  await using port = new TestPort();
  const client = await port.login();
  await client.run("create domain positive as int check (value > 0)");
  await client.run("create table t (id int primary key, name varchar(2), n positive)");
  const copy = async (options: string, data: string): Promise<string> => {
    client.send(query(`copy t from stdin (format csv, ${options})`), message("d", Buffer.from(data)), message("c"));
    return (await client.ready()).join("\n");
  };
  const verbose = await copy("on_error ignore, log_verbosity verbose", "1,a,1\nx,b,y\n3,long,1\n4,d,0\n5,e,\n");
  expect(verbose.match(/line \d.*|\d rows.*|COPY \d/g)).toEqual([
    'line 2 for column "id": "x"',
    'line 3 for column "name": "long"',
    'line 4 for column "n": "0"',
    "3 rows were skipped due to data type incompatibility",
    "COPY 2",
  ]);
  const many = Array.from({ length: 3000 }, (_, i) => `${i + 10},a,${i % 1000}\n`).join("");
  expect(await copy("on_error ignore", many)).toMatch(/3 rows were skipped.*COPY 2997/s);
  expect(await copy("on_error ignore, log_verbosity silent", "x,a,1\n")).not.toContain("skipped");
  expect(await copy("on_error ignore", "x,a,1\n1,a,1\n")).toContain("23505");
  expect(await copy("on_error ignore", "6,a\n")).toContain("22P04");
  expect(await copy("on_error stop", "x,a,1\n")).toContain("22P02");
  expect(await copy("on_error skip", "")).toContain('22023 COPY ON_ERROR "skip" not recognized');
  expect((await client.run("copy t to stdout (on_error ignore)")).join()).toContain("22023");
});

test("DEFAULT names the string that stands for a column's default, unless it is quoted", async () => {
  await using port = new TestPort();
  const client = await port.login();
  await client.run("create domain positive as int check (value > 0) default 7");
  await client.run("create table t (id serial primary key, name text default 'é', n positive)");
  const copy = async (options: string, data: string): Promise<string> => {
    client.send(query(`copy t from stdin (${options})`), message("d", Buffer.from(data)), message("c"));
    return (await client.ready()).join("\n");
  };
  expect(await copy(String.raw`default '\D'`, "\\D\t\\D\t\\D\n\\D\t\\\\D\t\\N\n")).toContain("COPY 2");
  expect(await copy("default 'auto'", "auto\tauto\t1\n")).toContain("COPY 1");
  expect(await copy("format csv, default 'n', header match, on_error ignore", 'id,name,n\nn,"n",n\n')).toContain(
    "COPY 1",
  );
  expect((await client.run("select string_agg(concat(id, name, n), ' ' order by id) from t")).join()).toContain(
    String.raw`1é7 2\D 3é1 4n7`,
  );
});
