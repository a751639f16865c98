/**
 * An interrupted repair, with the real log and the real core: a node with lost entries must not forget that it has lost
 * them.
 */

import { expect, test } from "vitest";
import { utf8 } from "../base/bytes.ts";
import { incarnation, logIndex, nodeId, term } from "../base/ids.ts";
import { defaultLimits, defaultTimings } from "../config/limits.ts";
import { chainHash, type LogRecord, RecordKind } from "../consensus/contract/record.ts";
import { encodeRaftMessage } from "../consensus/raft/messages.ts";
import { recoverRaft } from "../consensus/raft/raft.ts";
import { AppendMachine } from "../sim/testing/append-machine.ts";
import { FakeDisk, fakeKernels, fakePorts } from "../sim/testing/fake-ports.ts";
import { Wal } from "../storage/wal/wal.ts";
import { Group } from "./group.ts";
import { Peers } from "./peers/peers.ts";
import { GROUP, memberOf } from "./testing/group-rig.ts";
import { noLag } from "./testing/no-lag.ts";
import { enrolled } from "./testing/test-enrolment.ts";

const ONE = term(1);
const members = [1, 2, 3].map(memberOf);

/** The leader's log: entries without a meaning, each with a different body. */
function logOf(count: number): readonly LogRecord[] {
  let chain = 0;
  return Array.from({ length: count }, (_, i) => {
    const body = utf8(`entry number ${i + 1}.`);
    const bodyCrc = fakeKernels.crc32(body);
    chain = chainHash(chain, ONE, bodyCrc);
    return { kind: RecordKind.noop, index: logIndex(i + 1), term: ONE, chain, body, bodyCrc };
  });
}

/**
 * Runs node 1 from start to a clean stop. Node 2 leads and sends it the entries `from` to `to`. Returns the state of
 * node 1 after its start.
 */
async function runNode(
  disk: FakeDisk,
  { from, to, commit }: { readonly from: number; readonly to: number; readonly commit: number },
): Promise<{ readonly damaged: boolean; readonly last: number }> {
  const ports = fakePorts({ disk });
  const { clock } = ports;
  const identity = (id: number) =>
    ({
      clusterId: 1,
      nodeId: nodeId(id),
      incarnation: incarnation(id * 100),
      consensus: "raft",
      enrolment: enrolled,
    }) as const;
  const [peers, leader] = [new Peers(ports, identity(1)), new Peers(ports, identity(2))];
  await peers.listen("n1");
  await leader.listen("n2");
  const { wal, recovery } = await Wal.open(ports, { directory: "wal", salt: 1, diskReserveBytes: 0 });
  const group = await Group.open(ports, {
    group: GROUP,
    directory: "group",
    nodeId: nodeId(1),
    incarnation: incarnation(100),
    machine: new AppendMachine(),
    core: recoverRaft,
    wal,
    records: recovery.groups.get(GROUP) ?? [],
    damage: recovery.damage,
    peers,
    bootstrap: { members, outgoing: [] },
    self: { name: "", clientUrls: [] },
    priority: 0,
    limits: defaultLimits,
    timings: defaultTimings,
    snapshotBytesPerSecond: 1,
    lag: noLag,
    fatal: (error) => {
      throw error;
    },
  });
  const { damaged, last } = group.status();
  leader.setPeers([{ id: nodeId(1), address: "n1", incarnation: 100 }]);
  await clock.advance(50);
  const frame = encodeRaftMessage({
    type: "append",
    term: ONE,
    round: 0,
    previousIndex: logIndex(from - 1),
    previousTerm: term(from === 1 ? 0 : 1),
    commit: logIndex(commit),
    entries: logOf(to).slice(from - 1),
  });
  leader.send(nodeId(1), GROUP, { type: "consensus", frame });
  await clock.advance(50);
  expect([group.status().last, group.applied]).toEqual([to, commit]);
  const closed = group.close().then(() => wal.close());
  await clock.advance(3_000);
  await closed;
  return { damaged, last };
}

test("group/loss-is-remembered: a node that acknowledged ten entries and lost one does not vote while its log has only eight", async () => {
  const disk = new FakeDisk();
  await runNode(disk, { from: 1, to: 10, commit: 6 });
  const rotten = utf8("entry number 7.");
  for (const bytes of disk.files.values()) {
    const at = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).indexOf(rotten);
    if (at >= 0) bytes[at] = 0;
  }
  expect(await runNode(disk, { from: 7, to: 8, commit: 8 })).toEqual({ damaged: true, last: 6 });
  expect(await runNode(disk, { from: 9, to: 10, commit: 10 })).toEqual({ damaged: true, last: 8 });
  expect(await runNode(disk, { from: 11, to: 11, commit: 11 })).toEqual({ damaged: false, last: 10 });
});
