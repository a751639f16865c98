import { describe, expect, test } from "vitest";
import { type NodeId, nodeId } from "../../base/ids.ts";
import type { Configuration, Member } from "../../consensus/contract/configuration.ts";
import { parseQuorums } from "../../consensus/quorum/spec-text.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import type { CoreDriver } from "../driver.ts";
import { noLag } from "../testing/no-lag.ts";
import { checkReachableQuorum, MajorityCheck, noMajorityText } from "./majority.ts";

const ids = (...all: number[]): NodeId[] => all.map(nodeId);
const voters = (count: number): readonly Member[] =>
  Array.from({ length: count }, (_, i) => ({
    id: nodeId(i + 1),
    incarnation: 0,
    role: "voter" as const,
    promote: false,
    name: "",
    address: "",
    clientUrls: [],
  }));

/** Node 1 of a group. The election timeout is 500 ms. */
class Rig {
  readonly clock = new ManualClock();
  readonly sent: (readonly NodeId[])[] = [];
  leader: NodeId | undefined = nodeId(2);
  connected: readonly NodeId[];
  readonly check: MajorityCheck;

  constructor(configuration: Configuration) {
    this.connected = configuration.members.map(({ id }) => id);
    const leader = (): NodeId | undefined => this.leader;
    const driver = {
      ports: { clock: this.clock, observer: { observe: () => undefined } },
      settings: {
        group: 1,
        lag: noLag,
        timings: { electionMs: 500 },
        peers: { isConnected: (id: NodeId) => this.connected.includes(id) },
      },
      nodeId: nodeId(1),
      core: { status: () => ({ configuration }) },
      get leader() {
        return leader();
      },
    } as unknown as CoreDriver; // nothing else of it is used
    this.check = new MajorityCheck(driver, () => void this.sent.push(this.check.missing));
  }

  async pass(ms: number): Promise<readonly NodeId[]> {
    for (let left = ms; left > 0; left -= 100) {
      await this.clock.advance(100);
      this.check.check(this.clock.monotonicMs());
    }
    return this.check.missing;
  }
}

describe("MajorityCheck", () => {
  test("waits for longer than an election, and names who is missing (majority/grace-period)", async () => {
    const rig = new Rig({ members: voters(3), outgoing: [] });
    expect(await rig.pass(1_000)).toEqual([]);
    rig.leader = undefined;
    rig.connected = ids();
    expect(await rig.pass(1_000)).toEqual([]);
    expect(await rig.pass(100)).toEqual(ids(2, 3));
    rig.connected = ids(3);
    expect(await rig.pass(100)).toEqual([]);
    expect(rig.sent).toEqual([ids(2, 3), []]);
  });

  test("gives the others time to start", async () => {
    const rig = new Rig({ members: voters(3), outgoing: [] });
    rig.leader = undefined;
    rig.connected = ids();
    expect(await rig.pass(4_900)).toEqual([]);
    expect(await rig.pass(200)).toEqual(ids(2, 3));
  });

  test("rejects nothing while it is connected to its leader (majority/connected-suffices)", async () => {
    const rig = new Rig({ members: voters(5), outgoing: [] });
    rig.connected = ids(2);
    expect(await rig.pass(10_000)).toEqual([]);
    rig.leader = nodeId(1); // a leader that does not know yet that it has lost the others
    expect(await rig.pass(1_500)).toEqual(ids(3, 4, 5));
  });

  test("wants a majority of both halves of a joint configuration, and the quorums of a flexible one", async () => {
    const joint = new Rig({ members: voters(3), outgoing: ids(1, 4, 5) });
    joint.leader = undefined;
    joint.connected = ids(2, 3);
    expect(await joint.pass(6_000)).toEqual(ids(4, 5));
    const flexible = new Rig({ members: voters(4), outgoing: [], quorums: { type: "sizes", phase1: 3, phase2: 2 } });
    flexible.connected = ids(2);
    flexible.leader = nodeId(1);
    expect(await flexible.pass(6_000)).toEqual([]); // two can commit
    flexible.leader = undefined;
    expect(await flexible.pass(1_500)).toEqual(ids(3, 4)); // and cannot elect
  });
});

test("noMajorityText()", () => {
  expect(noMajorityText(ids(2))).toBe("no majority: node 2 is unreachable");
  expect(noMajorityText(ids(1, 2, 5))).toBe("no majority: nodes 1, 2 and 5 are unreachable");
});

test.each([
  { count: 3, down: [3], quorums: "majority", remove: 2, isRejected: true },
  { count: 3, down: [3], quorums: "majority", remove: 3, isRejected: false },
  { count: 3, down: [3], quorums: "weighted:2,2/1=1,2=1,3=1", remove: 2, isRejected: true },
  { count: 3, down: [3], quorums: "weighted:2,2/1=1,2=1,3=1", remove: 3, isRejected: false },
  // No leader could be elected, but the current one still commits.
  { count: 5, down: [4, 5], quorums: "sizes:4,2", next: "sizes:2,4", isRejected: true },
  { count: 5, down: [4, 5], quorums: "sizes:4,2", next: "majority", isRejected: false },
])("majority/reachable-after-change: %j", ({ count, down, quorums, remove, next, isRejected }) => {
  const spec = parseQuorums(quorums);
  const configuration = { members: voters(count), outgoing: [], ...(spec.type !== "majority" && { quorums: spec }) };
  const members = configuration.members.filter(({ id }) => id !== remove);
  const change = { members, quorums: next === undefined ? undefined : parseQuorums(next) };
  const check = (): void =>
    checkReachableQuorum({ configuration, nodeId: nodeId(1) }, change, (id) => !down.includes(id));
  if (isRejected) expect(check).toThrow("there would be no quorum");
  else expect(check).not.toThrow();
});
