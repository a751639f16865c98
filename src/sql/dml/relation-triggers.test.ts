/** Triggers on the paths that recorded statements do not reach: COPY, large values, streams and temporary files. */
import { describe, expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { MemoryServer, withBatchesOf } from "../session/testing/memory-server.ts";

const schema = `
  create table t (id int primary key, n int unique, body text); create table log (id int, n int, size int);
  create function double() returns trigger language plpgsql as $$
    begin if new.id % 10 = 0 then return null; end if; new.n := 2 * new.n; return new; end $$;
  create function note() returns trigger language plpgsql as $$
    begin insert into log select coalesce(new.id, old.id), new.n, length(old.body); return new; end $$`;

async function setUp(sql: string) {
  const server = new MemoryServer();
  const session = await server.connect(server.newServer(2, withBatchesOf(3)));
  expect(await session.run(`${schema}; ${sql}`)).not.toContainEqual(expect.stringMatching(/^\w{5} /));
  const copy = async (target: string, lines: string): Promise<string> => {
    let tag = "";
    for await (const result of session.session.query(`copy ${target} from stdin`)) {
      if (result.type !== "copy-in") continue;
      await result.write(utf8(lines));
      tag = await result.finish();
    }
    return tag;
  };
  return { session, copy: (target: string, lines: string) => server.until(copy(target, lines)) };
}

describe("row-level triggers", () => {
  test("fire for COPY, which does not count skipped rows", async () => {
    const { session, copy } = await setUp(`
      create trigger a before insert on t for each row execute function double();
      create trigger b after insert on t for each row execute function note()`);
    expect(await copy("t (id, n)", "1\t1\n10\t5\n2\t2\n")).toBe("COPY 2");
    expect(await session.run("select id, n from log order by id")).toEqual(["1|2\n2|4"]);
  });

  test("receive the rows of COPY instead of a view", async () => {
    const { session, copy } = await setUp(`
      create view v as table t; create trigger a instead of insert on v for each row execute function note()`);
    expect(await copy("v (id, n)", "1\t7\n")).toBe("COPY 1");
    expect(await session.run("select id, n from log; select count(*) from t")).toEqual(["1|7", "0"]);
  });

  test("see each row of a large statement, with values that it does not read", async () => {
    const { session } = await setUp(`
      insert into t select g, 2 * g + 1, repeat('é', case g when 7 then 200000 else 1 end) from generate_series(1, 25) g;
      create trigger a before update on t for each row execute function double();
      create trigger b after update or delete on t for each row execute function note()`);
    expect(await session.run("update t set n = n")).toEqual(["UPDATE 23"]);
    expect(await session.run("select count(*), max(size) from log join t using (id, n)")).toEqual(["23|200000"]);
    expect(await session.run("select id from t where n = 30")).toEqual(["7"]);
    expect(await session.run("delete from t")).toEqual(["DELETE 25"]);
    expect(await session.run("select count(*), sum(size) from log where n is null")).toEqual(["25|200024"]);
  });
});
