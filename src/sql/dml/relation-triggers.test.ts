/** Triggers on the paths that recorded statements do not reach: COPY, large values, streams and temporary files. */
// @slow
import { describe, expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { MemoryServer, withBatchesOf } from "../session/testing/memory-server.ts";
import { defaultBatchSizes } from "../storage/batch-sizes.ts";

const schema = `
  create table t (id int primary key, n int unique, body text); create table log (id int, n int, size int);
  create function double() returns trigger language plpgsql as $$
    begin if new.id % 10 = 0 then return null; end if; new.n := 2 * new.n; return new; end $$;
  create function note() returns trigger language plpgsql as $$
    begin insert into log select coalesce(new.id, old.id), new.n, length(old.body); return new; end $$`;

async function setUp(sql: string, options = withBatchesOf(3)) {
  const server = new MemoryServer();
  const session = await server.connect(server.newServer(2, options));
  expect(await session.rows(`${schema}; ${sql}`)).toEqual([]);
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

describe("in a statement over several partitions that spills", () => {
  const partitions = `create table p (id int, k int, primary key (id, k)) partition by list (k);
    create table p1 partition of p for values in (1);
    create table p2 (k int not null, id int not null); alter table p attach partition p2 for values in (2);
    insert into p select g, least(g, 2) from generate_series(1, 200) g`;

  test("a moved row is deleted before it is inserted", async () => {
    const { session } = await setUp(
      `${partitions}; insert into log select id from p;
      create function mirror() returns trigger language plpgsql as $$ begin
        if tg_op = 'INSERT' then insert into log values (new.id); else delete from log where id = old.id; end if;
        return null; end $$;
      create trigger a after insert or delete on p for each row execute function mirror()`,
      { batchSizes: { ...defaultBatchSizes, sortBytes: 4_000 } },
    );
    expect(await session.run("update p set k = 3 - k; select count(*) from log")).toEqual(["UPDATE 200", "200"]);
  });

  test("the disabled triggers of one do not disable the foreign keys of another", async () => {
    const { session } = await setUp(`${partitions}; create table c (id int, k int, foreign key (id, k) references p);
      insert into c values (2, 2); alter table p1 disable trigger all`);
    expect(String(await session.run("delete from p"))).toMatch(/^23503 /);
  });

  test("a missing parent is found in any of them", async () => {
    const { session } = await setUp(`${partitions}; insert into t select generate_series(1, 400);
      alter table p add foreign key (id) references t; delete from p`);
    const insert = "insert into p select case g when 2 then 0 else g end, least(g, 2) from generate_series(1, 200) g";
    expect(String(await session.run(insert))).toMatch(/^23503 /);
  });
});
