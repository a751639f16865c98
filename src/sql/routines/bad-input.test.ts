/** Routines that never end, recurse without end, or fill the memory. None may block the event loop. */
// @slow
import { describe, expect, test } from "vitest";
import { defaultTimings } from "../../config/limits.ts";
import { BudgetServer, hasLongStep, measuredAgainIf } from "../budget/testing/budget-server.ts";
import { MemoryServer } from "../session/testing/memory-server.ts";

const inline = (body: string, variables = ""): string => `do $$ declare ${variables} begin ${body} end $$`;
const plpgsql = (head: string, body: string): string =>
  `create function ${head} language plpgsql as $$ begin ${body} end $$`;

const SCHEMA = [
  "create table t (n int primary key); insert into t values (1)",
  plpgsql("spin(n int) returns int immutable", "while n > 0 loop end loop; return n;"),
  plpgsql("deep(n int) returns int immutable", "if n = 0 then return 0; end if; return deep(n + 1);"),
  "create function deep_sql(n int) returns int language sql as 'select deep_sql(n + 1)'",
  plpgsql("deep_dynamic() returns void", "execute 'select deep_dynamic()';"),
  plpgsql("stubborn() returns int", "return stubborn(); exception when others then return stubborn();"),
  plpgsql("fork(n int) returns int", "return case n when 0 then 0 else fork(n - 1) + fork(n - 1) end;"),
  plpgsql("endless() returns setof text", "loop return next repeat('x', 1000); end loop;"),
  plpgsql("endless_query() returns setof text", "loop return query select repeat('x', 100000); end loop;"),
  "create procedure again() language plpgsql as $$ begin call again(); end $$",
  "create table checked (n int check (spin(n) = 0)); create table indexed (n int); create index on indexed (spin(n))",
  "create table deep_checked (n int check (deep(n) = 0)); create domain slow as int check (spin(value) = 0)",
  plpgsql("spinning() returns trigger", "loop end loop;"),
  plpgsql("echo() returns trigger", "execute format('insert into %I values (1)', tg_table_name); return new;"),
  ...["before", "after"].flatMap((when) => [
    `create table spin_${when} (n int); create table echo_${when} (n int)`,
    `create trigger a ${when} insert on spin_${when} for each row execute function spinning()`,
    `create trigger a ${when} insert on echo_${when} for each row execute function echo()`,
  ]),
  "create table spin_deferred (n int); create table echo_deferred (n int)",
  "create constraint trigger a after insert on spin_deferred initially deferred for each row execute function spinning()",
  "create constraint trigger a after insert on echo_deferred initially deferred for each row execute function echo()",
].join("; ");

describe("within the budget of a statement", async () => {
  const server = new BudgetServer({ statementBytesMax: 32 * 1024 * 1024 });
  const client = await server.connect();
  const created = await client.run(SCHEMA);

  async function expectEnd(sql: string, timeoutMs: number, states: readonly string[]): Promise<void> {
    expect(created.at(-1)).toBe("CREATE TRIGGER");
    await client.run(`set statement_timeout = ${timeoutMs}`);
    const { state, message, longestStepMs } = await measuredAgainIf(hasLongStep, () => server.measure(client, sql));
    expect(states, message).toContain(state);
    expect(longestStepMs).toBeLessThan(defaultTimings.electionMs);
    expect(server.pool.heldBytes).toBe(0);
    expect(await client.run("reset statement_timeout; table t")).toEqual(["RESET", "1"]);
  }

  test.each([
    inline("loop end loop;"),
    inline("loop perform from t; end loop;"),
    inline("loop update t set n = n + 1; end loop;"),
    inline("loop commit; end loop;"),
    inline("loop raise debug 'again'; end loop;"),
    inline("loop begin perform 1 / 0; exception when others then end; end loop;"),
    inline("loop begin loop end loop; exception when others then end; end loop;"),
    inline("loop begin loop end loop; exception when query_canceled then end; end loop;"),
    inline("perform set_config('statement_timeout', '0', true); loop end loop;"),
    inline("loop a[i] := i; i := i + 1; end loop;", "a int[]; i int := 1;"),
    inline("loop s := s || 'x'; end loop;", "s text := '';"),
    "select fork(60)",
    "select stubborn()",
    "select 1::slow",
    "select n from t where spin(n) = 0",
    "insert into checked values (1)",
    "insert into indexed values (1)",
    "create index on t (spin(n))",
    "alter table t add check (spin(n) = 0)",
    "insert into spin_before values (1)",
    "insert into spin_after values (1)",
    "insert into spin_deferred values (1)",
    "insert into echo_deferred values (1)",
  ])("routines/loops-yield: the timeout ends %s", (sql) => expectEnd(sql, 60, ["57014"]));

  test.each([
    "select deep(1)",
    "select deep_sql(1)",
    "select deep_dynamic()",
    "call again()",
    "insert into deep_checked values (1)",
    "create index on t (deep(n))",
    "insert into echo_before values (1)",
    "insert into echo_after values (1)",
  ])("routines/bounded-depth: %s fails with 54001", (sql) => expectEnd(sql, 0, ["54001"]));

  test.each([
    "select count(*) from endless()",
    "select count(*) from endless_query()",
    inline("loop s := s || s; end loop;", "s text := 'x';"),
    inline("loop a := a || a; end loop;", "a int[] := '{1}';"),
    inline("loop c := null; open c for select 1; end loop;", "c refcursor;"),
    inline("loop perform pg_notify('c', repeat('x', 7000) || random()); end loop;"),
  ])("sql-budget/memory-limit ends %s", (sql) => expectEnd(sql, 0, ["53200", "54000"]));
});

test("routines/loops-yield: a cancel request ends a loop that catches every error", async () => {
  const server = new MemoryServer();
  let pauses = 0;
  const pause = (): Promise<void> => Promise.resolve(++pauses === 3 ? client.session.cancel() : undefined);
  const client = await server.connect(server.newServer(2, { pause }));
  const sql = inline("loop begin loop end loop; exception when others or query_canceled then end; end loop;");
  expect(await client.run(sql)).toEqual(["57014 canceling statement due to user request"]);
});

test("GROUPING in an expression of a routine is a grouping error", async () => {
  const client = await new MemoryServer().connect();
  const [error] = await client.run(inline("raise using errcode = grouping('x');"));
  expect(error).toMatch(/^42803 /);
});
