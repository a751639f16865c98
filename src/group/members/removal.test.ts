/** How a removed node finds out that it is no longer a member, with a scripted core. */
import { describe, expect, test } from "vitest";
import { logIndex, nodeId, term } from "../../base/ids.ts";
import type { Configuration } from "../../consensus/contract/configuration.ts";
import type { Effects } from "../../consensus/contract/core.ts";
import type { PeerFrame } from "../peers/frames.ts";
import { memberOf, Rig } from "../testing/group-rig.ts";

describe("a node that may have been removed", () => {
  const only = (...ids: number[]): Configuration => ({ members: ids.map(memberOf), outgoing: [] });
  const notMember = (index: number, at: number): PeerFrame => ({
    type: "not-member",
    index: logIndex(index),
    term: term(at),
  });
  const ticks = (rig: Rig): number => rig.core.inputs.filter((input) => input.type === "tick").length;
  const toldOf = (rig: Rig, type: PeerFrame["type"]): readonly PeerFrame[] => rig.sent.filter((f) => f.type === type);

  test("believes its removal if its log does not reach that index, reports it once, and gets no more ticks (removal/receiver-checks-log)", async () => {
    const rig = await new Rig().open();
    let changes = 0;
    rig.group.onChange(() => {
      changes++;
    });
    rig.core.deadlineMs = rig.clock.monotonicMs();
    await rig.lead({});
    await rig.clock.advance(500);
    expect(ticks(rig)).toBeGreaterThan(8);
    await rig.receive(notMember(9, 2)); // the log is of term 1
    const before = ticks(rig);
    await rig.receive(notMember(10, 2));
    await rig.lead({});
    await rig.clock.advance(5_000);
    expect(ticks(rig)).toBe(before);
    expect(rig.group.status().removedAsOf).toBe(9);
    expect(rig.observer.of("removed-from-group")).toMatchObject([{ level: "warn", asOf: 9 }]);
    expect(changes).toBe(1);
  });

  test("does not believe its removal if its own log goes further or has another entry there (removal/receiver-checks-log)", async () => {
    const rig = await new Rig().open();
    rig.core.commit = logIndex(4);
    await rig.receive(notMember(4, 2)); // the term may be wrong, but this node's committed configuration lacks it too
    rig.core.configurationIndex = logIndex(8);
    rig.core.configuration = only(1, 2);
    await rig.receive(notMember(7, 1));
    expect(rig.group.status().removedAsOf).toBeUndefined();
    rig.core.configuration = only(2);
    await rig.receive(notMember(7, 1));
    expect(rig.group.status().removedAsOf).toBeUndefined();
    await rig.receive(notMember(8, 1));
    expect(rig.group.status().removedAsOf).toBe(8);
  });

  test.each([
    [9, 2 ** 53 - 2, "term-rejected"],
    [2 ** 53 - 2, 2, "log-ignored"],
  ])("group/plausible-log-point: does not believe that entry %i of term %i removed it", async (index, at, event) => {
    const rig = await new Rig().open();
    await rig.receive(notMember(index, at));
    expect([rig.group.status().removedAsOf, rig.observer.of(event).length]).toEqual([undefined, 1]);
  });

  test("that still leads gets ticks until it finds that it has no quorum", async () => {
    const rig = await new Rig().open();
    rig.core.deadlineMs = rig.clock.monotonicMs();
    rig.core.role = "leader";
    rig.core.leader = nodeId(1);
    await rig.lead({});
    await rig.receive(notMember(9, 2));
    const before = ticks(rig);
    await rig.clock.advance(500);
    expect(ticks(rig)).toBeGreaterThan(before + 8);
    rig.core.role = "follower";
    rig.core.leader = undefined;
    const after = ticks(rig);
    await rig.clock.advance(5_000);
    expect(ticks(rig)).toBe(after);
  });

  test("takes part again when a later configuration contains it", async () => {
    const rig = await new Rig().open();
    await rig.receive(notMember(9, 2));
    const enter = (index: number, configured: Configuration): Partial<Effects> => {
      rig.core.configuration = configured;
      rig.core.configurationIndex = logIndex(index);
      return {
        events: [{ type: "configuration", configuration: configured, index: logIndex(index), committed: true }],
      };
    };
    await rig.lead(enter(9, only(1, 2)));
    await rig.lead(enter(10, only(2)));
    expect(rig.group.status().removedAsOf).toBe(9);
    rig.core.deadlineMs = rig.clock.monotonicMs();
    const before = ticks(rig);
    await rig.lead(enter(11, only(1, 2)));
    expect(rig.group.status()).not.toHaveProperty("removedAsOf");
    expect(rig.observer.of("returned-to-group")).toMatchObject([{ level: "info", index: 11 }]);
    await rig.clock.advance(200);
    expect(ticks(rig)).toBeGreaterThan(before + 2);
  });

  test("whose log ends with its removal asks the others whether it is a member, if it receives no messages", async () => {
    const rig = await new Rig().open({ bootstrap: only(1, 2) });
    rig.core.deadlineMs = 50; // as for any node that may start an election
    rig.core.configuration = only(2);
    for (let i = 0; i < 10; i++) {
      await rig.clock.advance(500);
      await rig.lead({});
    }
    expect(toldOf(rig, "member-query")).toEqual([]);
    await rig.clock.advance(4_000);
    expect(toldOf(rig, "member-query").length).toBeGreaterThan(1);
    expect(toldOf(rig, "member-query").length).toBeLessThan(5);
    rig.core.configuration = only(1, 2);
    const before = rig.sent.length;
    await rig.clock.advance(4_000);
    expect(rig.sent.slice(before)).toEqual([]);
  });

  test("that may not start an election asks too, because the others would never hear from it", async () => {
    const rig = await new Rig().open({ bootstrap: only(1, 2) });
    expect(rig.core.deadlineMs).toBe(Number.POSITIVE_INFINITY);
    await rig.clock.advance(4_000);
    expect(toldOf(rig, "member-query").length).toBeGreaterThan(1);
  });

  test("is notified only by a node whose configuration is committed and not joint (removal/only-when-committed)", async () => {
    const rig = await new Rig().open({ bootstrap: only(1) });
    await rig.meet();
    rig.core.commit = logIndex(6);
    rig.core.configurationIndex = logIndex(7);
    await rig.lead({});
    rig.core.configurationIndex = logIndex(5);
    rig.core.configuration = { ...only(1), outgoing: [nodeId(1), nodeId(3)] };
    await rig.receive({ type: "member-query" });
    rig.core.configuration = only(1, 2);
    await rig.receive({ type: "member-query" });
    expect(toldOf(rig, "not-member")).toEqual([]);
    rig.core.configuration = only(1);
    await rig.receive({ type: "member-query" });
    await rig.lead({});
    expect(toldOf(rig, "not-member")).toEqual([notMember(6, 1), notMember(6, 1)]);
  });

  test("learns of it from the others as soon as it is certain, before it misses its leader (removal/prompt-notice)", async () => {
    const rig = await new Rig().open();
    await rig.meet();
    rig.core.configuration = only(1);
    rig.core.configurationIndex = logIndex(6);
    rig.core.commit = logIndex(5);
    await rig.lead({
      events: [{ type: "configuration", configuration: only(1), index: logIndex(6), committed: false }],
    });
    await rig.clock.advance(300);
    expect(toldOf(rig, "not-member")).toEqual([]);
    rig.core.commit = logIndex(6);
    await rig.clock.advance(300);
    expect(toldOf(rig, "not-member")).toEqual([notMember(6, 1)]);
  });

  test("rejects immediately what only a member can do, also calls that wait, until it is a member again", async () => {
    const rig = await new Rig().open();
    const outcomes: unknown[] = [];
    const reads: unknown[] = [];
    const noteRead = (error: unknown): void => void reads.push(error instanceof Error ? error.message : "ready");
    const ask = (): void => {
      rig.group.submit(Uint8Array.of(1), (outcome) => outcomes.push(outcome), { timeoutMs: 60_000 });
      for (const level of ["linearizable", "lease", "session"] as const) {
        rig.group.whenReadable(level, noteRead, { timeoutMs: 60_000 });
      }
    };
    ask();
    await rig.lead({});
    expect([outcomes, reads]).toEqual([[], []]);
    await rig.receive(notMember(9, 2));
    ask();
    await rig.lead({});
    const rejected = expect.objectContaining({ type: "rejected", reason: "no-leader" });
    const refused = "Cannot read: this node was removed from the cluster; nothing was changed";
    expect(outcomes).toEqual([rejected, rejected]);
    expect(reads).toEqual(Array(6).fill(refused));
    rig.group.whenReadable("stale", noteRead);
    await rig.lead({});
    expect(reads.at(-1)).toBe("ready");
    const removed = expect.objectContaining({
      code: "GROUP_NO_LEADER",
      message: expect.stringContaining("was removed"),
    });
    await expect(rig.group.changeMembers((members) => members)).rejects.toEqual(removed);
    await expect(rig.group.transferLeader(nodeId(2))).rejects.toEqual(removed);
    await expect(rig.group.callLeader(new Uint8Array())).rejects.toEqual(removed);
    rig.core.configuration = only(1, 2);
    rig.core.configurationIndex = logIndex(10);
    await rig.lead({
      events: [{ type: "configuration", configuration: only(1, 2), index: logIndex(10), committed: true }],
    });
    ask();
    await rig.lead({});
    expect([outcomes.length, reads.length]).toEqual([2, 7]); // these wait for a leader, as usual
  });

  test("does not tell other nodes whether they are members", async () => {
    const rig = await new Rig().open({ bootstrap: only(1) });
    await rig.meet();
    rig.core.configuration = only(3);
    rig.core.commit = logIndex(6);
    await rig.receive(notMember(6, 1));
    expect(rig.group.status().removedAsOf).toBe(6);
    await rig.receive({ type: "member-query" });
    expect(toldOf(rig, "not-member")).toEqual([]);
  });
});
