/**
 * EXCLUDE constraints under random concurrent transactions, on three nodes and at all isolation levels
 * (exclusion/no-conflict). `test/sql/isolation/exclusion.txt` has scripted cases with PostgreSQL's results.
 */
// @slow
import { describe, expect, it } from "vitest";
import { Prng } from "../../base/prng.ts";
import { levels } from "./testing/isolation-script.ts";
import { eightTablets, MemoryServer, type TestSession } from "./testing/memory-server.ts";

const seeds = process.env["ALTHING_LONG"] === "1" ? Array.from({ length: 30 }, (_, i) => i + 1) : [1];

interface Variant {
  readonly type: string;
  readonly value: (random: Prng) => string;
  readonly options?: string;
}

function range(random: Prng, from = random.below(60)): string {
  return `[${from},${from + random.below(9)})`;
}

const variants: Readonly<Record<string, Variant>> = {
  ranges: { type: "int4range", value: range },
  "ranges, deferred": { type: "int4range", value: range, options: "initially deferred" },
  multiranges: { type: "int4multirange", value: (random) => `{${range(random)}}` },
  networks: { type: "inet", value: (random) => `10.0.0.${random.below(256)}/${26 + random.below(7)}` },
};

const CONFLICTS = "select count(*) from t a join t b on a.id < b.id and a.room = b.room and a.slot && b.slot";

class Load {
  readonly server = new MemoryServer(eightTablets);
  readonly random: Prng;
  /** The SQLSTATEs of the failed statements. */
  readonly errors = new Set<string>();
  commits = 0;
  readonly #variant: Variant;
  #ids = 0;

  constructor(seed: number, variant: Variant) {
    this.random = new Prng(seed);
    this.#variant = variant;
  }

  get addConstraint(): string {
    const { type, options = "" } = this.#variant;
    const slot = type === "inet" ? "slot inet_ops" : "slot";
    return `alter table t add constraint apart exclude using gist (room with =, ${slot} with &&) ${options}`;
  }

  async connect(): Promise<readonly [TestSession, ...TestSession[]]> {
    const first = await this.server.connect();
    await first.run("create extension btree_gist");
    await first.run(`create table t (id int primary key, room int, slot ${this.#variant.type})`);
    const nodes = [this.server.server, this.server.newServer(2), this.server.newServer(3)];
    const others: TestSession[] = [];
    for (const node of [...nodes, ...nodes]) others.push(await this.server.connect(node));
    return [first, ...others];
  }

  #change(): string {
    const { random } = this;
    const row = (): string => `(${this.#ids++}, ${random.below(2)}, '${this.#variant.value(random)}')`;
    const some = `where id % 7 = ${random.below(7)}`;
    const one = `where id = (select max(id) from t ${some})`;
    const changes = [
      `insert into t values ${row()}`,
      `insert into t values ${row()}, ${row()}`,
      `insert into t values ${row()}, ${row()} ${this.#variant.options === undefined ? "on conflict do nothing" : ""}`,
      `savepoint a; delete from t ${some}; insert into t values ${row()}; rollback to a`,
      `update t set slot = '${this.#variant.value(random)}' ${one}`,
      `update t set room = 1 - room ${one}`,
      `delete from t ${some}`,
    ];
    return changes[random.below(changes.length)] ?? "";
  }

  async transaction(session: TestSession, changes = [this.#change(), this.#change()]): Promise<void> {
    const begin = `begin isolation level ${levels[this.random.below(levels.length)]}`;
    for (const sql of [begin, ...changes, this.random.below(6) === 0 ? "rollback" : "commit"]) {
      const last = (await session.start(sql)).at(-1) ?? "";
      if (last === "COMMIT") this.commits++;
      if (/^\d\w{4} /.test(last)) this.errors.add(last.slice(0, 5));
    }
  }

  get unexpected(): readonly string[] {
    return [...this.errors].filter((state) => !["23P01", "40001", "40P01", "25P02"].includes(state));
  }
}

describe.each(Object.entries(variants))("%s", (_, variant) => {
  it.each(seeds)("no snapshot has two conflicting rows, seed %i", async (seed) => {
    const load = new Load(seed, variant);
    const [reader, ...writers] = await load.connect();
    expect(await reader.run(load.addConstraint)).toEqual(["ALTER TABLE"]);
    const write = async (session: TestSession): Promise<void> => {
      for (let i = 0; i < 15; i++) {
        await load.transaction(session);
        expect(await session.start(CONFLICTS)).toEqual(["0"]);
      }
    };
    await load.server.until(Promise.all(writers.map(write)));
    expect(load.unexpected).toEqual([]);
    expect(load.errors).toContain("23P01");
    expect(load.commits).toBeGreaterThan(10);
  });

  it.each(seeds)("ADD CONSTRAINT beside writers fails or leaves no conflict, seed %i", async (seed) => {
    const load = new Load(seed, variant);
    const [owner, ...writers] = await load.connect();
    const outcomes = new Set<string>();
    const alter = async (delay: number): Promise<string> => {
      for (let i = 0; i < delay; i++) await owner.start("select count(*) from t");
      return (await owner.start(load.addConstraint)).join().slice(0, 5);
    };
    for (let round = 0; round < 8; round++) {
      const writes = writers.map((session) => load.transaction(session));
      const [outcome] = await load.server.until(Promise.all([alter(round), ...writes]));
      outcomes.add(outcome);
      if (outcome === "ALTER") expect(await owner.run(CONFLICTS)).toEqual(["0"]);
      await owner.run("alter table t drop constraint if exists apart; delete from t");
    }
    expect(load.unexpected).toEqual([]);
    expect(outcomes).toContain("ALTER");
    expect([...outcomes].filter((it) => !["ALTER", "23P01", "40P01"].includes(it))).toEqual([]);
  });
});
