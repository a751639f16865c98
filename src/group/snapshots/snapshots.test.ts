/** Snapshots between nodes, with a scripted core. `snapshot-transfer.test.ts` tests the transfer itself. */
import { describe, expect, test } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { Deferred } from "../../base/deferred.ts";
import { AlthingError } from "../../base/errors.ts";
import { logIndex, nodeId, term } from "../../base/ids.ts";
import { settle } from "../../sim/testing/manual-clock.ts";
import { command, offerAt9, progressOf, Rig } from "../testing/group-rig.ts";
import type { Offer } from "./snapshot-transfer.ts";

describe("which snapshots are accepted (transfer/newer-from-leader)", () => {
  test.each([
    ["leader", 2, 1, ["receiving"]],
    ["leader", 3, 1, ["rejected"]],
    ["leader", 2, 2, ["rejected"]],
    ["anyone", 3, 1, ["receiving"]],
    ["anyone", undefined, 9, ["receiving"]],
  ] as const)("from %s: node 2 sends while node %s leads in term %i", async (from, leader, inTerm, progress) => {
    const rig = await new Rig().open();
    await rig.commit(command(1, 10));
    rig.core.snapshotsFrom = from;
    rig.core.leader = leader === undefined ? undefined : nodeId(leader);
    rig.core.term = term(inTerm);
    const { offer } = await offerAt9();
    await rig.receive(offer);
    expect(progressOf(rig)).toEqual(progress);
    await rig.group.close();
  });

  test("from any replica, but not if it ends at or before the local commit index", async () => {
    const rig = await new Rig().open();
    rig.core.snapshotsFrom = "anyone";
    rig.core.commit = logIndex(9);
    await rig.receive((await offerAt9()).offer);
    expect(progressOf(rig)).toEqual(["rejected"]);
  });

  const last = term(2 ** 53 - 2);
  test.each<readonly [string, (offer: Offer) => Partial<Offer>, string]>([
    ["of a log at the end of all terms", ({ start }) => ({ start: { ...start, term: last } }), "term-rejected"],
    ["of a sender at the end of all terms", () => ({ term: last }), "term-rejected"],
    [
      "at the end of all indexes",
      ({ start }) => ({ start: { ...start, index: logIndex(2 ** 53 - 2) } }),
      "log-ignored",
    ],
    ["of a log that is ahead of its leader", ({ start }) => ({ start: { ...start, term: term(2) } }), "log-ignored"],
    ["whose metadata is of another point", ({ start }) => ({ start: { ...start, chain: 5 } }), "log-ignored"],
    ["whose metadata is damaged", () => ({ meta: utf8("?") }), "log-ignored"],
  ])("group/plausible-log-point: not one %s", async (_, forge, event) => {
    const rig = await new Rig().open();
    const { offer } = await offerAt9();
    if (offer.type !== "snapshot-offer") throw new Error("an offer");
    await rig.receive({ ...offer, ...forge(offer) });
    expect([progressOf(rig), rig.observer.of(event).length, rig.fatal]).toEqual([["rejected"], 1, []]);
    await rig.receive(offer);
    expect(progressOf(rig)).toEqual(["rejected", "receiving"]);
    await rig.group.close();
  });

  test.each(["leader", "anyone"] as const)(
    "a node that stops leading stops sending only if snapshots come from the leader: %s",
    async (from) => {
      const rig = await new Rig().open();
      rig.core.snapshotsFrom = from;
      await rig.commit(command(1, 10));
      const gate = new Deferred<void>();
      rig.machine.chunkGate = gate.promise;
      await rig.lead({ events: [{ type: "need-snapshot", peer: nodeId(2) }] });
      const offer = rig.sent.find((frame) => frame.type === "snapshot-offer");
      if (offer?.type !== "snapshot-offer") throw new Error("no offer");
      await rig.receive({ type: "snapshot-progress", snapshot: offer.snapshot, offset: 0, state: "receiving" });
      rig.core.leader = undefined;
      await rig.lead({});
      gate.resolve();
      await rig.clock.advance(10);
      expect(rig.sent.some((frame) => frame.type === "snapshot-chunk")).toBe(from === "anyone");
      await rig.receive({ type: "snapshot-progress", snapshot: offer.snapshot, offset: 0, state: "rejected" });
    },
  );
});

test("transfer/connected-only: the state is not opened for a node that is not connected; the core asks again", async () => {
  const rig = await new Rig().open();
  await rig.commit(command(1, 10));
  await rig.lead({ events: [{ type: "need-snapshot", peer: nodeId(3) }] });
  expect([rig.machine.open, rig.observer.of("snapshot-sending")]).toEqual([0, []]);
  await rig.clock.advance(300);
  expect(rig.core.inputs).toContainEqual({ type: "snapshot-sent", peer: nodeId(3), index: logIndex(1), ok: false });
});

describe("a transfer that fails", () => {
  /** Starts a transfer to node 2, and returns a function that sends its responses. */
  async function offered(rig: Rig) {
    await rig.lead({ events: [{ type: "need-snapshot", peer: nodeId(2) }] });
    const offer = rig.sent.findLast((frame) => frame.type === "snapshot-offer");
    if (offer?.type !== "snapshot-offer") throw new Error("no offer");
    return (offset: number, state: "receiving" | "rejected") =>
      rig.receive({ type: "snapshot-progress", snapshot: offer.snapshot, offset, state });
  }

  test("ends, and so releases its slot, if the state cannot be read", async () => {
    const rig = await new Rig().open();
    await rig.commit(command(1, 10));
    const gate = new Deferred<void>();
    rig.machine.chunkGate = gate.promise;
    await (await offered(rig))(0, "receiving");
    gate.reject(new AlthingError("DATA_CORRUPT", "a row is damaged"));
    await rig.clock.advance(10);
    expect(rig.fatal).toHaveLength(1);
    expect(rig.observer.of("snapshot-sent")).toMatchObject([{ to: 2, ok: false }]);
  });

  test("does not fail the node if the reader of the state is being closed", async () => {
    const rig = await new Rig().open();
    await rig.commit(command(1, 10));
    const gate = new Deferred<void>();
    rig.machine.chunkGate = gate.promise;
    await (await offered(rig))(0, "receiving");
    gate.reject(new AlthingError("CLOSED", "the node is being closed"));
    await rig.clock.advance(10);
    expect(rig.fatal).toEqual([]);
    expect(rig.observer.of("snapshot-sent")).toMatchObject([{ to: 2, ok: false }]);
  });

  test("is repeated later each time that the receiver gives up midway", async () => {
    const rig = await new Rig().open();
    await rig.commit(command(1, 10));
    const ended = (): number => rig.core.inputs.filter(({ type }) => type === "snapshot-sent").length;
    for (const [count, delayMs] of [250, 500, 1_000].entries()) {
      await (await offered(rig))(1, "rejected");
      await rig.clock.advance(delayMs - 100);
      expect(ended()).toBe(count);
      await rig.clock.advance(110);
      expect(ended()).toBe(count + 1);
    }
  });
});

describe("installing a snapshot", () => {
  test("replaces state, checkpoint and log; reads wait for the new state", async () => {
    const rig = await new Rig().open();
    await rig.commit(command(1, 10));
    rig.machine.isSlow = true;
    const { offer, chunk } = await offerAt9();
    await rig.receive(offer);
    await rig.receive(chunk);
    let stale: readonly number[] | undefined;
    let session: readonly number[] | undefined;
    void rig.group.read(1, { level: "stale" }).then((list) => {
      stale = list;
    });
    void rig.group.read(1, { level: "session" }).then((list) => {
      session = list;
    });
    await rig.clock.advance(30);
    expect([stale, session], "the machine is neither old nor new").toEqual([undefined, undefined]);
    rig.machine.go?.();
    await rig.clock.advance(30);
    expect([stale, session]).toEqual([
      [70, 71],
      [70, 71],
    ]);
    expect(rig.group.applied).toBe(9);
    expect(rig.core.inputs.some((input) => input.type === "installed")).toBe(true);
    expect(rig.wal.trims.at(-1), "all but the entry where the checkpoint stands").toBe(8);
    expect(progressOf(rig).at(-1)).toBe("done");
  });

  test("is skipped when entries have overtaken it, because the applied state never goes back", async () => {
    const rig = await new Rig().open();
    const { offer, chunk } = await offerAt9();
    await rig.receive(offer);
    // While the last chunk is being written, another leader sends the entries 1 to 10.
    const entries = Array.from({ length: 10 }, (_, i) => command(i + 1, i));
    const gate = new Deferred<void>();
    rig.disk.syncGate = gate.promise;
    await rig.receive(chunk);
    await rig.lead({ committed: entries });
    gate.resolve();
    await rig.clock.advance(50);
    expect(rig.group.applied).toBe(10);
    expect(rig.group.query(1)).toEqual([0, 1, 2, 3, 4, 5, 6, 7, 8, 9]);
    expect(rig.fatal).toEqual([]);
  });

  test("waits while the disk is full, and does not stop the node, which has other groups", async () => {
    const rig = await new Rig().open();
    rig.machine.fullTimes = 3;
    const { offer, chunk } = await offerAt9();
    await rig.receive(offer);
    await rig.receive(chunk);
    await rig.clock.advance(1_500);
    expect([rig.fatal, rig.group.applied]).toEqual([[], 0]);
    const told = progressOf(rig).length;
    await rig.receive(offer);
    expect(progressOf(rig), "the leader is not to keep its log for that").toHaveLength(told);
    await rig.clock.advance(2_000);
    expect([rig.fatal, rig.group.applied, rig.group.query(1)]).toEqual([[], 9, [70, 71]]);
    expect(progressOf(rig).at(-1)).toBe("done");
    expect([...rig.disk.files.keys()]).toEqual(["group/checkpoint"]);
  });

  test("removes the file of an unfinished transfer at the next start", async () => {
    const rig = new Rig();
    rig.disk.files.set("group/snapshot.in", new Uint8Array(1_000));
    await rig.open();
    expect(rig.disk.files.has("group/snapshot.in")).toBe(false);
  });

  test("stops the node if it fails half-way, and never uses the remains of the state", async () => {
    const rig = await new Rig().open();
    await rig.commit(command(1, 10));
    await rig.clock.advance(200);
    const checkpoint = rig.disk.files.get("group/checkpoint");
    rig.machine.fails = true;
    const { offer, chunk } = await offerAt9();
    await rig.receive(offer);
    await rig.receive(chunk);
    await rig.clock.advance(10);
    expect(rig.fatal).toEqual([expect.objectContaining({ code: "DATA_CORRUPT" })]);
    await rig.commit(command(2, 20, 21, 22, 23, 24, 25));
    await rig.clock.advance(60_000);
    expect(rig.group.applied).toBe(1);
    expect(rig.disk.files.get("group/checkpoint")).toBe(checkpoint);
    const ends: string[] = [];
    for (const timeoutMs of [100, 60_000]) {
      void rig.group.read(1, { level: "stale", timeoutMs }).then(
        () => ends.push("answered"),
        (error: unknown) => ends.push(error instanceof AlthingError ? error.code : "?"),
      );
    }
    await rig.clock.advance(1_000);
    expect(ends).toEqual(["TIMEOUT"]);
    await rig.group.close();
    await settle();
    expect(ends).toEqual(["TIMEOUT", "CLOSED"]);
  });

  test("waits for disk space to make the state durable, and applies nothing meanwhile", async () => {
    const rig = await new Rig().open();
    const { offer, chunk } = await offerAt9();
    await rig.receive(offer);
    rig.machine.isSlow = true;
    await rig.receive(chunk);
    rig.disk.spaceBytes = 20;
    rig.machine.go?.();
    await rig.clock.advance(3_000);
    expect(rig.fatal).toEqual([]);
    expect(rig.observer.of("checkpoint-delayed").length).toBeGreaterThan(1);
    const isInstalled = (): boolean => rig.core.inputs.some((input) => input.type === "installed");
    expect(isInstalled()).toBe(false);
    rig.disk.spaceBytes = 1_000_000;
    await rig.clock.advance(1_500);
    expect(isInstalled()).toBe(true);
    expect(rig.group.query(1)).toEqual([70, 71]);
  });
});

test("a snapshot that cannot be opened now is sent later", async () => {
  const rig = await new Rig().open();
  await rig.commit(command(1, 10));
  await rig.clock.advance(200);
  rig.machine.isSaturated = true;
  await rig.lead({ events: [{ type: "need-snapshot", peer: nodeId(2) }] });
  await rig.clock.advance(300);
  expect(rig.fatal).toEqual([]);
  expect(rig.core.inputs.at(-1)).toMatchObject({ type: "snapshot-sent", peer: 2, ok: false });
  rig.machine.isSaturated = false;
  await rig.lead({ events: [{ type: "need-snapshot", peer: nodeId(2) }] });
  expect(rig.sent.some((frame) => frame.type === "snapshot-offer")).toBe(true);
});

test("replicas/split-stays-in-log: a checkpoint trims nothing while the log is to be retained", async () => {
  let retains = true;
  const rig = await new Rig().open({ limits: { logRetentionBytes: 0 }, retainsLog: () => retains });
  const trims = async (index: number): Promise<number> => {
    await rig.commit(command(index, 10));
    await rig.group.checkpoint();
    return rig.core.inputs.filter(({ type }) => type === "trim").length;
  };
  expect(await trims(1)).toBe(0);
  await rig.clock.advance(500);
  expect([rig.wal.trims.at(-1), rig.wal.carried.size], "the WAL keeps the last entry too").toEqual([0, 0]);
  rig.wal.isSpaceNeeded = true;
  expect(await trims(2)).toBe(0);
  expect(rig.wal.trims.at(-1), "short of space, only the core keeps them").toBe(1);
  retains = false;
  expect(await trims(3)).toBe(1);
  await rig.group.close();
});
