/** A group with a scripted consensus core and a fake log. The test plays node 2. */

import { AssertionError } from "../../base/assert.ts";
import { concatBytes, utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import {
  type GroupId,
  groupId,
  incarnation,
  type LogIndex,
  logIndex,
  type NodeId,
  nodeId,
  sessionId,
  type Term,
  term,
} from "../../base/ids.ts";
import type { Steps } from "../../base/slices.ts";
import { defaultLimits, defaultTimings } from "../../config/limits.ts";
import type { Configuration, Member } from "../../consensus/contract/configuration.ts";
import type { ConsensusCore, CoreStatus, Effects, Input, LogStart, Role } from "../../consensus/contract/core.ts";
import { isSticky, type LogRecord, RecordKind } from "../../consensus/contract/record.ts";
import { isLeap } from "../../consensus/contract/term-leap.ts";
import { type Appended, AppendMachine, appendCommand } from "../../sim/testing/append-machine.ts";
import { FakeDisk, FakeNetwork, FakeObserver, fakeKernels, fakeRandom } from "../../sim/testing/fake-ports.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import type { FlushCallback, SlotLog, WalDamage } from "../../storage/wal/write-ahead-log.ts";
import { encodePart } from "../batch.ts";
import { Group } from "../group.ts";
import type { GroupSettings } from "../group-options.ts";
import type { PeerFrame } from "../peers/frames.ts";
import type { PeerAddress } from "../peers/peer-address.ts";
import { Peers } from "../peers/peers.ts";
import { GroupReplica } from "../replica.ts";
import { receiveChunks } from "../snapshots/chunk-channel.ts";
import { StreamKind } from "../streams/peer-streams.ts";
import { noLag } from "./no-lag.ts";
import { enrolled } from "./test-enrolment.ts";

export const GROUP: GroupId = groupId(1);
export const memberOf = (id: number): Member => ({
  id: nodeId(id),
  incarnation: id * 100,
  role: "voter",
  promote: false,
  name: "",
  address: `n${id}`,
  clientUrls: [],
});
export const configuration: Configuration = { members: [1, 2].map(memberOf), outgoing: [] };

const nothing: Effects = {
  send: [],
  persist: undefined,
  committed: [],
  reads: [],
  events: [],
  outcome: undefined,
};

/**
 * A scripted consensus core: tests set its role and term, and queue the effects that its steps return, by type of
 * input.
 */
export class ScriptedCore implements ConsensusCore {
  role: Role = "follower";
  term: Term = term(1);
  leader: NodeId | undefined = nodeId(2);
  commit: LogIndex;
  deadlineMs = Number.POSITIVE_INFINITY;
  readonly inputs: Input[] = [];
  snapshotsFrom: "leader" | "anyone" = "leader";
  acceptsProposals = true;
  configuration: Configuration;
  configurationIndex: LogIndex;
  readonly #queued = new Map<Input["type"], Partial<Effects>[]>();
  readonly #start: LogStart;

  constructor(start: LogStart) {
    this.#start = start;
    this.commit = start.index;
    this.configuration = start.configuration;
    this.configurationIndex = start.index;
  }

  on(type: Input["type"], effects: Partial<Effects>): void {
    this.#queued.set(type, [...(this.#queued.get(type) ?? []), effects]);
  }

  step(input: Input, nowMs: number): Effects {
    this.inputs.push(input);
    if (input.type === "tick" && Number.isFinite(this.deadlineMs)) this.deadlineMs = nowMs + 50;
    const rejected = { type: "rejected", reason: "not-leader", leader: this.leader } as const;
    const hasOutcome = input.type === "propose" || input.type === "change" || input.type === "transfer";
    return { ...nothing, outcome: hasOutcome ? rejected : undefined, ...this.#queued.get(input.type)?.shift() };
  }

  status(): CoreStatus {
    return {
      role: this.role,
      term: this.term,
      leader: this.leader,
      commit: this.commit,
      last: this.commit,
      first: logIndex(this.#start.index + 1),
      configuration: this.configuration,
      configurationIndex: this.configurationIndex,
      uncommitted: { entries: 0, bytes: 0 },
      peers: [],
      damaged: false,
    };
  }

  leaseHolds(): boolean {
    return false;
  }

  isLeap(theirs: Term): boolean {
    return isLeap(theirs, this.term);
  }

  startAt(index: LogIndex): LogStart {
    return { index, term: this.term, chain: 0, configuration: this.configuration };
  }
}

class FakeWal implements SlotLog {
  hasSpace = true;
  /** Free space above the reserve. */
  spareBytes = Number.POSITIVE_INFINITY;
  isDamaged = false;
  error: AlthingError | undefined;
  readonly trims: number[] = [];
  repairs = 0;
  isSpaceNeeded = false;
  readonly stats = { segments: 1, bytes: 0, flushes: 0, recycled: 0 };

  /** The newest sticky records, which a log retains across trims. */
  readonly carried = new Map<number, LogRecord>();

  noteRejection(): void {
    this.isSpaceNeeded = true;
  }

  hasSpaceFor(newBytes: number, reusableBytes: number): boolean {
    return this.spareBytes + reusableBytes - newBytes >= 0;
  }

  append(_: unknown, records: readonly LogRecord[]): void {
    for (const record of records) if (isSticky(record.kind)) this.carried.set(record.kind, record);
  }

  /** While it is set, nothing that is written becomes durable. */
  flushGate: Promise<void> | undefined;

  async flush(): Promise<void> {
    await this.flushGate;
    if (this.error !== undefined) throw this.error;
  }

  whenDurable(flushed: FlushCallback): void {
    void this.flush().then(() => flushed(undefined), flushed);
  }

  trim(_: unknown, upTo: LogIndex): void {
    this.trims.push(upTo);
  }

  repaired(): void {
    this.repairs++;
  }

  oldestOpenMs(): number {
    return 0;
  }

  async close(): Promise<void> {
    return undefined;
  }

  /** The last result of `recovered`. */
  given: readonly LogRecord[] = [];

  /** Returns the records as a real log does: their bodies can be read only until the group trims its log. */
  recovered(records: readonly LogRecord[]): readonly LogRecord[] {
    const { trims } = this;
    const before = trims.length;
    this.given = records.map((record) => ({
      ...record,
      get body() {
        if (trims.length === before) return record.body;
        throw new AssertionError("a record is read before its log is trimmed");
      },
    }));
    return this.given;
  }
}

/** A machine whose `restore` can wait for `go`, or fail. */
class SlowMachine extends AppendMachine {
  go: (() => void) | undefined;
  isSlow = false;
  fails = false;
  /** The number of slices per command; 0: it is applied in one step. */
  slices = 0;
  /** How many more times `restore` fails with a full disk. */
  fullTimes = 0;
  open = 0;

  applyInSlices(command: Uint8Array): Steps<Appended> | undefined {
    const { slices } = this;
    if (slices === 0) return undefined;
    const apply = (): Appended => this.apply(command);
    return (function* () {
      for (let slice = 1; slice < slices; slice++) yield;
      return apply();
    })();
  }

  override async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    if (this.isSlow) {
      await new Promise<void>((resolve) => {
        this.go = resolve;
      });
    }
    if (this.fails) throw new AlthingError("DATA_CORRUPT", "Cannot restore: broken");
    if (this.fullTimes > 0) {
      this.fullTimes--;
      for await (const _ of chunks) throw new AlthingError("DISK_FULL", "Cannot restore: no space");
    }
    await super.restore(chunks);
  }

  /** Snapshots return their chunks only after this. */
  chunkGate: Promise<void> | undefined;

  /** True: too many snapshots are open. */
  isSaturated = false;

  override snapshot(): ReturnType<AppendMachine["snapshot"]> {
    if (this.isSaturated) throw new AlthingError("GROUP_OVERLOADED", "Cannot open a snapshot: too many are being read");
    const inner = super.snapshot();
    const gate = this.chunkGate;
    this.open++;
    return {
      async *chunks() {
        await gate;
        yield* inner.chunks();
      },
      close: () => {
        this.open--;
      },
    };
  }
}

export class Rig {
  readonly clock = new ManualClock();
  readonly disk = new FakeDisk();
  readonly network = new FakeNetwork();
  readonly observer = new FakeObserver();
  readonly wal = new FakeWal();
  readonly machine = new SlowMachine();
  readonly fatal: unknown[] = [];
  /** Frames that were sent to node 2. */
  readonly sent: PeerFrame[] = [];
  #core: ScriptedCore | undefined;
  #group: Group<Appended, number, readonly number[]> | undefined;
  #two: Peers | undefined;

  get core(): ScriptedCore {
    if (this.#core === undefined) throw new Error("not open");
    return this.#core;
  }

  get group(): Group<Appended, number, readonly number[]> {
    if (this.#group === undefined) throw new Error("not open");
    return this.#group;
  }

  async open(
    options: {
      records?: readonly LogRecord[];
      damage?: readonly WalDamage[];
      bootstrap?: Configuration;
      self?: GroupSettings["self"];
      limits?: Partial<GroupSettings["limits"]>;
      retainsLog?: () => boolean;
      /** Sets what the log has after the checkpoint. */
      prepare?: (core: ScriptedCore) => void;
    } = {},
  ): Promise<this> {
    const { clock, disk, network, observer } = this;
    const { prepare } = options;
    const ports = { clock, disk, network, observer, kernels: fakeKernels, random: fakeRandom(5) };
    const peers = new Peers(ports, {
      clusterId: 1,
      nodeId: nodeId(1),
      incarnation: incarnation(100),
      consensus: "raft",
      enrolment: enrolled,
    });
    await peers.listen("n1");
    this.#two = new Peers(
      { ...ports, random: fakeRandom(6) },
      { clusterId: 1, nodeId: nodeId(2), incarnation: incarnation(200), consensus: "raft", enrolment: enrolled },
    );
    this.#two.register(GROUP, {
      frame: (_, frame) => void this.sent.push(frame),
      connected: () => undefined,
      disconnected: () => undefined,
      foreign: () => undefined,
    });
    this.#two.onStream(GROUP, StreamKind.snapshots, (_, stream) =>
      receiveChunks(stream, async (chunk) => void this.sent.push(chunk)),
    );
    await this.#two.listen("n2");
    this.#group = await Group.open(ports, {
      group: GROUP,
      directory: "group",
      nodeId: nodeId(1),
      incarnation: incarnation(100),
      machine: this.machine,
      core: (_, recovered) => {
        this.#core = new ScriptedCore(recovered.start);
        prepare?.(this.#core);
        return this.#core;
      },
      wal: this.wal,
      records: this.wal.recovered(options.records ?? []),
      damage: options.damage ?? [],
      peers,
      bootstrap: options.bootstrap ?? configuration,
      self: options.self ?? { name: "", clientUrls: [] },
      priority: 0,
      retainsLog: options.retainsLog,
      limits: { ...defaultLimits, dirtyBytesMax: 10, ...options.limits },
      timings: defaultTimings,
      snapshotBytesPerSecond: 10_000,
      lag: noLag,
      fatal: (error) => void this.fatal.push(error),
    });
    await clock.advance(50);
    return this;
  }

  /** Node 2 dials this node, which may not know the address of node 2. */
  async meet(): Promise<void> {
    this.#two?.setPeers([{ id: nodeId(1), address: "n1", incarnation: 100 }]);
    await this.clock.advance(50);
  }

  /** Node 2 sends a frame. */
  async receive(frame: PeerFrame): Promise<void> {
    this.#two?.send(nodeId(1), GROUP, frame);
    await this.clock.advance(2);
  }

  /** Node 2, as the leader, sends a message for which the core returns these effects. */
  async lead(effects: Partial<Effects>): Promise<void> {
    this.core.commit = effects.committed?.at(-1)?.index ?? this.core.commit;
    this.core.on("message", effects);
    await this.receive({ type: "consensus", frame: utf8("x") });
  }

  async commit(...entries: LogRecord[]): Promise<void> {
    await this.lead({ committed: entries });
  }
}

export function command(index: number, ...values: number[]): LogRecord {
  const parts = [encodePart({ type: "open-session", nonce: index })];
  const commands = values.map((value) => appendCommand(1, value));
  parts.push(encodePart({ type: "commands", session: sessionId(index), first: 1, resultsBelow: 1, commands }));
  const body = concatBytes(parts);
  return { kind: RecordKind.command, index: logIndex(index), term: term(1), chain: 0, body, bodyCrc: 0 };
}

/** A snapshot with the list 1 = [70, 71] at index 9, as the leader would send it. */
export async function offerAt9(
  at: Configuration = configuration,
  leaving: readonly PeerAddress[] = [],
): Promise<{ offer: PeerFrame; chunk: PeerFrame }> {
  const machine = new AppendMachine();
  machine.apply(appendCommand(1, 70));
  machine.apply(appendCommand(1, 71));
  const replica = new GroupReplica(machine, { sessionsMax: 10 });
  for (let index = 1; index <= 9; index++) {
    replica.apply({ ...command(index), kind: RecordKind.noop });
  }
  const start: LogStart = { index: logIndex(9), term: term(1), chain: 0, configuration: at };
  const parts: Uint8Array[] = [];
  for await (const part of machine.snapshot().chunks()) parts.push(part);
  const bytes = concatBytes(parts);
  return {
    offer: { type: "snapshot-offer", snapshot: 3, term: term(1), start, meta: replica.encodeMeta(start, leaving) },
    chunk: { type: "snapshot-chunk", snapshot: 3, offset: 0, crc: fakeKernels.crc32(bytes), last: true, bytes },
  };
}

export const progressOf = (rig: Rig): readonly string[] =>
  rig.sent.flatMap((frame) => (frame.type === "snapshot-progress" ? [frame.state] : []));
