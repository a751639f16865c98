/** A node that hangs may carry out a commit long after its client has given up, and has repeated it at another node. */
import { expect, it } from "vitest";
import { AlthingError } from "../../base/errors.ts";
import type { JournalChange } from "../journal.ts";
import { saga } from "../saga.ts";
import { clusterWithHomes, SagaRig } from "../testing/saga-rig.ts";
import { DatabaseJournal } from "./database-journal.ts";

const header = { id: "r", saga: "a", version: 1, input: "1", seed: "s", createdMs: 1 };
const none = { id: "r", received: [], endedMs: undefined, releases: false };
const step = (from: number): JournalChange => ({ ...none, from, entries: `entry\n${from}` });
const inStatus = (status: "compensating" | "aborted") => ({ status: { status, data: undefined, note: undefined } });

function open() {
  const cluster = clusterWithHomes();
  const gateway = cluster.newGateway();
  const begin = gateway.begin.bind(gateway);
  let hang: ((late: () => Promise<unknown>) => Promise<void>) | undefined;
  let late: (() => Promise<unknown>) | undefined;
  gateway.begin = (options) => {
    const plain = begin(options);
    let isHeld = false;
    return {
      run: (writes, asked) => plain.run(writes, asked),
      abort: () => (isHeld ? undefined : plain.abort()),
      commit: async (writes) => {
        const meanwhile = hang;
        if (meanwhile === undefined) return await plain.commit(writes);
        hang = undefined;
        isHeld = true;
        late = () => plain.commit(writes);
        await meanwhile(late);
        throw new AlthingError("OUTCOME_UNKNOWN", "Cannot tell how the transaction ended: the node hangs");
      },
    };
  };
  const journal = new DatabaseJournal(cluster.databaseOf(gateway), { node: 1, isPlaced: true, close: () => undefined });
  const other = new DatabaseJournal(cluster.db);
  const hangOnce = (meanwhile: NonNullable<typeof hang> = () => Promise.resolve()): void => {
    hang = meanwhile;
  };
  const write = (change: JournalChange) => cluster.until(journal.write("one", [change]));
  /** Resolves with what lets the first commit arrive. */
  const writeTwice = async (change: JournalChange): Promise<() => Promise<unknown>> => {
    hangOnce();
    await expect(write(change)).rejects.toMatchObject({ code: "OUTCOME_UNKNOWN" });
    await cluster.until(journal.write("one", [change], true));
    return () => cluster.until(late?.());
  };
  return { cluster, gateway, journal, other, hangOnce, write, writeTwice };
}

it("saga-journal/atomic-write: a late write does not bring an earlier status back", async () => {
  const { cluster, journal, other, write, writeTwice } = open();
  await cluster.until(journal.join("one"));
  await write({ ...step(0), header, isNewId: true });
  const arrive = await writeTwice({ ...step(1), ...inStatus("compensating") });
  await write({ ...step(2), ...inStatus("aborted"), endedMs: 5, releases: true });
  await arrive();
  expect(await cluster.until(other.views(["r"]))).toMatchObject([{ status: "aborted", owner: "" }]);
  expect(await cluster.until(other.entries("r"))).toHaveLength(3);
});

it("saga-journal/atomic-write: a late write at home does not hide a checkpoint behind a first row that was trimmed", async () => {
  const { cluster, journal, other, write, writeTwice } = open();
  await cluster.until(Promise.all([journal.join("one"), other.join("two"), other.create(header)]));
  await cluster.until(journal.claim("one", ["r"]));
  const arrive = await writeTwice(step(0));
  for (const from of [1, 2]) await write(step(from));
  await cluster.until(journal.trim("r", 2));
  await arrive();
  await cluster.until(other.end("one"));
  while (!(await cluster.until(other.release("one", 10))));
  expect(await cluster.until(other.claim("two", ["r"]))).toMatchObject([{ entries: [step(2).entries] }]);
});

it("saga-journal/stable-owner: a worker that was ended while its join had no response stays ended, and its process joins as another one", async () => {
  const { cluster, journal, other, hangOnce } = open();
  const rig = new SagaRig();
  const live = async () => (await other.poll("two", [], 10)).workers.filter(({ isEnded }) => !isEnded);
  let ended = "";
  hangOnce(async (commit) => {
    await commit();
    ended = (await live())[0]?.id ?? "";
    await other.end(ended, 0);
  });
  const engine = rig.newEngine([saga("a", () => Promise.resolve())], cluster.link.clock, () => journal);
  await cluster.until(engine.open());
  engine.kill();
  expect((await cluster.until(live())).map(({ id }) => id === ended)).toEqual([false]);
});

it("does not repeat a pause whose response was lost: the copy would stop the run after it is resumed", async () => {
  const { cluster, journal, other, hangOnce } = open();
  await cluster.until(Promise.all([other.join("two"), other.create(header)]));
  await cluster.until(other.claim("two", ["r"]));
  hangOnce(async (commit) => {
    await commit();
    const status = { status: "paused", data: undefined, note: "stop" } as const;
    await other.write("two", [{ ...step(0), received: ["m"], status, releases: true }]);
  });
  const sent = journal.send("r", { id: "m", type: "pause", name: "stop", data: undefined, sentMs: 1 });
  const failure = await cluster.until(sent.catch((error: unknown) => error));
  await cluster.until(other.resume("r"));
  expect(await cluster.until(other.claim("two", ["r"]))).toMatchObject([{ messages: [] }]);
  expect(failure).toMatchObject({ code: "OUTCOME_UNKNOWN" });
});

it("does not report that a start had no effect if its first attempt committed and the retry is rejected", async () => {
  const { cluster, gateway, journal, other, hangOnce } = open();
  hangOnce(async (commit) => {
    await commit();
    void gateway.close();
  });
  const failure = await cluster.failureOf(journal.create(header));
  expect(await cluster.until(other.views(["r"]))).toMatchObject([{ id: "r", status: "running" }]);
  expect(failure).toMatchObject({ code: "OUTCOME_UNKNOWN", cause: { code: "CLOSED" } });
});
