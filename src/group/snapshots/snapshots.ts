/**
 * Snapshots between nodes: sends one to a replica that needs entries that are trimmed here, and installs incoming ones.
 * Leaves  offers, chunks, pacing and resuming to `snapshot-transfer.ts`.
 *
 * transfer/log-retained. A follower that receives a snapshot also needs the entries after it. If they were trimmed
 *     during the transfer, it would need another snapshot, and then another. So the log is retained from the snapshot's
 *     index while the snapshot is sent. After that it is retained until the follower has caught up, but at most for as
 *     long as the transfer took (and at least 10 s): a slower follower would never catch up.
 * transfer/connected-only. No transfer starts to a node that is not connected. It would pin a view of the state and the
 *     log after it, and the node would get an unnecessarily old state when it returned.
 */
import { assert } from "../../base/assert.ts";
import { type Backoff, backoffMs } from "../../base/backoff.ts";
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { hasCode } from "../../base/errors.ts";
import type { LogIndex, NodeId } from "../../base/ids.ts";
import type { Applier } from "../applier.ts";
import type { CoreDriver } from "../driver.ts";
import { isPlausibleOffer } from "../log-point-check.ts";
import type { MemberTracker } from "../members/member-tracker.ts";
import type { PeerFrame } from "../peers/frames.ts";
import type { GroupReplica } from "../replica.ts";
import type { Proposer } from "../requests/proposer.ts";
import type { Reads } from "../requests/reads.ts";
import { retryWhileDiskFull } from "../retry-while-disk-full.ts";
import type { MachineSnapshot } from "../state-machine.ts";
import { StreamKind } from "../streams/peer-streams.ts";
import { type Checkpoints, walTrimIndex } from "./checkpoints.ts";
import { receiveChunks } from "./chunk-channel.ts";
import { type Offer, type SnapshotInstall, SnapshotReceiver, SnapshotSender } from "./snapshot-transfer.ts";

const SNAPSHOT_RETRY_MS = 250;
/** After each transfer that the receiver rejects midway. Such an attempt fills its disk again. */
const REJECTED_BACKOFF: Backoff = { initialDelayMs: SNAPSHOT_RETRY_MS, maxDelayMs: 30_000, factor: 2 };
/** transfer/log-retained: the minimum time allowed for catching up. */
const FOLLOW_UP_MS = 10_000;

type SnapshotFrame = Extract<PeerFrame, { type: "snapshot-offer" | "snapshot-chunk" | "snapshot-progress" }>;

interface Transfer {
  readonly sender: SnapshotSender;
  readonly start: LogIndex;
  readonly sinceMs: number;
  ended: Promise<void>;
}

/** The components that a new state affects. */
export interface SnapshotsPort<Result> {
  readonly replica: GroupReplica<Result, unknown, unknown>;
  readonly applier: Applier;
  readonly checkpoints: Checkpoints;
  readonly members: MemberTracker;
  readonly reads: Reads;
  /** For this node's pending commands: the sessions of the new state have their results. */
  readonly proposer: Pick<Proposer<Result>, "restored">;
}

export class Snapshots<Result> {
  readonly #driver: CoreDriver;
  readonly #port: SnapshotsPort<Result>;
  readonly #receiver: SnapshotReceiver;
  readonly #transfers = new Map<NodeId, Transfer>();
  /** Followers that installed a snapshot at `start` and still lack later entries (transfer/log-retained). */
  readonly #followUps = new Map<NodeId, { readonly start: LogIndex; readonly untilMs: number }>();
  /** How many consecutive transfers each peer has rejected midway. */
  readonly #rejections = new Map<NodeId, number>();
  #nextId = 1;

  constructor(driver: CoreDriver, port: SnapshotsPort<Result>) {
    this.#driver = driver;
    this.#port = port;
    const { ports, settings } = driver;
    this.#receiver = new SnapshotReceiver(ports, {
      directory: settings.directory,
      accepts: (from, offer) => this.#accepts(from, offer),
      install: (snapshot) => this.#install(snapshot),
      send: (to, frame) => void driver.send(to, frame),
    });
    settings.peers.onStream(settings.group, StreamKind.snapshots, (from, stream) =>
      receiveChunks(stream, (chunk) => this.#receive(from, chunk)),
    );
  }

  /** transfer/newer-from-leader. */
  #accepts(from: NodeId, { term, start }: Offer): boolean {
    const { core, closed } = this.#driver;
    if (closed || start.index <= core.commit) return false;
    return core.snapshotsFrom === "anyone" || (from === core.leader && term === core.term);
  }

  handle(from: NodeId, frame: SnapshotFrame): void {
    if (frame.type === "snapshot-progress") {
      this.#transfers.get(from)?.sender.onProgress(frame);
      return;
    }
    if (frame.type === "snapshot-offer" && !isPlausibleOffer(this.#driver, from, frame)) {
      this.#driver.send(from, { type: "snapshot-progress", snapshot: frame.snapshot, offset: 0, state: "rejected" });
      return;
    }
    void this.#receive(from, frame);
  }

  async #receive(from: NodeId, frame: Exclude<SnapshotFrame, { type: "snapshot-progress" }>): Promise<void> {
    if (this.#driver.closed) return;
    try {
      await this.#receiver.handle(from, frame);
    } catch (error) {
      this.#driver.failed(error);
    }
  }

  /** Called by housekeeping. */
  discardAbandoned(): void {
    this.#receiver.discardAbandoned().catch((error: unknown) => this.#driver.failed(error));
  }

  /** transfer/log-retained: the index up to which the log may be trimmed, at most `target`. */
  trimmable(target: LogIndex): LogIndex {
    let upTo = target;
    for (const { start } of this.#transfers.values()) if (start < upTo) upTo = start;
    if (this.#followUps.size === 0) return upTo;
    const { core, ports } = this.#driver;
    const matches = new Map(core.status().peers.map(({ peer, match }) => [peer, match]));
    for (const [peer, { start, untilMs }] of this.#followUps) {
      const match = matches.get(peer);
      const needed = match === undefined || match < start ? start : match;
      const isOver = match === undefined || needed >= target || ports.clock.monotonicMs() > untilMs;
      if (isOver) this.#followUps.delete(peer);
      else if (needed < upTo) upTo = needed;
    }
    return upTo;
  }

  get isIdle(): boolean {
    return this.#transfers.size === 0 && this.#receiver.isIdle;
  }

  get isReceiving(): boolean {
    return !this.#receiver.isIdle;
  }

  /** Sends a snapshot to a follower that needs entries that are trimmed here. */
  send(peer: NodeId): void {
    if (this.#transfers.has(peer) || this.#driver.closed) return;
    const { replica, applier, members } = this.#port;
    const { core, ports, settings } = this.#driver;
    if (applier.isComplete && applier.isMidEntry) {
      const maySend = (): boolean => this.#driver.isLeader || core.snapshotsFrom === "anyone";
      applier
        .entryEnded()
        .then(() => (maySend() ? this.send(peer) : undefined))
        .catch((error: unknown) => settings.fatal(error));
      return;
    }
    const snapshot = this.#openSnapshot(peer);
    if (snapshot === undefined) {
      const index = replica.applied;
      this.#driver.timer(SNAPSHOT_RETRY_MS, () => this.#driver.step({ type: "snapshot-sent", peer, index, ok: false }));
      return; // the core will request it again
    }
    const start = core.startAt(replica.applied);
    assert(start !== undefined, "checkpoint/only-applied: the applied point is in the log", {
      applied: replica.applied,
    });
    const meta = replica.encodeMeta(start, members.leaving(start.configuration));
    const id = ports.random.below(0x1_0000_0000) * 0x10_0000 + (this.#nextId++ % 0x10_0000);
    const sender = new SnapshotSender(ports.clock, {
      id,
      term: core.term,
      source: { start, meta, chunks: () => snapshot.chunks(), close: () => snapshot.close() },
      bytesPerSecond: settings.snapshotBytesPerSecond,
      crc32: (bytes) => ports.kernels.crc32(bytes),
      send: (frame) => this.#driver.send(peer, frame),
      openStream: () => settings.peers.openStream(peer, settings.group, StreamKind.snapshots, EMPTY_BYTES),
      queuedBytes: () => settings.peers.bufferedBytes(peer),
    });
    const sinceMs = ports.clock.monotonicMs();
    const sending: Transfer = { sender, start: start.index, sinceMs, ended: Promise.resolve() };
    this.#transfers.set(peer, sending);
    const { group } = settings;
    ports.observer.observe({ type: "snapshot-sending", group, to: peer, index: start.index });
    sending.ended = sender
      .run()
      .catch((error: unknown) => {
        // CLOSED: the node is closing. The host may contain another error, and the node's other groups then need
        // the slot.
        if (!hasCode(error, "CLOSED")) settings.fatal(error);
        return false;
      })
      .then((ok) => this.#sent(peer, sending, ok))
      .catch((error: unknown) => settings.fatal(error));
  }

  /** Opens a snapshot and acquires a slot for sending it. Undefined: not possible now. */
  #openSnapshot(peer: NodeId): MachineSnapshot | undefined {
    const { replica, applier } = this.#port;
    const { group, peers } = this.#driver.settings;
    if (!applier.isComplete) return undefined; // this node's own state is being replaced
    if (!peers.isConnected(peer)) return undefined; // transfer/connected-only
    if (this.#driver.pausedPeers.includes(peer)) return undefined;
    if (!peers.snapshotSlots.acquire(peer, group)) return undefined; // transfer/limited-concurrency
    try {
      return replica.machine.snapshot();
    } catch (error) {
      peers.snapshotSlots.release(peer, group);
      if (hasCode(error, "GROUP_OVERLOADED")) return undefined;
      throw error;
    }
  }

  #sent(peer: NodeId, { sender, start: index, sinceMs }: Transfer, ok: boolean): void {
    const { ports, settings } = this.#driver;
    const nowMs = ports.clock.monotonicMs();
    this.#transfers.delete(peer);
    if (ok) this.#followUps.set(peer, { start: index, untilMs: nowMs + Math.max(FOLLOW_UP_MS, nowMs - sinceMs) });
    settings.peers.snapshotSlots.release(peer, settings.group);
    ports.observer.observe({ type: "snapshot-sent", group: settings.group, to: peer, index, ok });
    if (this.#driver.closed) return;
    const notify = (): void => void this.#driver.step({ type: "snapshot-sent", peer, index, ok });
    const rejections = sender.isRejectedMidway ? (this.#rejections.get(peer) ?? 0) + 1 : 0;
    if (rejections === 0) this.#rejections.delete(peer);
    else this.#rejections.set(peer, rejections);
    if (ok) return notify();
    this.#driver.timer(backoffMs(REJECTED_BACKOFF, Math.max(1, rejections)), notify); // the core then requests another
  }

  async #install(snapshot: SnapshotInstall): Promise<void> {
    const { replica, applier, checkpoints, members, reads, proposer } = this.#port;
    const { core, ports, settings } = this.#driver;
    // If the installation fails, the applier stays paused: the partial state must not be changed, read or saved.
    const wasComplete = applier.isComplete;
    applier.pause();
    await checkpoints.idle();
    if (snapshot.start.index <= core.commit) {
      if (!wasComplete) return; // an entry or an installation has failed halfway
      this.#resumeApplying(); // entries have overtaken the snapshot, and the applied state must never regress
      reads.replaced();
      return;
    }
    await this.#restore(snapshot);
    const { start, leaving } = replica.restoreMeta(snapshot.meta);
    const onDelay = (): void => this.#receiver.installDelayed();
    await checkpoints.writeWithRetry(snapshot.meta, onDelay); // before the WAL drops the log that it replaces
    checkpoints.replaced(start.index);
    members.learn(start.configuration, leaving);
    applier.forget(start.index);
    ports.observer.observe({ type: "snapshot-installed", group: settings.group, index: start.index });
    this.#resumeApplying();
    const { sessions } = replica;
    proposer.restored(
      (id) => (sessions.has(id) ? sessions.last(id) : undefined),
      (id, sequence) => sessions.result(id, sequence),
      replica.applied,
      ports.clock.monotonicMs(),
    );
    this.#driver.step({ type: "installed", start: snapshot.start });
    settings.wal.trim(settings.group, walTrimIndex(snapshot.start.index));
    reads.replaced();
  }

  /** Replaces the state. On a full disk, reports that and retries; each attempt removes what the last one wrote. */
  #restore(snapshot: SnapshotInstall): Promise<void> {
    const { ports, settings } = this.#driver;
    const wait = (): void => {
      this.#receiver.installDelayed();
      const why = "the disk is full";
      ports.observer.observe({ type: "snapshot-delayed", level: "warn", group: settings.group, why });
    };
    return retryWhileDiskFull(this.#driver, wait, () => this.#port.replica.machine.restore(snapshot.chunks()));
  }

  #resumeApplying(): void {
    this.#port.applier.resume();
    this.#port.reads.installEnded();
    this.#driver.scheduleBatch();
  }

  /** Called when this node loses leadership. */
  leadershipLost(): void {
    if (this.#driver.core.snapshotsFrom === "leader") this.#stopSending();
  }

  #stopSending(): void {
    for (const { sender } of this.#transfers.values()) sender.stop();
  }

  async close(): Promise<void> {
    this.#stopSending();
    await Promise.all([...this.#transfers.values()].map(({ ended }) => ended)); // each has a snapshot of the state open
    await this.#receiver.close();
  }
}
