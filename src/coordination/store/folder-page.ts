/**
 * Lists one level of the keys as a tree, with `/` as the separator, for browsing the store.
 *
 * folder-page/bounded-cost. The cost depends on what the page shows, and not on the keys below its folders: a folder is
 *     skipped in one step. Deleted keys that are still in the index are skipped one by one, at most `TOMBSTONES_MAX` of
 *     them; then the page ends early.
 */
import type { KeyEntry } from "./key-index.ts";

const TOMBSTONES_MAX = 20_000;
/** A page also ends once its names exceed this: a key can be as long as a request. */
const NAME_BYTES_MAX = 1024 * 1024;

export type FolderRow =
  /** `name` ends in `/`. */
  { readonly type: "folder"; readonly name: string } | { readonly type: "key"; readonly entry: KeyEntry };

export interface FolderPage {
  readonly rows: readonly FolderRow[];
  /** The next page begins here. Undefined: this was the last one. */
  readonly next: string | undefined;
}

/** Names have one character per byte. */
export interface FolderRequest {
  readonly prefix: string;
  readonly from?: string | undefined;
  readonly limit: number;
  /** Only these keys are listed, and only the folders that contain one. Sorted by `from`. Default: all. */
  readonly within?: readonly NameRange[] | undefined;
}

/** `to` is exclusive. Undefined: no upper bound. */
export interface NameRange {
  readonly from: string;
  readonly to: string | undefined;
}

type Scan = (from: string, to: string | undefined) => Iterable<KeyEntry>;

/** The ranges may overlap. */
function* scanWithin(
  range: Scan,
  ranges: readonly NameRange[],
  from: string,
  to: string | undefined,
): Iterable<KeyEntry> {
  let at = from;
  for (const part of ranges) {
    const end = part.to === undefined || (to !== undefined && to < part.to) ? to : part.to;
    if (end !== undefined && end <= at) continue;
    yield* range(part.from > at ? part.from : at, end);
    if (end === undefined) return;
    at = end;
  }
}

/** `range` is the range scan of the index. */
export function folderPage(range: Scan, { prefix, from, limit, within }: FolderRequest): FolderPage {
  const rows: FolderRow[] = [];
  const end = after(prefix);
  let at = from === undefined || from < prefix ? prefix : from;
  let tombstones = 0;
  let bytes = 0;
  walk: for (;;) {
    for (const entry of within === undefined ? range(at, end) : scanWithin(range, within, at, end)) {
      if (entry.tombstone) {
        if (++tombstones > TOMBSTONES_MAX) return { rows, next: entry.name }; // folder-page/bounded-cost
        continue;
      }
      if (rows.length === limit || bytes > NAME_BYTES_MAX) return { rows, next: entry.name };
      const slash = entry.name.indexOf("/", prefix.length);
      bytes += slash === -1 ? entry.name.length : slash;
      if (slash === -1) {
        rows.push({ type: "key", entry });
        continue;
      }
      const name = entry.name.slice(0, slash + 1);
      rows.push({ type: "folder", name });
      at = after(name) ?? name;
      continue walk; // folder-page/bounded-cost
    }
    return { rows, next: undefined };
  }
}

/** The smallest name after all names with this prefix. Undefined: there is none. */
function after(prefix: string): string | undefined {
  for (let end = prefix.length - 1; end >= 0; end--) {
    const code = prefix.charCodeAt(end);
    if (code < 255) return prefix.slice(0, end) + String.fromCharCode(code + 1);
  }
  return undefined;
}
