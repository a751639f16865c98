/**
 * Buffers the writes to one file, and stores them in batches. A batch is one transaction. Full batches are sent
 * concurrently; a partial one is sent by `drain`, after a second, or when memory is short.
 *
 * write-back/ordered. A batch starts after every earlier one that it overlaps. A batch that appends or carries
 *     attributes starts after all earlier ones, and before all later ones.
 * write-back/no-silent-loss. If a batch fails, the batches that have not started are discarded, and the failure is
 *     reported before `drain` resolves.
 * write-back/bounded. The buffers of all files exceed their limit by at most one batch.
 *
 * Example: `tar` creates a file, writes it, and sets its times, owner and mode. The attributes join the open batch, so
 * `close` stores everything in one transaction.
 */
import { assert } from "../base/assert.ts";
import { Deferred } from "../base/deferred.ts";
import {
  type AttributeChange,
  type Found,
  type InodeAttributes,
  type InodeTime,
  type InodeWrite,
  WRITE_RANGES_MAX,
} from "../fs/inodes/inode-service.ts";
import { currentTime, type Inode, type InodeCache } from "./inode-cache.ts";

export const BATCH_BYTES: number = 8 * 1024 * 1024;
/** A buffer grows by this factor, so that small files take little memory and large ones are rarely copied. */
const GROWTH = 8;
const FIRST_BUFFER_BYTES = BATCH_BYTES / GROWTH ** 3;
const DELAY_MS = 1_000;

type Written = Found & { readonly previousEtag: string };

export interface WriteBackTarget {
  /** Must not send once `isDiscarded` returns true. */
  store(
    write: AttributeChange & Pick<InodeWrite, "ranges">,
    bytes: Uint8Array,
    isDiscarded: () => boolean,
  ): Promise<Written>;
  onFailure(error: unknown): void;
}

interface Batch {
  buffer: Buffer;
  length: number;
  readonly ranges: { readonly offset: number | "end"; byteCount: number }[];
  /** The bounds of all ranges. */
  from: number;
  to: number;
  isBarrier: boolean;
  isDiscarded: boolean;
}

/** The buffers of all files. */
export class WriteMemory {
  /** The files that have an open batch. */
  readonly filling: Set<WriteBack> = new Set();
  readonly #bytesMax: number;
  readonly #spare: Buffer[] = [];
  #used = 0;
  #freed = new Deferred<void>();

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  get used(): number {
    return this.#used;
  }

  get isFull(): boolean {
    return this.#used > this.#bytesMax;
  }

  /** Resolves when a buffer has been freed. Sends open batches if they hold most of the memory. */
  relieve(): Promise<void> {
    const files = [...this.filling];
    const openBytes = files.reduce((bytes, file) => bytes + file.openBytes, 0);
    if (2 * openBytes > this.#used) for (const file of files) file.seal();
    return this.#freed.promise;
  }

  allocate(bytes: number): Buffer {
    this.#used += bytes;
    return (bytes === BATCH_BYTES ? this.#spare.pop() : undefined) ?? Buffer.allocUnsafeSlow(bytes);
  }

  /** `isReusable`: no request can still be reading it. */
  free(buffer: Buffer, isReusable: boolean): void {
    this.#used -= buffer.length;
    if (isReusable && buffer.length === BATCH_BYTES) this.#spare.push(buffer);
    if (this.#used === 0) this.#spare.length = Math.min(this.#spare.length, 1);
    this.#freed.resolve();
    this.#freed = new Deferred();
  }
}

export class WriteBack {
  readonly #inode: Inode;
  readonly #cache: Pick<InodeCache, "adopt" | "dropData">;
  readonly #memory: WriteMemory;
  readonly #target: WriteBackTarget;
  #open: { readonly batch: Batch; readonly timer: NodeJS.Timeout } | undefined;
  readonly #sealed = new Map<Batch, Promise<void>>();
  /** The attributes that no batch carries yet. */
  #unsent: AttributeChange = {};
  /** What applications see until all batches are stored. */
  #pending: { change: AttributeChange; size: number; bytes: number; changed: InodeTime } | undefined;
  /** Responses whose predecessor has not arrived, or was another client's write. */
  #unchained: Written[] = [];

  constructor(
    inode: Inode,
    cache: Pick<InodeCache, "adopt" | "dropData">,
    memory: WriteMemory,
    target: WriteBackTarget,
  ) {
    this.#inode = inode;
    this.#cache = cache;
    this.#memory = memory;
    this.#target = target;
  }

  get isDirty(): boolean {
    return this.#pending !== undefined;
  }

  get openBytes(): number {
    return this.#open?.batch.buffer.length ?? 0;
  }

  overlay(stored: InodeAttributes): InodeAttributes {
    if (this.#pending === undefined) return stored;
    const { change, bytes, changed } = this.#pending;
    const size = Math.max(stored.size, this.#pending.size);
    return { ...stored, ...change, size, storedBytes: Math.min(size, stored.storedBytes + bytes), changed };
  }

  /** Whether the cluster would return outdated bytes for this range. */
  affects(from: number, to: number): boolean {
    if (this.#pending === undefined) return false;
    if (to > this.#inode.attributes.size) return true;
    return [...this.#sealed.keys(), ...(this.#open === undefined ? [] : [this.#open.batch])].some(({ ranges }) =>
      ranges.some(({ offset, byteCount }) => offset === "end" || (offset < to && from < offset + byteCount)),
    );
  }

  /** Copies the bytes. The caller first waits until the memory is not full. */
  write(offset: number | "end", bytes: Uint8Array): void {
    assert(!this.#memory.isFull, "write-back/bounded: a write was admitted without memory");
    const size = this.overlay(this.#inode.attributes).size;
    const from = offset === "end" ? size : offset;
    const batch = this.#batchFor(bytes.length);
    batch.buffer.set(bytes, batch.length);
    batch.length += bytes.length;
    batch.from = Math.min(batch.from, from);
    batch.to = Math.max(batch.to, from + bytes.length);
    batch.isBarrier ||= offset === "end";
    const last = batch.ranges.at(-1);
    if (last !== undefined && offset === (last.offset === "end" ? "end" : last.offset + last.byteCount)) {
      last.byteCount += bytes.length;
    } else batch.ranges.push({ offset, byteCount: bytes.length });

    const changed = currentTime();
    const pending = (this.#pending ??= { change: {}, size, bytes: 0, changed });
    pending.size = Math.max(size, from + bytes.length);
    pending.bytes += bytes.length;
    this.#inode.dataVersion++;
    this.defer({ modified: changed });
  }

  /** Adds attributes to the open batch. False: there is none. */
  defer(change: AttributeChange): boolean {
    if (this.#open === undefined || this.#pending === undefined) return false;
    Object.assign(this.#unsent, change);
    Object.assign(this.#pending.change, change);
    this.#pending.changed = currentTime();
    return true;
  }

  /** Sends the open batch, with the attributes. */
  seal(): void {
    if (this.#open === undefined) return;
    this.#open.batch.isBarrier = true;
    this.#send(this.#unsent);
    this.#unsent = {};
  }

  /** Resolves when all earlier writes are stored, or their failure has been reported. */
  async drain(): Promise<void> {
    this.seal();
    await Promise.all(this.#sealed.values());
  }

  /** write-back/no-silent-loss */
  fail(error: unknown): void {
    const open = this.#takeOpen();
    if (open !== undefined) this.#memory.free(open.buffer, true);
    for (const batch of this.#sealed.keys()) batch.isDiscarded = true;
    this.#unsent = {};
    this.#pending = undefined;
    this.#inode.expire();
    this.#cache.dropData(this.#inode);
    this.#target.onFailure(error);
  }

  #batchFor(byteCount: number): Batch {
    let batch = this.#open?.batch;
    let capacity = FIRST_BUFFER_BYTES;
    if (batch !== undefined && (batch.length + byteCount > BATCH_BYTES || batch.ranges.length === WRITE_RANGES_MAX)) {
      capacity = batch.buffer.length;
      this.#send({});
      batch = undefined;
    }
    while (capacity < (batch?.length ?? 0) + byteCount) capacity *= GROWTH;
    if (batch === undefined) {
      const buffer = this.#memory.allocate(capacity);
      batch = { buffer, length: 0, ranges: [], from: Infinity, to: 0, isBarrier: false, isDiscarded: false };
      this.#open = { batch, timer: setTimeout(() => this.seal(), DELAY_MS) };
      this.#memory.filling.add(this);
    } else if (capacity > batch.buffer.length) {
      const smaller = batch.buffer;
      batch.buffer = this.#memory.allocate(capacity);
      smaller.copy(batch.buffer, 0, 0, batch.length);
      this.#memory.free(smaller, true);
    }
    return batch;
  }

  #takeOpen(): Batch | undefined {
    const open = this.#open;
    clearTimeout(open?.timer);
    this.#open = undefined;
    this.#memory.filling.delete(this);
    return open?.batch;
  }

  #send(change: AttributeChange): void {
    const batch = this.#takeOpen();
    if (batch === undefined) return;
    // write-back/ordered
    const earlier = [...this.#sealed]
      .filter(([other]) => batch.isBarrier || other.isBarrier || (other.from < batch.to && batch.from < other.to))
      .map(([, stored]) => stored);
    this.#inode.changesInFlight++;
    this.#sealed.set(batch, this.#store(batch, change, earlier));
  }

  async #store(batch: Batch, change: AttributeChange, earlier: readonly Promise<void>[]): Promise<void> {
    await Promise.all(earlier);
    let isReusable = true;
    try {
      const bytes = batch.buffer.subarray(0, batch.length);
      const isDiscarded = (): boolean => batch.isDiscarded;
      if (!isDiscarded())
        this.#chain(await this.#target.store({ ...change, ranges: batch.ranges }, bytes, isDiscarded));
    } catch (error) {
      isReusable = false;
      if (!batch.isDiscarded) this.fail(error);
    }
    this.#sealed.delete(batch);
    this.#inode.changesInFlight--;
    this.#memory.free(batch.buffer, isReusable);
    if (this.#sealed.size > 0) return;
    this.#settleChain();
    if (this.#open === undefined) this.#pending = undefined;
  }

  /** Responses arrive in any order. Their ETags give the order of the transactions. */
  #chain(written: Written): void {
    this.#unchained.push(written);
    for (;;) {
      const index = this.#unchained.findIndex(({ previousEtag }) => previousEtag === this.#inode.attributes.etag);
      const [next] = index === -1 ? [] : this.#unchained.splice(index, 1);
      if (next === undefined) return;
      this.#cache.adopt(this.#inode, next);
    }
  }

  /** mount/foreign-change: a gap in the chain is a write by another client. */
  #settleChain(): void {
    const largest = this.#unchained.sort((a, b) => a.attributes.size - b.attributes.size).at(-1);
    if (largest === undefined) return;
    this.#unchained = [];
    this.#cache.adopt(this.#inode, largest);
    this.#inode.expire();
    this.#cache.dropData(this.#inode);
  }
}
