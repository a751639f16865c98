/** Only arrays in this size range are pooled. */
const IDLE_MIN: number = 4 * 1024 * 1024;
const IDLE_MAX: number = 128 * 1024 * 1024;

/** An append-only byte buffer. Its fields are public: for millions of small values, a call per byte costs too much. */
export class Arena {
  /** A pool of unused large arrays. Allocating new memory from the OS takes as long as copying into it. */
  static readonly #idle: Uint8Array[] = [];

  bytes: Uint8Array;
  /** A view of the same bytes, for `copyWords`. */
  view: DataView;
  length = 0;
  /** The source of the last append. Its view is created when it is used again. */
  #source: Uint8Array | undefined;
  #sourceView: DataView | undefined;

  constructor(capacity: number = 64 * 1024) {
    this.bytes = new Uint8Array(capacity);
    this.view = new DataView(this.bytes.buffer);
  }

  /** Ensures capacity for `size` more bytes. */
  reserve(size: number): void {
    const needed = this.length + size;
    if (needed <= this.bytes.length) return;
    const idle = needed >= IDLE_MIN / 4 ? Arena.#idle.pop() : undefined;
    const isLarge = idle !== undefined && idle.length >= needed;
    // Unused capacity costs only address space
    const bytes = isLarge ? idle : new Uint8Array(Math.max(needed, this.bytes.length * 4));
    bytes.set(this.bytes.subarray(0, this.length));
    this.bytes = bytes;
    this.view = new DataView(bytes.buffer);
  }

  /** Releases its memory for reuse, and leaves the arena empty. */
  release(): void {
    const { bytes } = this;
    this.bytes = new Uint8Array(0);
    this.view = viewOf(this.bytes);
    this.length = 0;
    if (bytes.length >= IDLE_MIN && bytes.length <= IDLE_MAX && Arena.#idle.length === 0) Arena.#idle.push(bytes);
  }

  append(bytes: Uint8Array, from: number, to: number): void {
    const size = to - from;
    this.reserve(size);
    if (bytes === this.#source && size >= WORD) {
      this.#sourceView ??= viewOf(bytes);
      copyWords(this.view, this.length, this.#sourceView, from, to);
    } else {
      if (bytes !== this.#source) this.#sourceView = undefined;
      this.#source = bytes;
      copyRange(this.bytes, this.length, bytes, from, to);
    }
    this.length += size;
  }

  /** Like `append`, for a DataView. */
  appendWords(source: DataView, from: number, to: number): void {
    this.reserve(to - from);
    copyWords(this.view, this.length, source, from, to);
    this.length += to - from;
  }
}

export const viewOf = (bytes: Uint8Array): DataView => new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);

/** Below this length, the call overhead of `set` does not pay off. */
const COPY_MIN = 32;
const WORD = 8;
/** From this length on, `set` is faster than `copyWords`. */
const WORDS_MAX = 512;

/** Copies `source[from, to)` in steps of eight bytes: for records of 100 bytes three times as fast as `set`. */
export function copyWords(target: DataView, at: number, source: DataView, from: number, to: number): void {
  const shift = at - from;
  if (to - from < WORD) {
    for (let i = from; i < to; i++) target.setUint8(i + shift, source.getUint8(i));
  } else if (to - from > WORDS_MAX) {
    const part = new Uint8Array(source.buffer, source.byteOffset + from, to - from);
    new Uint8Array(target.buffer, target.byteOffset + at, to - from).set(part);
  } else {
    const last = to - WORD;
    for (let i = from; i < last; i += WORD) target.setBigInt64(i + shift, source.getBigInt64(i, true), true);
    target.setBigInt64(last + shift, source.getBigInt64(last, true), true); // some of its bytes were copied already
  }
}

/** Copies `source[from, to)` to `target[at, …)`. */
export function copyRange(target: Uint8Array, at: number, source: Uint8Array, from: number, to: number): void {
  if (to - from > COPY_MIN) target.set(to - from === source.length ? source : source.subarray(from, to), at);
  // In range, as the caller guarantees
  else for (let i = from; i < to; i++) target[at + i - from] = source[i] as number;
}

export class ArenaCursor {
  bytes: Uint8Array;
  at: number;
  end: number;

  constructor(bytes: Uint8Array, at = 0, end: number = bytes.length) {
    this.bytes = bytes;
    this.at = at;
    this.end = end;
  }

  /** Points the cursor at other bytes, so that one cursor serves many records. */
  move(bytes: Uint8Array, at: number, end: number): this {
    this.bytes = bytes;
    this.at = at;
    this.end = end;
    return this;
  }
}

/** Compares `a[aAt, aEnd)` with `b[bAt, bEnd)` like memcmp. A prefix sorts first. */
export function compareRanges(
  a: Uint8Array,
  aAt: number,
  aEnd: number,
  b: Uint8Array,
  bAt: number,
  bEnd: number,
): number {
  const length = Math.min(aEnd - aAt, bEnd - bAt);
  for (let i = 0; i < length; i++) {
    const difference = (a[aAt + i] as number) - (b[bAt + i] as number); // in range by the loop's bound
    if (difference !== 0) return difference;
  }
  return aEnd - aAt - (bEnd - bAt);
}

/** The length of the common prefix of the `length` bytes at `aAt` and at `bAt`. It compares four bytes at a time. */
export function commonLength(a: DataView, aAt: number, b: DataView, bAt: number, length: number): number {
  let i = 0;
  while (i + 4 <= length && a.getInt32(aAt + i, true) === b.getInt32(bAt + i, true)) i += 4;
  while (i < length && a.getUint8(aAt + i) === b.getUint8(bAt + i)) i++;
  return i;
}

/** As `compareRanges`, and faster for keys with a long common prefix. */
export function compareViews(a: DataView, aAt: number, aEnd: number, b: DataView, bAt: number, bEnd: number): number {
  const length = Math.min(aEnd - aAt, bEnd - bAt);
  const same = commonLength(a, aAt, b, bAt, length);
  return same < length ? a.getUint8(aAt + same) - b.getUint8(bAt + same) : aEnd - aAt - (bEnd - bAt);
}

/** The first four bytes as a number, padded with zeros. Keys with different prefixes sort as these numbers do. */
export function prefixAt(bytes: Uint8Array, at: number, end: number): number {
  if (end - at >= 4) {
    return (
      (((bytes[at] as number) << 24) |
        ((bytes[at + 1] as number) << 16) |
        ((bytes[at + 2] as number) << 8) |
        (bytes[at + 3] as number)) >>>
      0
    );
  }
  let prefix = 0;
  for (let i = 0; i < 4; i++) prefix = prefix * 256 + (at + i < end ? (bytes[at + i] as number) : 0);
  return prefix;
}
