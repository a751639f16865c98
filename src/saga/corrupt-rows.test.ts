/** Garbage in each row of a journal that is in use: it may fail the run that the row belongs to, and nothing else. */
// @slow
import { describe, expect, it } from "vitest";
import { utf8 } from "../base/bytes.ts";
import { Prng } from "../base/prng.ts";
import type { Key } from "../database/database-key.ts";
import { byteValues } from "../database/value-codec.ts";
import type { SagaEvent } from "./engine/engine-options.ts";
import { key } from "./journals/journal-rows.ts";
import { saga } from "./saga.ts";
import { type JournalKind, journalKinds, SagaRig } from "./testing/saga-rig.ts";

const isLong = process.env["ALTHING_LONG"] === "1";
const garbage = [
  "",
  "{größe",
  "null",
  "-1.5",
  '{"type":"constructor","status":7,"homes":7,"served":7}',
  '[[null],7,"\\ud800"]',
  "\u0001 99999999999",
  "a\nb",
  "😀".repeat(400),
  '{"type":"done","path":"lock kunde"}\n{',
  '{"type":"step","path":"work"}\n\n{"type":"choice","path":"work","branch":"","undoes":true}\n',
  '{"type":"ended"}\n',
];

const order = saga("order", async (ctx, lock: string) => {
  await ctx.lock(lock);
  await ctx.step("work", () => "ü");
  await ctx.signal("first");
  return await ctx.signal("end");
});
const timings = { leaseMs: 600, beatMs: 200, pollMs: 100, purgeMs: 1_000 };
const settings = { queues: { q: { concurrency: 9, rate: { count: 99, perMs: 1_000 } } }, timings };

/** A crashed worker has left runs in each state. Only ids that start with "bad" may be harmed. */
async function populated(kind: JournalKind) {
  const rig = new SagaRig(kind);
  const client = await rig.engine([]);
  const first = await rig.engine([order], settings);
  const start = (id: string, lock = id, queue = {}) => first.start(order, lock, { id, ...queue });
  await rig.until(Promise.all([start("bad-holder", "kunde"), start("good-1"), start("bad-ended"), start("good-2")]));
  await rig.clock.advance(200);
  await rig.until(Promise.all([start("bad-waiter", "kunde"), start("bad-queued", "other", { queue: "q" })]));
  for (const name of ["first", "end"]) await rig.until(client.run("bad-ended").signal(name));
  await rig.clock.advance(600);
  first.kill();
  await rig.until(client.run("bad-holder").signal("first"));
  await rig.until(client.start(order, "free", { id: "bad-free" }));
  return { rig, client };
}

/** Resolves with the events of the next worker. */
async function survive({ rig, client }: Awaited<ReturnType<typeof populated>>): Promise<readonly SagaEvent[]> {
  rig.events.length = 0;
  const engine = await rig.engine([order], { ...settings, retentionMs: 0 });
  await rig.until(engine.start(order, "new", { id: "good-new", queue: "q" }));
  for (const id of ["good-1", "good-2", "good-new"]) {
    for (const name of ["first", "end"]) await rig.until(client.run(id).signal(name));
  }
  const good = (): number => rig.events.filter((e) => e.type === "run-ended" && e.run.startsWith("good")).length;
  await rig.when(() => good() === 3, 10_000);
  await rig.clock.advance(1_600); // old runs are deleted
  await rig.until(client.list());
  await rig.until(engine.close());
  expect(rig.events.filter(({ type }) => type === "journal-failed" || type === "worker-ended")).toEqual([]);
  return rig.events;
}

const isReported = ({ type }: SagaEvent): boolean => type === "run-parked" || type === "journal-corrupt";

describe("in the keyspace", () => {
  const rowsOf = async ({ cluster }: SagaRig) => {
    if (cluster === undefined) throw new Error("the rig has no cluster");
    const db = cluster.db.withValues(byteValues, "reserved");
    const keys = (await cluster.collect(db.scan({ prefix: key() }))).map(
      ([row]) => row as readonly (string | number)[],
    );
    return { keys, put: (row: Key, value: Uint8Array) => cluster.until(db.put(row, value)) };
  };
  /** Lists of runs are named after their first run, and name others too. */
  const isShared = (row: readonly unknown[]): boolean => row[1] === "owned" || !row.join().includes("good");

  it("garbage in any row fails no other run", async () => {
    const prng = new Prng(1);
    const { keys } = await rowsOf((await populated("database")).rig);
    const kinds = new Set(keys.map((row) => row[1]));
    expect([...kinds]).toEqual(
      expect.arrayContaining(["run", "state", "history", "owned", "expiry", "dispatch", "shared"]),
    );
    const values = [...garbage.map(utf8), Uint8Array.of(0xff, 0xc0)];
    for (const row of keys.filter(isShared)) {
      for (const value of isLong ? values : [prng.pick(values)]) {
        const world = await populated("database");
        await (await rowsOf(world.rig)).put(row, value);
        await survive(world).catch((cause: unknown) => {
          throw new Error(`${JSON.stringify(row)} = ${JSON.stringify(Buffer.from(value).toString())}`, { cause });
        });
      }
    }
  });

  it("an emptied list of a worker's runs loses none of them", async () => {
    const world = await populated("database");
    const { keys, put } = await rowsOf(world.rig);
    for (const row of keys.filter((parts) => parts[1] === "owned")) await put(row, utf8(""));
    await survive(world);
  });

  it.each([
    ["a header", ["run", "bad-free"]],
    ["a header of an owned run", ["run", "bad-holder"]],
    ["a state", ["state", "bad-free"]],
    ["entries", ["history", "bad-free", "entry", 0]],
    ["a message", ["history", "bad-free", "inbox", "m"]],
    ["a list of ended runs", ["ended", 1, "bad-x"]],
    ["the rate of a queue", ["shared", "rate/q"]],
  ] as const)("garbage in %s is reported once", async (_, parts) => {
    const world = await populated("database");
    await (await rowsOf(world.rig)).put(key(...parts), utf8("{größe"));
    expect((await survive(world)).filter(isReported)).toHaveLength(1);
  });

  it("rows with keys of another form, and lists that name the wrong runs, fail no run", async () => {
    const world = await populated("database");
    const { keys, put } = await rowsOf(world.rig);
    const prefixes = keys.filter(isShared).flatMap((row) => row.map((_, index) => row.slice(0, index + 1)));
    for (const prefix of new Map(prefixes.map((row) => [row.join(), row])).values()) {
      for (const last of [[7.5e3], ["bad-x", "y"]]) await put([...prefix, ...last], utf8("?"));
    }
    await put(key("ended", 1, "good-1"), utf8('["good-1","good-2"]'));
    await put(key("dispatch", "free", "order", 1, "bad-missing"), utf8(""));
    await survive(world);
  });
});

it.each(journalKinds.filter((kind) => kind === "postgres"))(
  "in %s, garbage in any column fails no other run",
  async (kind) => {
    const prng = new Prng(1);
    const columns = [
      ...["input", "seed", "status", "data", "note", "owner"].map((column) => ["run", column, "id like 'bad%'"]),
      ["entry", "entries", "run like 'bad%'"],
      ["inbox", "message", "true"],
      ["worker", "served", "true"],
      ["shared", "value", "key not like '%good%'"],
    ];
    for (const [table, column, where] of columns) {
      for (const value of isLong ? garbage : [prng.pick(garbage)]) {
        const world = await populated(kind);
        const text = `update althing_saga.${table} set ${column} = $1 where ${where}`;
        await world.rig.postgres?.newLink().query({ name: `corrupt-${table}-${column}`, text }, [value]);
        await survive(world).catch((cause: unknown) => {
          throw new Error(`${table}.${column} = ${JSON.stringify(value)}`, { cause });
        });
      }
    }
  },
);
