/**
 * Detects that a node runs on an old copy of its data directory, such as a disk snapshot
 * (design/storage.md#old-copies).
 * Owns    reporting this node's watermark (how far its WAL is durable) to its peers; storing theirs; stopping the node.
 * Leaves  returning a peer's watermark in the hello to `group/peers/handshake.ts`.
 *
 * watermarks/never-falls. The watermark of a data directory never falls, because a crash loses no synced record, and a
 *     directory that has lost its log gets a new incarnation. So if a peer returns a higher watermark than the node has
 *     now, the node has lost records that it may have acknowledged. A node reports only once it has joined: before
 *     that, a lost log looks like a new one, and keeps its incarnation.
 * watermarks/checked-by-owner. A watermark has the incarnation and a checksum, and only its owner reads it. So damage
 *     on a peer's disk can prevent a detection, but cannot stop an intact node.
 * watermarks/old-copy-stops. The node rejects that peer, writes the file `outdated`, and stops. It does not start while
 *     that file exists, because it might meet only peers that do not know. It deletes nothing: if all nodes were
 *     started from snapshots of different times, only the operator can choose which data to keep.
 * watermarks/failed-disk. If the disk fails while the file is stored, the node stops, as after a failed sync of its
 *     log. A full disk, or a lack of file descriptors, only postpones the file.
 *
 * Example: entry 9 is committed on n1 and n2, while n3 is down. n3 has stored n2's watermark 500.
 *   1. n1 fails, and n2's disk is reverted to a snapshot with watermark 300, which lacks entry 9.
 *   2. n2 and n3 start. Together they would elect a leader without entry 9.
 *   3. n3's hello returns 500, so n2 stops before it has voted. The cluster waits for n1.
 */
import { ByteReader, BytesError, ByteWriter, equalBytes, fromUtf8, utf8 } from "../base/bytes.ts";
import { Deferred } from "../base/deferred.ts";
import { AlthingError, hasCode } from "../base/errors.ts";
import type { NodeId } from "../base/ids.ts";
import { Rotation } from "../base/rotation.ts";
import { ignoreOperatingError } from "../group/ignore-operating-error.ts";
import { WATERMARK_BYTES, type WatermarkKeeper } from "../group/peers/hello.ts";
import type { Peers } from "../group/peers/peers.ts";
import { BackgroundTask, type StepResult } from "../ports/background-task.ts";
import type { Disk } from "../ports/disk.ts";
import type { Ports } from "../ports/ports.ts";
import type { Identity } from "./data-directory.ts";
import { isTransientDiskError, readSmallFile, replaceFile } from "./small-files.ts";

const FILE = "watermarks";
const OUTDATED_FILE = "outdated";
const FILE_BYTES_MAX = 1024 * 1024;
const REPORT_MS = 1_000;
/** Each report goes to this many peers, in turn, so that the idle traffic does not grow with the cluster. */
const PEERS_PER_REPORT = 4;
const REPORTS_PER_STORE = 10;
const CHECKED_BYTES = WATERMARK_BYTES - 4;

interface OwnLog {
  readonly identity: { readonly current: Pick<Identity, "incarnation" | "joined"> };
  readonly wal: { readonly watermark: number };
}

export class Watermarks implements WatermarkKeeper {
  readonly #ports: Ports;
  readonly #own: OwnLog;
  readonly #ofPeers: Map<number, Uint8Array>;
  readonly #turns = new Rotation();
  readonly #failed = new Deferred<AlthingError>();
  #task: BackgroundTask | undefined;
  #marking: Promise<void> | undefined;
  #reports = 0;
  #isStored = true;

  static async open(ports: Ports, own: OwnLog): Promise<Watermarks> {
    const bytes = await readSmallFile(ports.disk, FILE, FILE_BYTES_MAX);
    return new Watermarks(ports, own, decodeFile(bytes ?? new Uint8Array(0)));
  }

  private constructor(ports: Ports, own: OwnLog, ofPeers: Map<number, Uint8Array>) {
    this.#ports = ports;
    this.#own = own;
    this.#ofPeers = ofPeers;
  }

  /** Resolves with the reason why the node must stop (watermarks/old-copy-stops, watermarks/failed-disk). */
  get failed(): Promise<AlthingError> {
    return this.#failed.promise;
  }

  reportTo(peers: Pick<Peers, "connected" | "bootIdOf" | "sendWatermark">): void {
    // What each process was sent. It is repeated now and then, because a broken connection may have lost it.
    const reported = new Map<NodeId, string>();
    const step = async (): Promise<StepResult> => {
      const watermark = this.#encodeOwn();
      const recipients = this.#own.identity.current.joined ? peers.connected : []; // watermarks/never-falls
      for (const id of this.#turns.take(recipients, PEERS_PER_REPORT)) {
        const report = `${peers.bootIdOf(id)} ${this.#own.wal.watermark}`;
        if (reported.get(id) !== report) peers.sendWatermark(id, watermark);
        reported.set(id, report);
      }
      if (++this.#reports % REPORTS_PER_STORE !== 0) return "idle";
      reported.clear();
      await this.#store().catch((error: unknown) => {
        if (isTransientDiskError(error) || !hasCode(error, "DISK_FAILED")) throw error;
        this.#failed.resolve(error); // watermarks/failed-disk
      });
      return "idle";
    };
    this.#task = new BackgroundTask(this.#ports, { name: "watermarks", intervalMs: REPORT_MS, isAligned: true, step });
  }

  of(peer: NodeId): Uint8Array | undefined {
    return this.#ofPeers.get(peer);
  }

  keep(peer: NodeId, watermark: Uint8Array): void {
    const known = this.#ofPeers.get(peer);
    if (known !== undefined && equalBytes(known, watermark)) return;
    this.#ofPeers.set(peer, new Uint8Array(watermark));
    this.#isStored = false;
  }

  /** watermarks/never-falls */
  isOutdated(peer: NodeId, returned: Uint8Array): boolean {
    const [reported, now] = [this.#decodeOwn(returned), this.#own.wal.watermark];
    if (reported === undefined || reported <= now) return false;
    this.#marking ??= this.#stop(`its log ends at record ${now}, and node ${peer} has seen it at record ${reported}`);
    return true;
  }

  async close(): Promise<void> {
    await this.#task?.close();
    await this.#marking;
    await this.#store().catch(ignoreOperatingError); // the older watermarks remain valid
  }

  /** watermarks/old-copy-stops */
  async #stop(evidence: string): Promise<void> {
    try {
      await replaceFile(this.#ports.disk, OUTDATED_FILE, utf8(`${evidence}\n`)).catch(ignoreOperatingError);
    } finally {
      this.#failed.resolve(outdated(evidence));
    }
  }

  async #store(): Promise<void> {
    if (this.#isStored) return;
    const out = new ByteWriter();
    for (const [id, watermark] of this.#ofPeers) out.varint(id).raw(watermark);
    this.#isStored = true;
    try {
      await replaceFile(this.#ports.disk, FILE, out.finish());
    } catch (error) {
      this.#isStored = false;
      throw error;
    }
  }

  #encodeOwn(): Uint8Array {
    const { identity, wal } = this.#own;
    const checked = new ByteWriter(CHECKED_BYTES).u53(identity.current.incarnation).u53(wal.watermark).finish();
    return new ByteWriter(WATERMARK_BYTES).raw(checked).u32(this.#ports.kernels.crc32(checked)).finish();
  }

  /** watermarks/checked-by-owner. Undefined: it is damaged, or that of another data directory. */
  #decodeOwn(bytes: Uint8Array): number | undefined {
    const checked = bytes.subarray(0, CHECKED_BYTES);
    if (new ByteReader(bytes, CHECKED_BYTES).u32() !== this.#ports.kernels.crc32(checked)) return undefined;
    const input = new ByteReader(checked);
    return input.u53() === this.#own.identity.current.incarnation ? input.u53() : undefined;
  }
}

/** watermarks/old-copy-stops. Fails with GROUP_DAMAGED. */
export async function requireNotOutdated(disk: Disk): Promise<void> {
  const evidence = await readSmallFile(disk, OUTDATED_FILE, FILE_BYTES_MAX);
  if (evidence !== undefined) throw outdated(fromUtf8(evidence).trim());
}

function outdated(evidence: string): AlthingError {
  const why = `it is an old copy, or its disk has lost synced writes (${evidence}); no data was deleted`;
  const next =
    "start the node with its current data directory, or with an empty one if a majority of the nodes have theirs; otherwise run `althing recover` on the node with the newest data";
  return new AlthingError("GROUP_DAMAGED", `Cannot use the data directory: ${why}`, { details: { next } });
}

function decodeFile(bytes: Uint8Array): Map<number, Uint8Array> {
  const input = new ByteReader(bytes);
  const ofPeers = new Map<number, Uint8Array>();
  try {
    while (input.remaining > 0) ofPeers.set(input.varint(), input.raw(WATERMARK_BYTES));
  } catch (error) {
    if (!(error instanceof BytesError)) throw error; // the peers report again (watermarks/checked-by-owner)
  }
  return ofPeers;
}
