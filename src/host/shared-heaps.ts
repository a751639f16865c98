/**
 * One limit for the heaps of several threads, which publish their sizes in shared memory. V8 limits each heap
 * separately, and lets it fill with garbage up to several times its live size.
 *
 * shared-heaps/one-limit. While the heaps together exceed the limit, each thread collects its garbage early. If what
 *     survives still exceeds it, the threads with more than an equal share are full. The others continue.
 */

/** A thread's place among the heaps. It can be sent to the thread. */
export interface HeapSlot {
  /** Two numbers for each thread, in KiB: its heap with garbage, and what its last collection has left. */
  readonly sizes: Int32Array;
  readonly index: number;
  readonly bytesMax: number;
}

export interface Heap {
  usedBytes(): number;
  collect(): void;
}

const [USED, LIVE] = [0, 1];
/** A full collection takes time in proportion to the live size, so the heap must have grown by this factor. */
const GROWTH = 1.25;

/** The side of the thread that starts the others. */
export class HeapSlots {
  readonly #free: HeapSlot[];

  constructor(threadsMax: number, bytesMax: number) {
    const sizes = new Int32Array(new SharedArrayBuffer(2 * threadsMax * Int32Array.BYTES_PER_ELEMENT));
    this.#free = Array.from({ length: threadsMax }, (_, index) => ({ sizes, index, bytesMax }));
  }

  /** Undefined: `threadsMax` slots are in use. */
  take(): HeapSlot | undefined {
    return this.#free.pop();
  }

  release(slot: HeapSlot): void {
    slot.sizes.fill(0, 2 * slot.index, 2 * slot.index + 2);
    this.#free.push(slot);
  }
}

/** The side of one thread. */
export class SharedHeap {
  readonly #slot: HeapSlot;
  readonly #heap: Heap;
  #liveBytes = 0;

  constructor(slot: HeapSlot, heap: Heap) {
    this.#slot = slot;
    this.#heap = heap;
  }

  /** shared-heaps/one-limit */
  isFull(): boolean {
    const { bytesMax } = this.#slot;
    const usedBytes = this.#publish();
    if (this.#total(USED) <= bytesMax || usedBytes < GROWTH * this.#liveBytes) return false;
    this.#collect();
    return this.#total(LIVE) > bytesMax && this.#liveBytes > this.#equalBytes;
  }

  /** Called when the thread's work has ended. An idle thread would keep its garbage. */
  onIdle(): void {
    if (this.#publish() > this.#equalBytes) this.#collect();
  }

  get #equalBytes(): number {
    return this.#slot.bytesMax / (this.#slot.sizes.length / 2);
  }

  #collect(): void {
    this.#heap.collect();
    this.#liveBytes = Number.POSITIVE_INFINITY;
    this.#publish();
  }

  #publish(): number {
    const { sizes, index } = this.#slot;
    const usedBytes = this.#heap.usedBytes();
    this.#liveBytes = Math.min(this.#liveBytes, usedBytes);
    Atomics.store(sizes, 2 * index + USED, usedBytes / 1024);
    Atomics.store(sizes, 2 * index + LIVE, this.#liveBytes / 1024);
    return usedBytes;
  }

  #total(kind: number): number {
    const { sizes } = this.#slot;
    let total = 0;
    for (let at = kind; at < sizes.length; at += 2) total += Atomics.load(sizes, at);
    return 1024 * total;
  }
}
