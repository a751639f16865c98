/** A name that PostgreSQL 17 has never gets "does not exist" here, and a name that it lacks never gets 0A000. */
import pg from "pg";
import { expect, test } from "vitest";
import { Prng } from "../../base/prng.ts";
import { postgresBinDirectory, sharedPostgres } from "../../host/postgres/testing/postgres-server.ts";
import { whenInstalled } from "../../host/postgres/testing/when-installed.ts";
import { builtinTypes } from "../../sql/values/type-registry.ts";
import { parse, sync, TestPort } from "./testing/raw-client.ts";

const RANDOM_CALLS = process.env["ALTHING_LONG"] === "1" ? 20_000 : 600;
const OPERANDS = [
  ..."int4 int8 numeric float8 text name bool bytea date time timestamptz interval uuid json jsonb int4[] text[]"
    .split(" ")
    .map((type) => `null::${type}`),
  "(select row(1, 'ü'))",
];

whenInstalled(postgresBinDirectory !== undefined, "missing built-in objects (PostgreSQL 17)", () => {
  test("operators, functions, types and settings are unknown exactly if PostgreSQL does not know them", async () => {
    const reference = new pg.Client({ connectionString: (await sharedPostgres()).url });
    await reference.connect();
    await using _ = { [Symbol.asyncDispose]: () => reference.end() };
    await using port = new TestPort();
    const client = await port.login();
    const column = async (text: string): Promise<string[]> =>
      (await reference.query<[string]>({ text, rowMode: "array" })).rows.flat();

    const ours = (await column("select oid::text from pg_type where typtype <> 'p'")).filter(
      (oid) => builtinTypes.byOid(Number(oid)) !== undefined,
    );
    const operators = await column("select distinct oprname from pg_operator order by 1");
    const random = new Prng(1);
    const statements = [
      ...(await column(`select format('select %s %s null::%s', 'null::' || nullif(oprleft, 0)::regtype, oprname, oprright::regtype)
        from pg_operator where oprleft in (0, ${ours.join()}) and oprright in (${ours.join()})`)),
      ...(await column(`select format('select %I(%s)', proname,
          (select string_agg('null::' || type::regtype, ', ') from unnest(proargtypes) as type))
        from pg_proc where pronamespace = 11 and prokind = 'f' and provariadic = 0 and proargtypes::oid[] <@ '{${ours.join()}}'
          and proname !~ '^(pg_|binary_upgrade_|has_)'`)),
      ...(await column(
        "select format('select null::pg_catalog.%I', typname) from pg_type where typnamespace = 11 and typname !~ '^_pg_'",
      )),
      ...(await column("select format('show %s', name) from pg_settings")),
      ...Array.from(
        { length: RANDOM_CALLS },
        () => `select ${random.pick(OPERANDS)} ${random.pick(operators)} ${random.pick(OPERANDS)}`,
      ),
      ...["select null::größe", "select null::public.inet", "select größe(1)", "select 1 <=> 2", "show größe"],
      ...["select inet('::1')", "select 'a' @@ 'b'", "select null::information_schema.sql_identifier", "show seed"],
    ];
    const isUnknown = (sqlState: string): boolean => /\b(42883|42704)\b/.test(sqlState);
    const differences: string[] = [];
    for (const text of statements) {
      const prepared = text.startsWith("show") ? text : `prepare p as ${text}; deallocate p`;
      const expected = await reference.query(prepared).then(
        () => "",
        (error: pg.DatabaseError) => error.code ?? "",
      );
      const actual = (await client.run(prepared)).join();
      if (isUnknown(actual) !== isUnknown(expected)) differences.push(`${text}: ${actual}, not ${expected}`);
    }
    expect(differences).toEqual([]);
    expect(statements.length).toBeGreaterThan(2_000);
  });
});

test("a parameter of a missing type, and the optional lookup of a missing setting, report 0A000", async () => {
  await using port = new TestPort();
  const client = await port.login();
  client.send(parse("select $1", "", [142]), sync, parse("select $1", "", [9_999_999]), sync);
  expect(await client.ready()).toEqual(["ERROR 0A000 type xml is not supported", "Z I"]);
  expect((await client.ready())[0]).toMatch("ERROR 42704");
  expect((await client.run("select current_setting('shared_buffers', true)"))[0]).toMatch("ERROR 0A000");
  expect(await client.run("select current_setting('größe', true)")).toContain("D ∅");
});

test("a missing function with the name of a type reports 0A000, and a missing cast 42883", async () => {
  await using port = new TestPort();
  const client = await port.login();
  expect((await client.run("select pg_catalog.numeric(16.0, 4)"))[0]).toMatch(
    "ERROR 0A000 function numeric(numeric, integer) is not supported",
  );
  expect((await client.run("select pg_lsn(true)"))[0]).toMatch("ERROR 42883");
  expect(await client.run("select pg_lsn('0/10')")).toContain("D 0/10");
});
