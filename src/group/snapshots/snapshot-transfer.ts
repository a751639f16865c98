/**
 * Sends a snapshot from one node to another in chunks.
 * Owns    the sender, one per follower (window, pacing, resuming); the receiver, one per group (it writes a file first,
 *         and then replaces the state).
 * Leaves  the transport of chunks, and how many may be in flight, to `chunk-channel.ts`.
 *
 * The sender first offers the snapshot: its log index and all state except the machine's. Then it sends chunks, each
 * with its offset and CRC. The receiver acknowledges the offset up to which it has all bytes.
 *
 * transfer/verify-then-install. The receiver replaces its state only when every chunk is on its disk and has the right
 *     checksum.
 * transfer/newer-from-leader. A snapshot is accepted only if it goes beyond the local commit index, and only from a
 *     node that may send one: in Raft, the leader of the current term.
 * transfer/full-disk-rejects. A full disk is not an error: the snapshot is rejected, its file is removed, and the
 *     sender retries later.
 * transfer/no-preemption. If several nodes may send (Paxos), a transfer in progress is not replaced by another node's
 *     offer. Otherwise two senders could interrupt each other forever.
 * transfer/wait-for-install. A receiver that has all bytes may need minutes to install them. It reports this when
 *     polled, and the sender waits and retains the log after the snapshot. Otherwise the next snapshot would be too
 *     late as well.
 * transfer/no-leftover-file. An unfinished transfer leaves no file behind, whichever side fails.
 * transfer/install-repeatable. A machine may delete its last checkpoint to make room for the snapshot. So the file has
 *     the layout of a checkpoint file, and is durable from before the installation until the next checkpoint is. After
 *     a crash in between, the installation is repeated from it. Otherwise the replica would have lost its state and
 *     could not vote, and crashes alone could leave a group without a quorum.
 *
 * Example: n1 is the leader, and its log begins after entry 500. n3 was down, and its log ends at entry 120.
 *   1. n1 offers snapshot 7, which ends at entry 800. n3 responds: "I have 0 bytes".
 *   2. n1 sends chunks, of which at most 8 are unacknowledged. n3 writes each to a file and responds with its offset.
 *   3. The connection breaks after 90 %. n1 offers snapshot 7 again, n3 responds "I have 45 MB", and n1 resumes there.
 *      Had n3 restarted meanwhile, it would have discarded the file, and would get a new snapshot from the beginning.
 *   4. n3 has the last chunk, replaces its state, and responds "done". n1 sends the entries from 801 on.
 */
import { assert } from "../../base/assert.ts";
import { AlthingError, hasCode } from "../../base/errors.ts";
import type { NodeId, Term } from "../../base/ids.ts";
import type { LogStart } from "../../consensus/contract/core.ts";
import { type Clock, sleep } from "../../ports/clock.ts";
import type { DiskFile } from "../../ports/disk.ts";
import type { Ports } from "../../ports/ports.ts";
import type { PeerFrame } from "../peers/frames.ts";
import type { StreamWriter } from "../streams/stream-writer.ts";
import { RecordReader, RecordWriter } from "./checkpoint-file.ts";
import { type Chunk, ChunkChannel } from "./chunk-channel.ts";

export type Offer = Extract<PeerFrame, { type: "snapshot-offer" }>;
type Progress = Extract<PeerFrame, { type: "snapshot-progress" }>;

export interface SnapshotSource {
  readonly start: LogStart;
  readonly meta: Uint8Array;
  chunks(): AsyncIterable<Uint8Array>;
  close(): void;
}

export interface SenderOptions {
  readonly id: number;
  readonly term: Term;
  readonly source: SnapshotSource;
  readonly bytesPerSecond: number;
  readonly crc32: (bytes: Uint8Array) => number;
  readonly send: (frame: PeerFrame) => boolean;
  /** Opens a stream for the chunks. Undefined: none can be opened now. */
  readonly openStream: () => StreamWriter | undefined;
  /** Bytes queued for the follower's connection. A chunk that is still queued there need not be resent. */
  readonly queuedBytes: () => number;
}

const WINDOW_CHUNKS = 8;
const RESPONSE_TIMEOUT_MS = 1_000;
const TRIES_MAX = 10;
const CONGESTED_BYTES = 512 * 1024;
/** How many response timeouts pass, on a connection that still has queued bytes, before a resend. */
const CONGESTED_WAITS = 10;
/** A sender retransmits after `RESPONSE_TIMEOUT_MS`. One that has sent nothing for this long has failed. */
const RECEIVER_TIMEOUT_MS = 3 * RESPONSE_TIMEOUT_MS;
/** transfer/no-leftover-file: after this time every sender has given up. */
const ABANDONED_MS = 2 * TRIES_MAX * RESPONSE_TIMEOUT_MS;

/** Sends one snapshot to one follower. */
export class SnapshotSender {
  readonly #clock: Clock;
  readonly #options: SenderOptions;
  readonly #channel: ChunkChannel;
  /** Unacknowledged chunks, retained for retransmission. */
  #window: { readonly offset: number; readonly bytes: Uint8Array; readonly last: boolean }[] = [];
  #acknowledged = -1;
  /** The follower's last reported offset. Below the first retained chunk: it restarted and lost the beginning. */
  #reported = 0;
  #responses = 0;
  #discardedBelow = 0;
  #state: "running" | "done" | "rejected" | "stopped" = "running";
  #wake: (() => void) | undefined;
  /** The last wait ended because the channel had capacity, not because of a response or a timeout. */
  #gotCapacity = false;

  constructor(clock: Clock, options: SenderOptions) {
    this.#clock = clock;
    this.#options = options;
    this.#channel = new ChunkChannel({
      openStream: options.openStream,
      sendFrame: options.send,
      onCapacity: () => {
        this.#gotCapacity = true;
        this.#wake?.();
      },
    });
  }

  get id(): number {
    return this.#options.id;
  }

  /** Sends the whole snapshot. True: the follower has installed it. */
  async run(): Promise<boolean> {
    const { source } = this.#options;
    try {
      if (!(await this.#offer())) return false;
      let offset = 0;
      let held: Uint8Array | undefined;
      for await (const chunk of source.chunks()) {
        if (held !== undefined) {
          if (!(await this.#push(offset, held, false))) return false;
          offset += held.length;
        }
        held = chunk;
      }
      if (!(await this.#push(offset, held ?? new Uint8Array(0), true))) return false;
      return await this.#waitUntil(() => this.#state === "done");
    } finally {
      source.close();
      if (this.#state === "running") this.#state = "stopped";
      if (this.#state === "done") this.#channel.end();
      else this.#channel.abort("the transfer has ended");
    }
  }

  /** The receiver stored a part and then gave up, usually because its disk is full. */
  get isRejectedMidway(): boolean {
    return this.#state === "rejected" && this.#acknowledged > 0;
  }

  onProgress(frame: Progress): void {
    if (frame.snapshot !== this.#options.id || this.#state !== "running") return;
    if (frame.state === "done") this.#state = "done";
    if (frame.state === "rejected") this.#state = "rejected";
    this.#acknowledged = Math.max(this.#acknowledged, frame.offset);
    this.#reported = frame.offset;
    this.#responses++;
    while (
      this.#window[0] !== undefined &&
      this.#window[0].offset + this.#window[0].bytes.length <= this.#acknowledged
    ) {
      if (this.#window[0].last) break; // the last chunk is acknowledged by `done` only
      this.#discardedBelow = this.#window[0].offset + this.#window[0].bytes.length;
      this.#window.shift();
    }
    this.#wake?.();
  }

  stop(): void {
    if (this.#state === "running") this.#state = "stopped";
    this.#wake?.();
  }

  async #offer(): Promise<boolean> {
    this.#sendOffer();
    return this.#waitUntil(() => this.#acknowledged >= 0);
  }

  async #push(offset: number, bytes: Uint8Array, last: boolean): Promise<boolean> {
    if (!(await this.#waitUntil(() => this.#mayPush))) return false;
    this.#window.push({ offset, bytes, last });
    this.#sendChunk(offset, bytes, last);
    await sleep(this.#clock, (bytes.length / this.#options.bytesPerSecond) * 1_000);
    return this.#state === "running" || this.#state === "done";
  }

  /**
   * A stream signals backpressure itself. Without one, frames of all groups, including heartbeats, may queue behind the
   * chunks. So on a connection with many queued bytes, only one chunk is sent at a time.
   */
  get #mayPush(): boolean {
    if (this.#channel.isFull) return false;
    const isCongested = this.#channel.streamedBytes === undefined && this.#options.queuedBytes() > CONGESTED_BYTES;
    return this.#window.length < (isCongested ? 1 : WINDOW_CHUNKS);
  }

  /** Waits for the condition, and resends offer and chunks if the follower times out. False: the transfer failed. */
  async #waitUntil(reached: () => boolean): Promise<boolean> {
    let responses = this.#responses;
    let waits = 0;
    for (let tries = 0; ;) {
      if (this.#state === "rejected" || this.#state === "stopped") return false;
      if (reached()) return true;
      const before = this.#acknowledged;
      this.#gotCapacity = false;
      await this.#waitForResponse();
      if (this.#gotCapacity) continue;
      const isInstalling = this.#isFullyReceived && this.#responses > responses; // transfer/wait-for-install
      responses = this.#responses;
      if (this.#state !== "running" || reached() || this.#acknowledged > before || isInstalling) {
        tries = 0;
        continue;
      }
      const isStreaming = (this.#channel.streamedBytes ?? 0) > 0 && !this.#isFullyReceived;
      const isInFlight = isStreaming || this.#options.queuedBytes() > 0;
      if (isInFlight && ++waits % CONGESTED_WAITS !== 0) continue;
      // A late response to an earlier offer proves nothing, so count only one that arrived after a retry.
      if (tries > 0 && this.#reported < this.#discardedBelow) return false;
      tries++;
      if (tries > TRIES_MAX) return false;
      if (tries > 1 || !this.#isFullyReceived) this.#sendOffer(); // the offer may be large
      if (isStreaming) continue; // an open stream loses nothing
      for (const chunk of this.#window) this.#sendChunk(chunk.offset, chunk.bytes, chunk.last);
    }
  }

  /** True if the follower has acknowledged the last byte. */
  get #isFullyReceived(): boolean {
    const newest = this.#window.at(-1);
    return newest?.last === true && this.#reported >= newest.offset + newest.bytes.length;
  }

  #waitForResponse(): Promise<void> {
    return new Promise((resolve) => {
      const wake = (): void => {
        timer.cancel();
        this.#wake = undefined;
        resolve();
      };
      const timer = this.#clock.timer(RESPONSE_TIMEOUT_MS, wake);
      this.#wake = wake;
    });
  }

  #sendOffer(): void {
    const { id, term, source, send } = this.#options;
    send({ type: "snapshot-offer", snapshot: id, term, start: source.start, meta: source.meta });
  }

  #sendChunk(offset: number, bytes: Uint8Array, last: boolean): void {
    const { id, crc32 } = this.#options;
    this.#channel.send({ type: "snapshot-chunk", snapshot: id, offset, crc: crc32(bytes), last, bytes });
  }
}

/** transfer/no-leftover-file: removes files that an earlier process left in a group's directory. */
export async function removeUnfinished({ disk }: Pick<Ports, "disk">, directory: string): Promise<void> {
  if ((await disk.list(directory)).includes(INCOMING)) await disk.remove(`${directory}/${INCOMING}`);
}

/**
 * transfer/install-repeatable: calls `install` with the snapshot that an earlier process left in a group's directory,
 * if there is one and it is complete and intact. Returns the snapshot's meta in that case.
 */
export async function reinstall(
  { disk, kernels }: Pick<Ports, "disk" | "kernels">,
  directory: string,
  install: (snapshot: Omit<SnapshotInstall, "start">) => Promise<void>,
): Promise<Uint8Array | undefined> {
  const file = await disk.open(`${directory}/${INCOMING}`, { create: false });
  if (file === undefined) return undefined;
  try {
    const meta = await verifiedMeta(new RecordReader(file, kernels));
    if (meta === undefined) return undefined;
    await install({ meta, chunks: () => chunksOf(new RecordReader(file, kernels)) });
    return meta;
  } finally {
    await file.close();
  }
}

/** True if `reinstall` would find a snapshot. Changes nothing. */
export async function hasCompleteSnapshot(ports: Pick<Ports, "disk" | "kernels">, directory: string): Promise<boolean> {
  return (await reinstall(ports, directory, async () => undefined)) !== undefined;
}

/** transfer/verify-then-install: reads the whole file. Undefined: it is incomplete or unreadable. */
async function verifiedMeta(reader: RecordReader): Promise<Uint8Array | undefined> {
  try {
    await reader.header();
    const meta = await reader.next();
    if (meta !== undefined) while ((await reader.next()) !== undefined);
    return meta;
  } catch (error) {
    if (error instanceof AlthingError) return undefined;
    throw error;
  }
}

async function* chunksOf(reader: RecordReader): AsyncGenerator<Uint8Array> {
  await reader.header();
  await reader.next(); // the meta
  yield* reader.chunks();
}

const INCOMING = "snapshot.in";

interface Incoming {
  readonly offer: Offer;
  readonly from: NodeId;
  readonly file: DiskFile;
  readonly writer: RecordWriter;
  offset: number;
  state: "receiving" | "installing";
  isDelayed: boolean;
  /** When the last frame arrived from the sender. */
  lastFrameMs: number;
}

export interface SnapshotInstall {
  readonly start: LogStart;
  readonly meta: Uint8Array;
  /** Each call starts from the first chunk. */
  chunks(): AsyncIterable<Uint8Array>;
}

export interface ReceiverOptions {
  readonly directory: string;
  readonly accepts: (from: NodeId, offer: Offer) => boolean;
  readonly install: (snapshot: SnapshotInstall) => Promise<void>;
  readonly send: (to: NodeId, frame: PeerFrame) => void;
}

/** Receives snapshots for one group, one at a time. */
export class SnapshotReceiver {
  readonly #ports: Pick<Ports, "clock" | "disk" | "kernels" | "observer">;
  readonly #options: ReceiverOptions;
  #incoming: Incoming | undefined;
  /** Frames are handled sequentially, so that writes to the file stay ordered. */
  #queue: Promise<void> = Promise.resolve();
  #queued = 0;

  constructor(ports: Pick<Ports, "clock" | "disk" | "kernels" | "observer">, options: ReceiverOptions) {
    this.#ports = ports;
    this.#options = options;
  }

  /** Rejects if the disk or the installation fails. The node must then stop. */
  handle(from: NodeId, frame: Offer | Chunk): Promise<void> {
    const current = this.#incoming;
    if (current?.state === "installing" && current.from === from && current.offer.snapshot === frame.snapshot) {
      // transfer/wait-for-install: respond now; in the queue the frame would wait until the installation has ended.
      if (!current.isDelayed) this.#progress(current, "receiving");
      return Promise.resolve();
    }
    if (this.#queued > 4 * WINDOW_CHUNKS) return Promise.resolve(); // the sender retransmits
    return this.#enqueue(() =>
      this.#rejectIfFull(from, frame.snapshot, () =>
        frame.type === "snapshot-offer" ? this.#offer(from, frame) : this.#chunk(from, frame),
      ),
    );
  }

  /**
   * The installation is waiting for disk space, for an unknown time. From now on the receiver does not respond
   * (transfer/wait-for-install), so the sender gives up and need not retain its log.
   */
  installDelayed(): void {
    if (this.#incoming !== undefined) this.#incoming.isDelayed = true;
  }

  /** transfer/no-leftover-file: until then, housekeeping must continue. */
  get isIdle(): boolean {
    return this.#incoming === undefined;
  }

  /** transfer/no-leftover-file: called by housekeeping. Rejects as `handle` does. */
  async discardAbandoned(): Promise<void> {
    if (!this.#isAbandoned) return;
    await this.#enqueue(async () => {
      if (this.#isAbandoned) await this.#discard();
    });
  }

  get #isAbandoned(): boolean {
    const current = this.#incoming;
    if (current?.state !== "receiving") return false;
    return this.#ports.clock.monotonicMs() - current.lastFrameMs > ABANDONED_MS;
  }

  #enqueue(work: () => Promise<void>): Promise<void> {
    this.#queued++;
    const result = this.#queue.then(work);
    const dequeue = (): void => {
      this.#queued--;
    };
    this.#queue = result.then(dequeue, dequeue);
    return result;
  }

  async close(): Promise<void> {
    await this.#queue;
    await this.#incoming?.file.close();
    this.#incoming = undefined;
  }

  /** transfer/full-disk-rejects. */
  async #rejectIfFull(from: NodeId, snapshot: number, work: () => Promise<void>): Promise<void> {
    try {
      await work();
    } catch (error) {
      if (!hasCode(error, "DISK_FULL") || this.#incoming?.state === "installing") throw error;
      this.#ports.observer.observe({ type: "snapshot-rejected", level: "warn", why: "the disk is full" });
      await this.#discard();
      this.#options.send(from, { type: "snapshot-progress", snapshot, offset: 0, state: "rejected" });
    }
  }

  async #discard(): Promise<void> {
    const incoming = this.#incoming;
    if (incoming === undefined) return;
    this.#incoming = undefined;
    await incoming.file.close();
    await this.#ports.disk.remove(incoming.file.path);
  }

  async #offer(from: NodeId, offer: Offer): Promise<void> {
    const current = this.#incoming;
    const nowMs = this.#ports.clock.monotonicMs();
    if (current?.offer.snapshot === offer.snapshot && current.from === from) {
      current.lastFrameMs = nowMs;
      this.#progress(current, "receiving"); // resume after the bytes that are here
      return;
    }
    if (!this.#options.accepts(from, offer) || this.#isBusy(from, nowMs)) {
      this.#options.send(from, { type: "snapshot-progress", snapshot: offer.snapshot, offset: 0, state: "rejected" });
      return;
    }
    await this.#discard();
    const { disk, kernels } = this.#ports;
    await disk.makeDirectory(this.#options.directory);
    const file = await disk.open(`${this.#options.directory}/${INCOMING}`, { create: true });
    if (file === undefined) throw new AlthingError("DISK_FAILED", "Cannot create the file for an incoming snapshot");
    const writer = new RecordWriter(file, kernels);
    const incoming: Incoming = {
      offer,
      from,
      file,
      writer,
      offset: 0,
      state: "receiving",
      isDelayed: false,
      lastFrameMs: nowMs,
    };
    this.#incoming = incoming; // from here on the file is removed, whatever happens
    await file.truncate(0);
    await writer.header();
    await writer.record(offer.meta);
    this.#progress(incoming, "receiving");
  }

  /** transfer/no-preemption. */
  #isBusy(from: NodeId, nowMs: number): boolean {
    const current = this.#incoming;
    if (current === undefined || current.from === from || !this.#options.accepts(current.from, current.offer))
      return false;
    return nowMs - current.lastFrameMs < RECEIVER_TIMEOUT_MS;
  }

  async #chunk(from: NodeId, chunk: Chunk): Promise<void> {
    const incoming = this.#incoming;
    if (incoming === undefined || incoming.offer.snapshot !== chunk.snapshot || incoming.from !== from) return;
    if (incoming.state !== "receiving") return;
    incoming.lastFrameMs = this.#ports.clock.monotonicMs();
    if (chunk.offset !== incoming.offset || this.#ports.kernels.crc32(chunk.bytes) !== chunk.crc) {
      this.#progress(incoming, "receiving"); // a duplicate, misplaced or corrupt chunk: respond with the current offset
      return;
    }
    await incoming.writer.record(chunk.bytes);
    incoming.offset += chunk.bytes.length;
    if (!chunk.last) {
      this.#progress(incoming, "receiving");
      return;
    }
    await incoming.writer.end();
    await this.#finish(incoming);
  }

  async #finish(incoming: Incoming): Promise<void> {
    const { offer, from, file } = incoming;
    if (!this.#options.accepts(from, offer)) {
      this.#progress(incoming, "rejected"); // entries have overtaken it during the transfer
      await this.#discard();
      return;
    }
    const { disk, kernels } = this.#ports;
    await file.sync();
    await disk.syncDirectory(this.#options.directory); // transfer/install-repeatable
    incoming.state = "installing";
    this.#progress(incoming, "receiving"); // transfer/wait-for-install
    const chunks = (): AsyncIterable<Uint8Array> => chunksOf(new RecordReader(file, kernels));
    await this.#options.install({ start: offer.start, meta: offer.meta, chunks });
    this.#progress(incoming, "done");
    await file.close();
    await disk.remove(file.path);
    assert(this.#incoming === incoming, "one snapshot at a time");
    this.#incoming = undefined;
  }

  #progress(incoming: Incoming, state: Progress["state"]): void {
    const { snapshot } = incoming.offer;
    this.#options.send(incoming.from, { type: "snapshot-progress", snapshot, offset: incoming.offset, state });
  }
}
