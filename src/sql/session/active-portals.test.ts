/** A function cannot close the portal or cursor whose statement has called it. The results are PostgreSQL's. */
import { beforeAll, describe, expect, test } from "vitest";
import { loadParser } from "../syntax/parse-statement.ts";
import { MemoryServer } from "./testing/memory-server.ts";

beforeAll(loadParser);

async function withFunction(body: string) {
  const memory = new MemoryServer();
  const client = await memory.connect();
  await client.run(
    `create function act() returns int language plpgsql as $$ declare c refcursor := 'c'; begin ${body}; return 1; end $$`,
  );
  await client.run("begin; declare other cursor for select 1");
  return { memory, client };
}

const QUERY = "select act() from generate_series(1, 3)";

describe("CLOSE in a function", () => {
  test("ALL keeps the running cursor, and closes the others", async () => {
    const { client } = await withFunction("execute 'close all'");
    await client.run(`declare c cursor for ${QUERY}; fetch c`);
    expect(await client.run("select name from pg_cursors")).toEqual(["c"]);
    expect(await client.run("fetch all c")).toEqual(["1\n1"]);
    await client.run("close all");
    expect(await client.run("select count(*) from pg_cursors")).toEqual(["0"]);
  });

  test.each([QUERY, "with x as (insert into t values (act())) select 1 from generate_series(1, 3)"])(
    "ALL keeps the running portal of %s",
    async (query) => {
      const { memory, client } = await withFunction("execute 'close all'");
      await client.run("create table t (a int)");
      const { session } = client;
      const execute = async (rowsMax: number): Promise<number> => {
        const result = await session.execute("p", rowsMax);
        let count = 0;
        if (result.type === "rows") for (let rows; (rows = await result.next()) !== undefined;) count += rows.length;
        return count;
      };
      await memory.until(Promise.resolve(session.prepare("s", query, [])));
      await session.bind("p", "s", []);
      expect([await memory.until(execute(1)), await memory.until(execute(0))]).toEqual([1, 2]);
    },
  );

  test.each([
    ["close c", '24000 cannot drop active portal "c"'],
    ["execute 'close c'", '24000 cannot drop active portal "c"'],
    ["move c", '55000 portal "c" cannot be run'],
  ])("%s fails for the running cursor, which can be closed afterwards", async (body, error) => {
    const { client } = await withFunction(body);
    await client.run(`declare c cursor for ${QUERY}; savepoint s`);
    expect(await client.run("fetch c")).toEqual([error]);
    expect((await client.run("rollback to s; close c")).at(-1)).toBe("CLOSE CURSOR");
  });
});

describe("CLOSE in a FOR loop", () => {
  const block = (body: string): string =>
    `do $$ declare c cursor for select 1; d refcursor; r record; begin ${body}; end $$`;

  test.each([
    "for r in select 1 loop execute 'close all'; end loop",
    "for r in execute 'select 1' loop commit; execute 'close all'; end loop",
    "for r in c loop execute 'close all'; end loop",
    "for r in c loop close c; end loop",
    "for r in c loop execute 'close c'; end loop",
    "for r in c loop close c; delete from t where current of c; end loop",
  ])("fails for the cursor of the loop: %s", async (body) => {
    const client = await new MemoryServer().connect();
    expect(await client.run(block(body))).toEqual([expect.stringMatching(/^24000 cannot drop pinned portal/)]);
    expect(await client.run("close all")).toEqual(["CLOSE CURSOR ALL"]);
  });

  test.each([
    "for i in 1..2 loop execute 'close all'; end loop",
    "for r in select 1 loop open d for select 1; close d; end loop; execute 'close all'",
  ])("succeeds for other cursors: %s", async (body) => {
    expect(await (await new MemoryServer().connect()).run(block(body))).toEqual(["DO"]);
  });
});
