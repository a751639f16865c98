/** saga-home/isolated, saga-worker/isolated-failures: the tablet of one home has no quorum, and the others have one. */
import { describe, expect, it } from "vitest";
import { assert } from "../../base/assert.ts";
import { defaultCoordinatorOptions } from "../../txn/gateway/coordinator.ts";
import type { Journal, JournalChange } from "../journal.ts";
import { saga } from "../saga.ts";
import { endedBefore } from "../testing/ended-before.ts";
import { SagaRig } from "../testing/saga-rig.ts";
import { DatabaseJournal } from "./database-journal.ts";
import { homeRange } from "./home.ts";

const work = saga("work", (ctx) => ctx.step("work", () => "done"));

const begin = (id: string): JournalChange => ({
  ...{ id, from: 0, entries: "", received: [], endedMs: undefined, releases: false },
  header: { id, saga: "work", version: 1, input: undefined, seed: "0".repeat(32), createdMs: 1 },
  status: { status: "running", data: undefined, note: undefined },
});
const ended = (id: string, endedMs: number): JournalChange => ({
  ...begin(id),
  ...{ status: { status: "completed", data: undefined, note: undefined }, endedMs, releases: true },
});

describe.each(["unavailable", "unknown"] as const)("while requests to the home of node 1 end as %s", (type) => {
  function open() {
    const rig = new SagaRig("database");
    const { cluster } = rig;
    assert(cluster !== undefined, "the journal is in a cluster");
    const { link } = cluster;
    const outage = { isOn: false };
    const send = link.send.bind(link);
    link.readsNow = false;
    link.send = (key, request, timeoutMs, done) => {
      if (!outage.isOn || link.routing.at(key) !== link.routing.at(homeRange(1).from))
        return send(key, request, timeoutMs, done);
      const response = type === "unknown" ? { type } : { type, why: "no leader" };
      const timer = rig.clock.timer(type === "unknown" ? timeoutMs : 100, () => done(response));
      return () => timer.cancel();
    };
    const commit = { ...defaultCoordinatorOptions, form: "staged" } as const; // as in a node
    const journalAt = (node: number): Journal => {
      const db = cluster.databaseOf(cluster.newGateway({ transaction: { commit } }));
      return new DatabaseJournal(db, { node, isPlaced: true, close: () => undefined });
    };
    /** A worker of this node has written these changes, and sends no heartbeats. */
    const crashed = async (node: number, worker: string, changes: readonly JournalChange[]): Promise<Journal> => {
      const journal = journalAt(node);
      await rig.until(journal.join(worker).then(() => journal.write(worker, changes)));
      return journal;
    };
    const statuses = async (...runs: readonly string[]) =>
      (await rig.until(journalAt(2).views(runs))).map((run) => run?.status);
    return { rig, outage, journalAt, crashed, statuses };
  }

  it("other runs are claimed without a delay, and its runs continue afterwards", async () => {
    const { rig, outage, journalAt, crashed, statuses } = open();
    const waiting = ["a", "b", "c"]; // more than the worker has slots
    const journal = await crashed(1, "w", waiting.map(begin));
    await rig.until(journal.end("w").then(() => journal.release("w", 10)));
    const starter = await rig.engine([], {}, () => journalAt(2));
    await rig.until(starter.start(work, undefined, { id: "a2" }));
    await rig.clock.advance(1_000);
    outage.isOn = true;
    await rig.engine([work], { maxRuns: 2 }, () => journalAt(2));
    await rig.clock.advance(90_000);
    expect(await statuses("a", "a2")).toEqual(["running", "completed"]);
    for (let i = 0; i < 5; i++) {
      const run = await rig.until(starter.start(work, undefined));
      await rig.clock.advance(2_500);
      expect(await statuses(run.id)).toEqual(["completed"]);
    }
    expect(rig.events.filter((event) => event.type === "journal-failed").length).toBeLessThan(20);
    outage.isOn = false;
    await rig.clock.advance(30_000);
    expect(await statuses(...waiting)).toEqual(["completed", "completed", "completed"]);
  });

  it("other workers are taken over without a delay, and its worker afterwards", async () => {
    const { rig, outage, journalAt, crashed, statuses } = open();
    await crashed(1, "a", [begin("r")]);
    await rig.clock.advance(1_000);
    outage.isOn = true;
    await rig.engine([work], {}, () => journalAt(2));
    for (const id of ["b", "c", "d", "e", "f"]) {
      await crashed(2, id, [begin(id)]);
      await rig.clock.advance(8_000);
      expect(await statuses("r", id)).toEqual(["running", "completed"]);
    }
    outage.isOn = false;
    await rig.clock.advance(15_000);
    expect(await statuses("r")).toEqual(["completed"]);
  });

  it.each(["writes", "joins"])("other workers poll without a delay while its worker %s", async (what) => {
    const { rig, outage, journalAt, crashed } = open();
    const journal = await crashed(1, "a", [begin("r")]);
    await rig.clock.advance(1_000);
    outage.isOn = true;
    const other = journalAt(2);
    (what === "joins" ? journal.join("b") : journal.write("a", [begin("q")], true)).catch(() => undefined);
    for (let i = 0; i < 10; i++) {
      await rig.clock.advance(4_000);
      await rig.until(other.poll("other", [], 10), 1_000);
    }
  });

  it.each([1, 100])("other runs are deleted in batches of %i, and its runs afterwards", async (limit) => {
    const { rig, outage, journalAt, crashed, statuses } = open();
    const old = Array.from({ length: limit + 20 }, (_, i) => ended(`old ${i}`, 1));
    await crashed(1, "a", old);
    await crashed(2, "b", [ended("new", 2)]);
    await rig.clock.advance(1_000);
    outage.isOn = true;
    const journal = journalAt(2);
    const purge = async (): Promise<void> => {
      while (await journal.purge(endedBefore(10), limit));
    };
    const error = await rig.failureOf(purge());
    expect(await statuses("old 0", "new")).toEqual(["completed", undefined]);
    expect(error).toMatchObject({ code: "GROUP_NO_LEADER" });
    await expect(rig.until(purge(), 1_000)).rejects.toThrow("Cannot read the saga steps that node 1 has stored");
    outage.isOn = false;
    await rig.clock.advance(5_000);
    await rig.until(purge());
    expect(await statuses("old 0", "old 19")).toEqual([undefined, undefined]);
  });
});
