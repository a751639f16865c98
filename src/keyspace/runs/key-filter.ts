/**
 * The Bloom filter of a segment, which spares a lookup the block of a key that the segment does not have. The filter
 * consists of pages that are read and cached like blocks, and all bits of a key are in one line of 64 bytes.
 * Source  Bloom 1970; the blocked filter of Putze, Sanders & Singler 2007.
 *
 * key-filter/no-false-negative. A filter accepts every key of its segment. The hash function is part of the format.
 */

/** About one absent key in a hundred passes. */
const BITS_PER_KEY = 10;
const PROBES = 6;
export const FILTER_LINE_BYTES = 64;
export const FILTER_PAGE_BYTES = 4_096;

/** The hash of `bytes[start, end)`: FNV-1a with the finalizer of MurmurHash3. A signed integer of 32 bits. */
export function hashKey(bytes: Uint8Array, start: number, end: number): number {
  let hash = 0x811c9dc5 | 0;
  for (let i = start; i < end; i++) hash = Math.imul(hash ^ (bytes[i] as number), 0x01000193); // below `end`
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return hash ^ (hash >>> 16);
}

/** The offset of a key's line in a filter of `filterBytes`. */
export const lineOf = (hash: number, filterBytes: number): number =>
  ((hash >>> 1) % (filterBytes / FILTER_LINE_BYTES)) * FILTER_LINE_BYTES;

/** The nine highest bits of each state select a bit of the line. */
const nextState = (state: number): number => Math.imul(state, 0x9e3779b1);

export function buildFilter(hashes: readonly number[]): Uint8Array {
  const filter = new Uint8Array(FILTER_LINE_BYTES * Math.ceil((BITS_PER_KEY * hashes.length) / 8 / FILTER_LINE_BYTES));
  for (const hash of hashes) {
    const line = lineOf(hash, filter.length);
    for (let i = 0, state = hash; i < PROBES; i++) {
      state = nextState(state);
      const at = line + (state >>> 26);
      filter[at] = (filter[at] as number) | (1 << ((state >>> 23) & 7)); // within the line
    }
  }
  return filter;
}

/** Whether the line at `page[line]` has all bits of the key. */
export function lineAccepts(page: Uint8Array, line: number, hash: number): boolean {
  for (let i = 0, state = hash; i < PROBES; i++) {
    state = nextState(state);
    if (((page[line + (state >>> 26)] as number) & (1 << ((state >>> 23) & 7))) === 0) return false; // within the line
  }
  return true;
}
