/**
 * Sorts and searches lists that are in the order of their keys, as the writes of a transaction are.
 * Source  binary search: Knuth 1998, volume 3, section 6.2.1.
 */
import { compareBytes } from "../base/bytes.ts";

type Keyed = { readonly key: Uint8Array };

/** The first index whose key is `key` or above. */
export function lowerBound(list: readonly Keyed[], key: Uint8Array): number {
  let low = 0;
  let high = list.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (compareBytes((list[middle] as Keyed).key, key) < 0)
      low = middle + 1; // below the length
    else high = middle;
  }
  return low;
}

/** Below this length, the setup of `Array.prototype.sort` costs more than an insertion sort. */
const FEW = 16;

/** Sorts in place. */
export function sortFew<T>(list: T[], compare: (a: T, b: T) => number): T[] {
  if (list.length > FEW) return list.sort(compare);
  for (let i = 1; i < list.length; i++) {
    const item = list[i] as T; // in bounds, as are the earlier ones
    let at = i;
    for (; at > 0 && compare(list[at - 1] as T, item) > 0; at--) list[at] = list[at - 1] as T;
    list[at] = item;
  }
  return list;
}

export const byKey = (a: Keyed, b: Keyed): number => compareBytes(a.key, b.key);
