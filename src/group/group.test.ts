/**
 * A group with a scripted consensus core, for situations that whole nodes reach too rarely. All else is tested with the
 * real cores in the simulator (`test/sim/group-*.test.ts`). Tests of one part are next to that part.
 */
import { describe, expect, test } from "vitest";
import { AssertionError } from "../base/assert.ts";
import { utf8 } from "../base/bytes.ts";
import { Deferred } from "../base/deferred.ts";
import { AlthingError } from "../base/errors.ts";
import { logIndex, nodeId, term } from "../base/ids.ts";
import type { Configuration } from "../consensus/contract/configuration.ts";
import type { LogRecord } from "../consensus/contract/record.ts";
import { appendCommand } from "../sim/testing/append-machine.ts";
import { settle } from "../sim/testing/manual-clock.ts";
import { encodePart } from "./batch.ts";
import { encodePeerFrame } from "./peers/frames.ts";
import { command, GROUP, memberOf, offerAt9, Rig } from "./testing/group-rig.ts";

describe("changeMembers()", () => {
  const members = (...ids: number[]): Configuration => ({
    members: ids.map((id) => ({ ...voter, id: nodeId(id), address: `n${id}` })),
    outgoing: [],
  });
  const voter = { incarnation: 0, role: "voter", promote: false, name: "", clientUrls: [] } as const;

  test.each([
    ["is done when it is committed at its place, in whatever term", members(1, 2, 3), "done"],
    ["is not done when another leader's change took its place", members(1, 2, 4), "OUTCOME_UNKNOWN"],
  ] as const)("%s", async (_, chosen, end) => {
    const rig = await new Rig().open();
    rig.core.role = "leader";
    rig.core.leader = nodeId(1);
    rig.core.on("change", { outcome: { type: "accepted", index: logIndex(5), term: term(1) } });
    const change = rig.group
      .changeMembers(() => members(1, 2, 3).members)
      .then(
        () => "done",
        (error: unknown) => (error instanceof AlthingError ? error.code : String(error)),
      );
    await rig.clock.advance(20);
    rig.core.configuration = chosen;
    rig.core.configurationIndex = logIndex(5);
    rig.core.commit = logIndex(5);
    rig.core.term = term(2); // in Paxos the change itself begins a new term
    await rig.clock.advance(20);
    expect(await Promise.race([change, Promise.resolve("open")])).toBe(end);
  });
});

describe("a full disk", () => {
  test("delays a checkpoint and stops no node", async () => {
    const rig = await new Rig().open();
    rig.disk.spaceBytes = 3;
    await rig.commit(command(1, 10, 11, 12, 13));
    await rig.clock.advance(5_000);
    expect(rig.observer.of("checkpoint-delayed").length).toBeGreaterThan(2);
    expect(rig.observer.of("checkpoint-delayed").length).toBeLessThan(8); // not in every round of housekeeping
    expect([rig.fatal, rig.observer.of("checkpoint")]).toEqual([[], []]);
    await expect(rig.group.checkpoint()).rejects.toMatchObject({ code: "DISK_FULL" });
    rig.disk.spaceBytes = 1_000_000;
    await rig.clock.advance(1_500);
    expect(rig.observer.of("checkpoint")).toHaveLength(1);
  });

  test("a log that failed while nothing was written stops the node too", async () => {
    const rig = await new Rig().open();
    rig.wal.error = new AlthingError("DISK_FAILED", "Cannot sync: input/output error");
    await rig.clock.advance(200);
    expect(rig.fatal[0]).toMatchObject({ code: "DISK_FAILED" });
  });
});

describe("an entry that takes long", () => {
  /** A group that applies one slice whenever the test takes a turn. */
  async function open(slices: number): Promise<{ rig: Rig; turn: () => Promise<void> }> {
    const rig = new Rig();
    const turns: (() => void)[] = [];
    rig.clock.laterIteration = (callback) => void turns.push(callback);
    rig.machine.slices = slices;
    await rig.open();
    const turn = async (): Promise<void> => {
      for (const callback of turns.splice(0)) callback();
      await rig.clock.advance(1);
    };
    return { rig, turn };
  }

  test("is applied in slices: until the last one it does not count, and the next entry and a checkpoint wait (group/applied-after-last-slice)", async () => {
    const { rig, turn } = await open(3);
    await rig.commit(command(1, 10), command(2, 20));
    const checkpoint = rig.group.checkpoint();
    const seen: unknown[] = [];
    for (let i = 0; i < 5; i++) {
      seen.push([rig.group.applied, rig.group.query(1), rig.group.status().checkpoint]);
      await turn();
    }
    expect(seen).toEqual([
      [0, [], 0],
      [0, [], 0],
      [1, [10], 1],
      [1, [10], 1],
      [1, [10], 1],
    ]);
    await checkpoint;
    expect([rig.group.applied, rig.group.query(1), rig.fatal]).toEqual([2, [10, 20], []]);
  });

  test("does not delay a confirmation, which needs the granted index only to be queued", async () => {
    const { rig, turn } = await open(3);
    await rig.commit(command(1, 10), command(2, 20, 21));
    const ready: string[] = [];
    const grant = async (index: number): Promise<void> => {
      rig.group.whenReadable("linearizable", (error) => ready.push(error?.code ?? `confirmed ${index}`), {
        readsQueue: true,
      });
      rig.group.whenReadable("linearizable", (error) => ready.push(error?.code ?? `read ${index}`));
      await rig.clock.advance(5);
      const request = rig.sent.findLast((frame) => frame.type === "read");
      await rig.receive({ type: "read-grant", context: request?.context ?? 0, index: logIndex(index) });
    };
    const queued = (after: number): number[] => Array.from(rig.group.queuedCommands(after), ({ index }) => index);
    await grant(2);
    await grant(3);
    expect([ready, queued(0), queued(1)]).toEqual([["confirmed 2"], [1, 2, 2], [2, 2]]);
    for (let i = 0; i < 12; i++) await turn();
    expect([ready, queued(0)]).toEqual([["confirmed 2", "read 2"], []]);
  });

  test("and many more behind it keep neither a checkpoint that is due nor a snapshot waiting", async () => {
    const { rig, turn } = await open(3);
    await rig.commit(...Array.from({ length: 20 }, (_, i) => command(i + 1, i)));
    for (let i = 0; i < 3; i++) await turn();
    rig.wal.spareBytes = -1; // on a full disk a checkpoint is due after a second
    await rig.clock.advance(1_200);
    for (let i = 0; i < 3; i++) await turn();
    expect(rig.observer.of("checkpoint")).toMatchObject([{ index: 2 }]);
    rig.core.role = "leader";
    await rig.lead({ events: [{ type: "need-snapshot", peer: nodeId(2) }] });
    for (let i = 0; i < 3; i++) await turn();
    expect([rig.observer.of("snapshot-sending"), rig.fatal]).toMatchObject([[{ index: 3 }], []]);
  });

  test("is dropped half-way when a snapshot brings a state that has it", async () => {
    const { rig, turn } = await open(5);
    await rig.commit(command(1, 10));
    await turn();
    const { offer, chunk } = await offerAt9();
    rig.core.term = term(1);
    await rig.receive(offer);
    await rig.receive(chunk);
    await rig.clock.advance(500);
    for (let i = 0; i < 8; i++) await turn();
    expect([rig.group.applied, rig.group.query(1), rig.fatal]).toEqual([9, [70, 71], []]);
    rig.machine.slices = 0;
    await rig.commit(command(10, 80));
    expect([rig.group.applied, rig.fatal]).toEqual([10, []]);
  });
});

describe("close()", () => {
  test("waits for snapshots that are being sent, because they read the state", async () => {
    const rig = await new Rig().open();
    await rig.commit(command(1, 10));
    await rig.clock.advance(200); // until its checkpoint is written
    const gate = new Deferred<void>();
    rig.machine.chunkGate = gate.promise;
    await rig.lead({ events: [{ type: "need-snapshot", peer: nodeId(2) }] });
    const offer = rig.sent.find((frame) => frame.type === "snapshot-offer");
    if (offer?.type !== "snapshot-offer") throw new Error("no offer");
    await rig.receive({ type: "snapshot-progress", snapshot: offer.snapshot, offset: 0, state: "receiving" });
    expect(rig.machine.open).toBe(1);
    let isClosed = false;
    void rig.group.close().then(() => {
      isClosed = true;
    });
    await rig.clock.advance(2_000);
    expect([isClosed, rig.machine.open], "the view is still read").toEqual([false, 1]);
    gate.resolve();
    await rig.clock.advance(100);
    expect([isClosed, rig.machine.open]).toEqual([true, 0]);
  });

  test("ends every call, and no timer is left", async () => {
    const rig = await new Rig().open();
    rig.core.leader = undefined;
    const ends: string[] = [];
    const write = rig.group.propose(appendCommand(1, 1)).then((outcome) => void ends.push(outcome.type));
    const note = (error: unknown): void => void ends.push(error instanceof AlthingError ? error.code : "?");
    const read = rig.group.read(1, { level: "linearizable" }).then(() => undefined, note);
    const ask = rig.group.call(nodeId(2), utf8("?")).then(() => undefined, note);
    await rig.clock.advance(10);
    await rig.group.close();
    await Promise.all([write, read, ask]);
    expect(ends.sort()).toEqual(["CLOSED", "CLOSED", "rejected"]);
    const steps = rig.core.inputs.length;
    await rig.clock.advance(10_000);
    expect(rig.core.inputs.length).toBe(steps);
    expect(await rig.group.propose(appendCommand(1, 2))).toMatchObject({ type: "rejected", reason: "closed" });
  });
});

describe("frames from other nodes", () => {
  test("forwarded commands that cannot be decoded never reach the log", async () => {
    const rig = await new Rig().open();
    rig.core.role = "leader";
    rig.core.leader = nodeId(1);
    const good = encodePart({ type: "open-session", nonce: 5 });
    await rig.receive({ type: "forward", part: new Uint8Array([9, 9, 9]) });
    await rig.receive({ type: "forward", part: good.subarray(0, 4) });
    await rig.receive({ type: "forward", part: good });
    const proposed = rig.core.inputs.flatMap((input) => (input.type === "propose" ? [input.body] : []));
    expect(proposed).toEqual([good]);
    expect(rig.observer.of("part-unreadable")).toHaveLength(2);
  });

  test("a committed entry that cannot be decoded stops the node", async () => {
    const rig = await new Rig().open();
    const broken: LogRecord = { ...command(1, 1), body: new Uint8Array([9]) };
    rig.core.on("message", { committed: [broken] });
    const failures: unknown[] = [];
    const link = rig.network.dialled.find((d) => d.address === "n2")?.connection;
    const onFrame = link?.onFrame;
    if (link === undefined || onFrame === undefined) throw new Error("no link");
    try {
      onFrame(encodePeerFrame(GROUP, { type: "consensus", frame: utf8("x") }));
    } catch (error) {
      failures.push(error);
    }
    expect(failures).toEqual([expect.objectContaining({ name: "AssertionError" })]);
    expect(rig.observer.of("peer-frame-bad")).toEqual([]);
  });

  test("a call that cannot be decoded is rejected, and the connection stays open", async () => {
    const rig = await new Rig().open();
    await rig.receive({ type: "call", id: 1, control: true, request: new Uint8Array([1]) });
    await rig.receive({ type: "call", id: 2, control: true, request: new Uint8Array([77]) });
    await rig.receive({ type: "call", id: 3, control: false, request: new Uint8Array([1]) });
    const answers = rig.sent.flatMap((frame) => (frame.type === "reply" ? [frame.ok] : []));
    expect(answers).toEqual([false, false, false]);
  });
});

describe("publishing the node's name and addresses", () => {
  async function unbound(): Promise<{ rig: Rig; unhandled: unknown[]; stop: () => void }> {
    const rig = await new Rig().open({ self: { name: "one", clientUrls: [] } });
    const unhandled: unknown[] = [];
    const note = (error: unknown): void => void unhandled.push(error);
    const before = process.listeners("unhandledRejection");
    process.removeAllListeners("unhandledRejection");
    process.on("unhandledRejection", note);
    const stop = (): void => {
      process.off("unhandledRejection", note);
      for (const one of before) process.on("unhandledRejection", one);
    };
    rig.core.role = "leader";
    rig.core.leader = nodeId(1);
    return { rig, unhandled, stop };
  }

  test("is tried again after an operating error", async () => {
    const { rig, unhandled, stop } = await unbound();
    try {
      await rig.clock.advance(6_000);
    } finally {
      stop();
    }
    const changes = rig.core.inputs.filter((input) => input.type === "change");
    expect(changes.length).toBeGreaterThan(2); // each attempt was rejected
    expect(changes[0]).toMatchObject({ members: [{ id: 1, name: "one" }, { id: 2 }] });
    expect(unhandled).toEqual([]);
  });

  test("corrects the address once after the start, and leaves it alone when an operator changes it later", async () => {
    const rig = await new Rig().open({ self: { name: "", clientUrls: [], peerAddress: "moved" } });
    rig.core.role = "leader";
    rig.core.leader = nodeId(1);
    const changes = (): readonly unknown[] => rig.core.inputs.filter((input) => input.type === "change");
    const nowAt = async (address: string, ms: number): Promise<void> => {
      const members = rig.core.configuration.members.map((one) => (one.id === 1 ? { ...one, address } : one));
      rig.core.configuration = { members, outgoing: [] };
      await rig.clock.advance(ms);
    };
    await rig.clock.advance(3_000);
    expect(changes()[0]).toMatchObject({ members: [{ id: 1, address: "moved" }, { id: 2 }] });
    await nowAt("moved", 200); // sooner than the next attempt
    const before = changes().length;
    await nowAt("by hand", 3_000); // `member update`
    const back = { members: expect.arrayContaining([expect.objectContaining({ address: "moved" })]) as unknown };
    expect(changes().slice(before)).not.toContainEqual(expect.objectContaining(back));
  });

  test("does not hide a bug: a failed assertion stops the node", async () => {
    const { rig, unhandled, stop } = await unbound();
    rig.core.on("change", { outcome: undefined });
    try {
      await rig.clock.advance(300);
      await settle();
    } finally {
      stop();
    }
    expect(unhandled).toEqual([expect.any(AssertionError)]);
  });
});

describe("a closed group", () => {
  const closed = { type: "rejected", reason: "closed" };

  test("reports that it is closed, also if it had lost its majority", async () => {
    const { group, core, clock } = await new Rig().open({ bootstrap: { members: [1, 3].map(memberOf), outgoing: [] } });
    core.leader = undefined;
    await clock.advance(6_000);
    expect(group.status().missing).toEqual([3]);
    await group.close();
    const calls = [
      group.read(1, { level: "linearizable" }),
      group.callLeader(utf8("a")),
      group.changeMembers((members) => members),
      group.transferLeader(nodeId(3)),
    ];
    const ends = Promise.all([group.propose(utf8("a")), ...calls.map((call) => call.catch((error: unknown) => error))]);
    await clock.advance(1);
    expect(await ends).toMatchObject([closed, ...calls.map(() => ({ code: "CLOSED" }))]);
  });

  test("reports that it is closed, also if its disk is full", async () => {
    const { group, core, clock, wal } = await new Rig().open();
    await group.close();
    core.role = "leader";
    core.leader = nodeId(1);
    wal.hasSpace = false;
    wal.spareBytes = 0;
    const outcome = group.propose(utf8("a"));
    await clock.advance(1);
    expect(await outcome).toMatchObject(closed);
  });
});
