/** The contract of `journal.ts`, on each journal. Sagas on them: `saga.test.ts`. */
import { describe, expect, it, onTestFinished, vi } from "vitest";
import { AlthingError } from "../../base/errors.ts";
import type { Database } from "../../database/database.ts";
import { DatabaseTransaction } from "../../database/database-transaction.ts";
import { MemoryCluster } from "../../database/testing/memory-database.ts";
import { textValues } from "../../database/value-codec.ts";
import type { PostgresLink } from "../../ports/postgres.ts";
import { type Journal, type JournalChange, LATEST_VERSION, type RunHeader } from "../journal.ts";
import { PostgresInVirtualTime } from "../testing/postgres-in-virtual-time.ts";
import { endedBefore } from "../testing/ended-before.ts";
import { journalKinds, SagaRig } from "../testing/saga-rig.ts";
import { DatabaseJournal } from "./database-journal.ts";
import { PostgresJournal } from "./postgres/postgres-journal.ts";
import { StartBatcher } from "./postgres/start-batcher.ts";
import { resume } from "./postgres/statements.ts";

const header = (id: string, seed = "s"): RunHeader => ({ id, saga: "a", version: 1, input: "1", seed, createdMs: 1 });
const served = [{ saga: "a", version: 1 }];

/** Every first write is committed, and its caller is informed that the outcome is unknown. */
function forgetful(db: Database): Database {
  let isLost = false;
  const losing = <T extends object>(target: T): T =>
    new Proxy(target, {
      get: (on, name) => {
        const member: unknown = Reflect.get(on, name);
        if (typeof member !== "function") return member;
        if (name === "withValues") return (codec: unknown) => losing(member.call(on, codec) as object);
        if (name !== "put" && name !== "transaction" && name !== "snapshot") return member.bind(on) as unknown;
        return async (...given: readonly unknown[]) => {
          const result: unknown = await member.apply(on, given);
          isLost = !isLost;
          if (isLost) throw new AlthingError("OUTCOME_UNKNOWN", "Cannot tell");
          return result;
        };
      },
    });
  return losing(db);
}

it("joins, creates, looks and sends once, although the first response is lost", async () => {
  const cluster = new MemoryCluster();
  const journal = new DatabaseJournal(forgetful(cluster.db));
  await cluster.until(journal.join("w"));
  expect(await cluster.until(journal.create(header("r")))).toBe(true);
  expect(await cluster.until(journal.create(header("r", "another seed")))).toBe(false);
  await cluster.until(journal.send("r", { id: "m", type: "signal", name: "go", data: undefined, sentMs: 1 }));
  expect(await cluster.until(journal.views(["r"]))).toMatchObject([{ id: "r" }]);
  expect(await cluster.until(new DatabaseJournal(cluster.db).claim("w", ["r"]))).toMatchObject([
    { id: "r", owner: "w", messages: [{ id: "m" }] },
  ]);
});

/** Before the second read of the rows of histories, or before the first transaction, `meanwhile` happens. */
function interrupted(db: Database, before: "second read" | "transaction", meanwhile: () => Promise<void>): Database {
  let reads = 0;
  let isDone = before === "second read";
  const watched = <T extends object>(target: T): T =>
    new Proxy(target, {
      get: (on, name) => {
        const member: unknown = Reflect.get(on, name);
        if (typeof member !== "function") return member;
        if (name === "withValues") return (codec: unknown) => watched(member.call(on, codec) as object);
        if (name === "snapshot") {
          return (work: (reader: object) => unknown) =>
            member.call(on, (reader: object) => work(watched(reader))) as unknown;
        }
        if (name === "transaction" && !isDone) {
          return async (...given: readonly unknown[]) => {
            isDone = true;
            await meanwhile();
            return (await member.apply(on, given)) as unknown;
          };
        }
        if (name !== "getMany" || before !== "second read") return member.bind(on) as unknown;
        return async (...given: readonly unknown[]) => {
          if (++reads === 2) await meanwhile();
          return (await member.apply(on, given)) as unknown;
        };
      },
    });
  return watched(db);
}

it("gives a run its whole history, although its last owner is still deleting the first part", async () => {
  const cluster = new MemoryCluster();
  const old = new DatabaseJournal(cluster.db);
  for (const worker of ["one", "two"]) await cluster.until(old.join(worker));
  await cluster.until(old.write("one", [{ ...none, id: "r", header: header("r") }]));
  const rows = ["step", "done", "checkpoint", "after"];
  for (const [from, entries] of rows.entries())
    await cluster.until(old.write("one", [{ ...none, id: "r", from, entries }]));
  await cluster.until(old.end("one"));
  await cluster.until(old.release("one", 10));
  const journal = new DatabaseJournal(interrupted(cluster.db, "second read", () => old.trim("r", 2)));
  const [run] = await cluster.until(journal.claim("two", ["r"]));
  expect(run?.entries.slice(-2)).toEqual(["checkpoint", "after"]);
});

it("returns runs that were started without a version in later calls, if their histories exceed one claim", async () => {
  const cluster = new MemoryCluster();
  const journal = new DatabaseJournal(cluster.db);
  await cluster.until(journal.join("one"));
  const input = JSON.stringify("x".repeat(40_000));
  for (const id of ["q", "r"]) await cluster.until(journal.create({ ...header(id), version: LATEST_VERSION, input }));
  const { free } = await cluster.until(journal.poll("one", served, 10));
  expect(await cluster.until(journal.claim("one", free, 50_000))).toMatchObject([{ id: "q", version: 1 }]);
  expect(await cluster.until(journal.claim("one", ["r"], 50_000))).toMatchObject([{ id: "r", version: 1 }]);
});

it.each([[served], [[]]])("a retried claim skips a run that has got a version other than %j", async (polled) => {
  const cluster = new MemoryCluster();
  const [old, newer] = [new DatabaseJournal(cluster.db), new DatabaseJournal(cluster.db)];
  await cluster.until(Promise.all([old.join("old"), newer.join("newer")]));
  await cluster.until(old.create({ ...header("r"), version: LATEST_VERSION }));
  const { free } = await cluster.until(old.poll("old", served, 10)); // the claim that follows fails
  await cluster.until(newer.poll("newer", [{ saga: "a", version: 2 }], 10));
  expect(await cluster.until(newer.claim("newer", free))).toMatchObject([{ version: 2 }]);
  await cluster.until(newer.end("newer"));
  await cluster.until(newer.release("newer", 10));
  await cluster.until(old.create(header("q")));
  await cluster.until(old.poll("old", polled, 10)); // a full worker polls for no saga
  expect(await cluster.until(old.claim("old", [...free, "q"]))).toMatchObject([{ id: "q" }]);
  expect((await cluster.until(newer.poll("next", [{ saga: "a", version: 2 }], 10))).free).toEqual(["r"]);
});

it("does not delete a new run that has got the id of an old one, which another process has just deleted", async () => {
  const cluster = new MemoryCluster();
  const other = new DatabaseJournal(cluster.db);
  await cluster.until(other.join("one"));
  const status = { status: "completed", data: "1", note: undefined } as const;
  await cluster.until(other.write("one", [{ ...started("r"), status, endedMs: 5, releases: true }]));
  const meanwhile = async (): Promise<void> => {
    while (await other.purge(endedBefore(10), 100));
    await other.write("one", [started("r", "new")]);
  };
  await cluster.until(
    new DatabaseJournal(interrupted(cluster.db, "transaction", meanwhile)).purge(endedBefore(10), 100),
  );
  expect(await cluster.until(other.views(["r"]))).toMatchObject([{ seed: "new", status: "running" }]);
  expect(await cluster.until(other.entries("r"))).toEqual(["of new"]);
});

it("lists a full page, although runs are purged between the scan of their ids and the read of their rows", async () => {
  const cluster = new MemoryCluster();
  const journal = new DatabaseJournal(cluster.db);
  await cluster.until(journal.join("one"));
  const begun = ["a", "b", "c", "d", "e"].map((id) => started(id));
  await cluster.until(journal.write("one", begun));
  await cluster.until(journal.write("one", [completed("b")]));
  const views = journal.views.bind(journal);
  journal.views = async (runs, isBrief) => {
    while (await journal.purge(endedBefore(10), 100));
    return await views(runs, isBrief);
  };
  expect((await cluster.until(journal.list({ limit: 3 }))).map(({ id }) => id)).toEqual(["a", "c", "d"]);
});

it("writes three rows for a short run, and leaves none behind of runs that began and ended together", async () => {
  const cluster = new MemoryCluster();
  const journal = new DatabaseJournal(cluster.db);
  const rows = async () => await cluster.collect(cluster.db.withValues(textValues).scan({ prefix: ["althing saga"] }));
  await cluster.until(journal.join("one"));
  const before = await rows();
  const ids = Array.from({ length: 150 }, (_, index) => `r${index}`);
  const begun = ids.map((id) => started(id));
  await cluster.until(journal.write("one", begun));
  await cluster.until(journal.write("one", ids.map(completed)));
  expect(await rows()).toHaveLength(before.length + 3 * ids.length + 2);
  expect(await cluster.until(journal.entries("r7"))).toEqual(["of s", "ended"]);
  while (await cluster.until(journal.purge(endedBefore(10), 40)));
  expect(await rows()).toEqual(before);
});

it("continues with rows that name one run each, as earlier versions wrote them", async () => {
  const cluster = new MemoryCluster();
  const db = cluster.db.withValues(textValues);
  const state = (status: string, owner: string): string => JSON.stringify({ status, data: null, note: null, owner });
  const rows = [
    [["dispatch", "worker", "old"], "ended"],
    [["run", "r"], JSON.stringify(header("r"))],
    [["state", "r"], state("running", "old")],
    [["history", "r", "entry", 0], "step"],
    [["owned", "old", "r"], ""],
    [["run", "q"], JSON.stringify(header("q"))],
    [["state", "q"], state("completed", "")],
    [["ended", 5, "q"], ""],
  ] as const;
  for (const [row, text] of rows) await cluster.until(db.put(["althing saga", ...row], text));
  const journal = new DatabaseJournal(cluster.db);
  await cluster.until(journal.join("new"));
  while (!(await cluster.until(journal.release("old", 10))));
  expect(await cluster.until(journal.claim("new", ["r", "q"]))).toMatchObject([{ id: "r", entries: ["step"] }]);
  while (await cluster.until(journal.purge(endedBefore(10), 100)));
  expect(await cluster.until(journal.list({ limit: 10 }))).toMatchObject([{ id: "r", owner: "new" }]);
});

it.each([1, 2])("leaves no pieces of long signals behind that were received, in attempt %i", async (attempt) => {
  const cluster = new MemoryCluster();
  const journal = new DatabaseJournal(cluster.db);
  const spy = vi.spyOn(DatabaseTransaction.prototype, "attempt", "get").mockReturnValue(attempt);
  onTestFinished(() => spy.mockRestore());
  await cluster.until(journal.join("one"));
  await cluster.until(journal.write("one", [started("r")]));
  const data = JSON.stringify("x".repeat(700_000));
  for (const id of ["a", "b", "c", "d"]) {
    await cluster.until(journal.send("r", { id, type: "signal", name: "go", data, sentMs: 1 }));
    expect(await cluster.until(journal.inbox("one", "r"))).toMatchObject([{ id, data }]);
    await cluster.until(journal.write("one", [{ ...none, id: "r", received: [id] }]));
  }
  expect(await cluster.until(journal.inbox("one", "r"))).toEqual([]);
  const rows = await cluster.collect(
    cluster.db.withValues(textValues).scan({ prefix: ["althing saga", "history", "r", "inbox"] }),
  );
  expect(rows).toEqual([]);
});

it("starts many runs with long inputs in PostgreSQL, and never too many in one statement", async () => {
  const lengths: number[] = [];
  const query = (_: unknown, [text]: readonly unknown[]) => {
    const starts = JSON.parse(String(text)) as readonly { readonly id: string }[];
    lengths.push(String(text).length);
    return Promise.resolve(starts.map(({ id }) => ({ id })));
  };
  const starts = new StartBatcher({ query } as unknown as PostgresLink);
  const input = "x".repeat(400_000);
  const created = Array.from({ length: 20 }, (_, i) => starts.create({ ...header(`r${i}`), input }));
  expect((await Promise.all(created)).every(Boolean)).toBe(true);
  expect(Math.max(...lengths)).toBeLessThan(1_100_000);
  expect(lengths).toHaveLength(10);
});

const none = { from: 0, entries: "", received: [], endedMs: undefined, releases: false };
const started = (id: string, seed = "s"): JournalChange => ({
  ...none,
  id,
  header: header(id, seed),
  entries: `of ${seed}`,
});
const completed = (id: string): JournalChange => ({
  ...none,
  id,
  from: 1,
  entries: "ended",
  status: { status: "completed", data: "1", note: undefined },
  endedMs: 5,
  releases: true,
});
const parked = (id: string): JournalChange => ({
  ...none,
  id,
  from: 1,
  entries: "parked",
  status: { status: "parked", data: undefined, note: "why: \u0000" },
  releases: true,
});

it.runIf(journalKinds.includes("postgres"))(
  "resumes a run in PostgreSQL once, although the first response is lost",
  async () => {
    const postgres = new PostgresInVirtualTime(1);
    const link = postgres.newLink();
    const query = async (
      ...given: Parameters<PostgresLink["query"]>
    ): Promise<Awaited<ReturnType<PostgresLink["query"]>>> => {
      if (given[0] === resume) await link.query(...given); // the link repeats it after a broken connection
      return await link.query(...given);
    };
    const journal = new PostgresJournal({ ...link, query });
    await journal.join("one");
    await journal.write("one", [started("r"), parked("r")]);
    await journal.resume("r");
    expect(await journal.views(["r"])).toMatchObject([{ status: "running", owner: "" }]);
    await expect(journal.resume("r")).rejects.toMatchObject({ code: "CONFLICT" });
    await journal.write("one", [started("q"), parked("q")]);
    await journal.resume("q", () => Promise.resolve({ status: "queued", data: undefined, note: undefined }));
    expect(await journal.views(["q"])).toMatchObject([{ status: "queued" }]);
  },
);

it.each(journalKinds)("the %s journal keeps a pending message in its place if its id is sent again", async (kind) => {
  const rig = new SagaRig(kind);
  const journal = rig.openJournal();
  await rig.until(journal.join("one"));
  await rig.until(journal.write("one", [started("r")]));
  for (const [sentMs, id] of ["a", "b", "a"].entries())
    await rig.until(journal.send("r", { id, type: "signal", name: "go", data: String(sentMs), sentMs }));
  expect(await rig.until(journal.pendingSignals("r"))).toEqual(["go", "go"]);
  expect(await rig.until(journal.inbox("one", "r"))).toMatchObject([
    { id: "a", data: "0", sentMs: 0 },
    { id: "b", data: "1", sentMs: 1 },
  ]);
});

describe.each(journalKinds)("the %s journal", (kind) => {
  const open = async (...workers: readonly string[]): Promise<{ readonly rig: SagaRig; readonly journal: Journal }> => {
    const rig = new SagaRig(kind);
    const journal = rig.openJournal();
    await rig.until(Promise.all(workers.map((worker) => journal.join(worker))));
    return { rig, journal };
  };

  it("saga-journal/signal-once: a rejected start removes no message of the run that has the id", async () => {
    const { rig, journal } = await open("one");
    await rig.until(journal.create(header("r")));
    await rig.until(journal.send("r", { id: "m", type: "signal", name: "go", data: undefined, sentMs: 1 }));
    expect(await rig.until(journal.write("one", [{ ...started("r", "other"), received: ["m"] }]))).toEqual(["r"]);
    expect(await rig.until(journal.claim("one", ["r"]))).toMatchObject([{ seed: "s", messages: [{ id: "m" }] }]);
  });

  it("saga-journal/fenced: rejects whatever a worker does that was ended", async () => {
    const { rig, journal } = await open("one", "two");
    await rig.until(journal.write("one", [started("r")]));
    expect(await rig.until(journal.release("one", 10))).toBe(true);
    expect(await rig.until(journal.views(["r"]))).toMatchObject([{ owner: "one" }]); // saga-journal/stable-owner
    expect(await rig.until(journal.end("one"))).toBe(true);
    for (const work of [
      () => journal.write("one", [started("late")]),
      () => journal.write("one", [{ ...none, id: "r", from: 1, entries: "late" }]),
      () => journal.claim("one", ["r"]),
      () => journal.beat("one", 1),
    ]) {
      expect(await rig.failureOf(work())).toMatchObject({ code: "SESSION_EXPIRED" });
    }
    expect(await rig.until(journal.views(["late"]))).toEqual([undefined]);
    expect(await rig.until(journal.release("one", 1))).toBe(false); // there may be more
    expect(await rig.until(journal.release("one", 1))).toBe(true);
    expect(await rig.until(journal.claim("two", ["r"]))).toMatchObject([{ id: "r", owner: "two", entries: ["of s"] }]);
  });

  it("saga-journal/stable-owner: several workers free the runs of a dead one, and each of them has one new owner", async () => {
    const { rig, journal } = await open("dead", "one", "two");
    const ids = Array.from({ length: 9 }, (_, index) => `r${index}`);
    const runs = ids.map((id) => started(id));
    await rig.until(journal.write("dead", runs));
    await rig.until(journal.end("dead"));
    const takeOver = async (worker: string): Promise<readonly string[]> => {
      const mine = new Set<string>();
      for (let isDeleted = false; !isDeleted;) {
        isDeleted = await journal.release("dead", 4);
        for (const { id } of await journal.claim(worker, ids)) mine.add(id);
      }
      return [...mine];
    };
    const taken = await rig.until(Promise.all([takeOver("one"), takeOver("two")]));
    expect(taken.flat().toSorted((a, b) => (a < b ? -1 : 1))).toEqual(ids);
  });

  it("frees what is left of runs that began together, also if the id of the first one was used again", async () => {
    const { rig, journal } = await open("dead", "two");
    await rig.until(journal.write("dead", [started("a"), started("b"), started("c"), started("d")]));
    for (const isRetry of [false, true]) await rig.until(journal.write("dead", [completed("a"), parked("c")], isRetry));
    while (await rig.until(journal.purge(endedBefore(10), 100)));
    await rig.until(journal.write("dead", [started("a", "again")]));
    await rig.until(journal.resume("c"));
    await rig.until(journal.claim("two", ["c"]));
    await rig.until(journal.end("dead"));
    while (!(await rig.until(journal.release("dead", 10))));
    expect((await rig.until(journal.poll("two", served, 10))).free.toSorted()).toEqual(["a", "b", "d"]);
  });

  it("shows all workers, also if there are more than it gives runs", async () => {
    const names = Array.from({ length: 12 }, (_, index) => `w${String(index).padStart(2, "0")}`);
    const { rig, journal } = await open(...names);
    for (const name of names.slice(-2)) await rig.until(journal.beat(name, 3));
    const { workers } = await rig.until(journal.poll("w00", served, 5));
    const beats = new Map(workers.map(({ id, beat }) => [id, beat]));
    expect([...beats.keys()].toSorted()).toEqual(names);
    expect(names.slice(-3).map((name) => beats.get(name))).toEqual([0, 3, 3]);
  });

  it("gives a worker that claims runs their whole histories, short and long ones, with and without signals", async () => {
    const { rig, journal } = await open("one", "two");
    const lengths = Array.from({ length: 9 }, (_, rows) => rows);
    const texts = lengths.map((rows) =>
      // Rows of one, two and three entries, each of which has two lines.
      Array.from({ length: rows }, (_, row) => Array.from({ length: 1 + (row % 3) }, (__, i) => `${row}.${i}\n"data"`)),
    );
    for (const [rows, history] of texts.entries()) {
      const id = `r${rows}`;
      await rig.until(journal.write("one", [{ ...none, id, header: header(id) }]));
      let from = 0;
      const changes = history.map((entries): JournalChange => {
        from += entries.length;
        return { ...none, id, from: from - entries.length, entries: entries.join("\n") };
      });
      await rig.until(journal.write("one", changes));
    }
    await rig.until(journal.send("r3", { id: "m", type: "signal", name: "go", data: undefined, sentMs: 1 }));
    await rig.until(journal.end("one"));
    await rig.until(journal.release("one", 100));
    const claimed = await rig.until(
      journal.claim(
        "two",
        lengths.map((rows) => `r${rows}`),
      ),
    );
    for (const { id, entries, messages } of claimed) {
      const expected = texts[Number(id.slice(1))]?.map((row) => row.join("\n"));
      expect(entries, id).toEqual(expected);
      expect(messages).toHaveLength(id === "r3" ? 1 : 0);
    }
    expect(claimed).toHaveLength(lengths.length);
  });

  it("gives as many histories as fit into the memory, and the others when it is retried", async () => {
    const { rig, journal } = await open("one", "two");
    const lengths = [10, 10, 60_000, 10, 60_000, 10];
    const changes = lengths.map((length, index): JournalChange => {
      const id = `r${index}`;
      return { ...none, id, header: header(id), entries: `step\n${"x".repeat(length)}` };
    });
    const [first, ...rest] = changes.toReversed();
    await rig.until(journal.write("one", [...rest, ...(first === undefined ? [] : [first])]));
    const later = (number: number): JournalChange => ({ ...none, id: "r2", from: number, entries: "step\nx" });
    await rig.until(
      journal.write(
        "one",
        Array.from({ length: 12 }, (_, index) => later(index + 1)),
      ),
    );
    await rig.until(journal.end("one"));
    while (!(await rig.until(journal.release("one", 4))));
    const found: string[] = [];
    let answers = 0;
    for (let left = changes.map(({ id }) => id); ; answers++) {
      const claimed = await rig.until(journal.claim("two", left, 50_000));
      if (claimed.length === 0) break;
      const large = claimed.filter(({ entries }) => entries.join("").length > 50_000);
      expect(large.length, "one of them may be longer").toBeLessThan(2);
      for (const { id, entries } of claimed) {
        expect(entries, id).toHaveLength(id === "r2" ? 13 : 1);
        found.push(id);
      }
      left = left.filter((id) => !found.includes(id));
    }
    expect(found.toSorted()).toEqual(changes.map(({ id }) => id));
    expect(answers).toBeGreaterThan(1);
  });

  it("ends a silent worker only if it is still silent", async () => {
    const { rig, journal } = await open("one");
    await rig.until(journal.beat("one", 1));
    const seen = (await rig.until(journal.poll("two", served, 10))).workers;
    expect(seen).toEqual([{ id: "one", beat: 1, isEnded: false }]);
    await rig.until(journal.beat("one", 2));
    expect(await rig.until(journal.end("one", 1))).toBe(false);
    await rig.until(journal.beat("one", 3));
    expect(await rig.until(journal.end("one", 3))).toBe(true);
    expect(await rig.until(journal.end("one", 3))).toBe(true);
  });

  it("saga-journal/atomic-write: a repeated write does not take back a run that another worker has got meanwhile", async () => {
    const { rig, journal } = await open("one", "two");
    await rig.until(journal.write("one", [started("r")]));
    expect(await rig.until(journal.write("one", [started("r")], true))).toEqual([]);
    await rig.until(journal.write("one", [parked("r")]));
    await rig.until(journal.resume("r"));
    expect((await rig.until(journal.poll("two", served, 10))).free).toEqual(["r"]);
    expect(await rig.until(journal.claim("two", ["r"]))).toHaveLength(1);
    await rig.until(journal.write("one", [parked("r")], true)); // its first response was lost
    expect(await rig.until(journal.views(["r"]))).toMatchObject([{ status: "running", owner: "two" }]);
  });

  it("notifies the new owner of a signal, although the old one looks into the inbox too", async () => {
    const { rig, journal } = await open("one", "two");
    await rig.until(journal.write("one", [started("r"), parked("r")]));
    await rig.until(journal.resume("r"));
    await rig.until(journal.claim("two", ["r"]));
    await rig.until(journal.send("r", { id: "m", type: "signal", name: "go", data: undefined, sentMs: 1 }));
    expect(await rig.until(journal.inbox("one", "r"))).toHaveLength(1);
    expect((await rig.until(journal.poll("two", served, 10))).signaled).toEqual(["r"]);
  });

  it("saga-journal/atomic-write: a repeated write does not begin a run again that has begun and ended in it", async () => {
    const { rig, journal } = await open("one");
    const write = [started("r"), parked("r")]; // two rows, because the first one is long
    expect(await rig.until(journal.write("one", write))).toEqual([]);
    expect(await rig.until(journal.write("one", write, true))).toEqual([]); // its first response was lost
    expect(await rig.until(journal.views(["r"]))).toMatchObject([{ status: "parked", owner: "" }]);
  });

  it("keeps inputs, results and signals whole, however long they are", async () => {
    const { rig, journal } = await open("one", "two");
    // A string is split every 300,000 characters, here in the middle of a surrogate pair.
    const long = (of: string): string => JSON.stringify(`${of}${"\u{1f600}".repeat(400_000)}`);
    await rig.until(journal.create({ ...header("r"), input: long("input") }));
    const message = { id: "m", type: "signal", name: "go", sentMs: 1 } as const;
    await rig.until(journal.send("r", { ...message, data: long("signal") }));
    const change = { ...none, id: "r" };
    const begun = await rig.until(journal.claim("one", ["r"]));
    expect(begun).toMatchObject([{ input: long("input"), messages: [{ data: long("signal") }] }]);
    await rig.until(journal.write("one", [{ ...change, entries: long("first"), received: ["m"] }]));
    await rig.until(journal.send("r", { ...message, data: "1" })); // a short one in the place of the long one
    expect(await rig.until(journal.inbox("one", "r"))).toMatchObject([{ data: "1" }]);
    await rig.until(journal.write("one", [{ ...change, from: 1, entries: long("second") }]));
    await rig.until(journal.write("one", [{ ...change, from: 2, entries: "third" }]));
    expect(await rig.until(journal.entries("r"))).toEqual([long("first"), long("second"), "third"]);
    for (let again = 0; again < 2; again++) await rig.until(journal.trim?.("r", 1) ?? Promise.resolve());
    await rig.until(journal.end("one"));
    await rig.until(journal.release("one", 10));
    const [run] = await rig.until(journal.claim("two", ["r"]));
    expect(run).toMatchObject({ input: long("input"), entries: [long("second"), "third"] });
    const status = { status: "completed", data: long("result"), note: undefined } as const;
    await rig.until(journal.write("two", [{ ...change, status, endedMs: 5, releases: true }]));
    expect(await rig.until(journal.views(["r"]))).toMatchObject([{ input: long("input"), data: long("result") }]);
    while (await rig.until(journal.purge(endedBefore(10), 1)));
    expect(await rig.until(journal.entries("r"))).toEqual([]);
  });

  const stored = kind === "memory" ? () => undefined : it; // in memory there is nothing to leave out
  stored("leaves long inputs and results out where many runs are looked at", async () => {
    const { rig, journal } = await open("one");
    const text = JSON.stringify("x".repeat(100_000));
    await rig.until(journal.create({ ...header("r"), input: text }));
    await rig.until(journal.claim("one", ["r"]));
    const status = { status: "completed", data: text, note: undefined } as const;
    await rig.until(journal.write("one", [{ ...none, id: "r", status, endedMs: 5, releases: true }]));
    const brief = { id: "r", status: "completed", input: undefined, data: undefined };
    expect(await rig.until(journal.views(["r"], true))).toMatchObject([brief]);
    expect(await rig.until(journal.list({ limit: 10 }))).toMatchObject([brief]);
    expect(await rig.until(journal.views(["r"]))).toMatchObject([{ input: text, data: text }]);
  });

  it("creates many runs at the same time, and of one id the first", async () => {
    const { rig, journal } = await open();
    const ids = Array.from({ length: 20 }, (_, i) => `r${i % 15}`);
    const created = await rig.until(Promise.all(ids.map((id, i) => journal.create(header(id, `seed ${i}`)))));
    expect(created).toEqual(ids.map((_, i) => i < 15));
    expect(await rig.until(journal.list({ limit: 100 }))).toHaveLength(15);
  });

  it("rejects a run whose id belongs to another one, and writes the others of the batch", async () => {
    const { rig, journal } = await open("one", "two");
    await rig.until(journal.write("one", [started("r")]));
    const other = { ...started("r", "other"), from: 7 };
    expect(await rig.until(journal.write("two", [other, started("q")]))).toEqual(["r"]);
    expect(await rig.until(journal.entries("r"))).toEqual(["of s"]);
    expect(await rig.until(journal.entries("q"))).toEqual(["of s"]);
    expect(await rig.until(journal.views(["q", "r"]))).toMatchObject([{ owner: "two" }, { owner: "one", seed: "s" }]);
  });
});
