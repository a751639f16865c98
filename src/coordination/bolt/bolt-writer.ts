/**
 * Writes a bbolt file sequentially, for clients that receive it as a stream. The first pages point to the others, so
 * each bucket is read twice: once to count its pages, and once to write them.
 * Source  `bolt-page.ts` has the format.
 *
 * bolt/no-lost-pages. Every page up to the last one belongs to a tree or is one of the first four: bbolt's check
 *     reports any other as lost.
 * bolt/deterministic. Equal buckets give equal bytes. So an interrupted stream can be resumed elsewhere.
 *
 *     0, 1   meta
 *     2      free pages: none
 *     3      the names of the buckets
 *     4 …    for each bucket its leaves, then its branches, the root last
 */
import { assert } from "../../base/assert.ts";
import { ByteWriter, utf8 } from "../../base/bytes.ts";
import { ROW_UNITS, type SliceMeter } from "../../base/slices.ts";
import {
  type BoltEntry,
  BUCKET_FLAG,
  BUCKET_HEAD_BYTES,
  ELEMENT_BYTES,
  encodeMeta,
  PAGE_HEAD_BYTES,
  PageType,
} from "./bolt-page.ts";

/** etcd's page size on nearly all machines; its readers accept any. */
const PAGE_BYTES = 4_096;
const FREELIST = 2;
const NAMES = 3;
const FIRST = 4;
/** The keys of etcd's large buckets are revisions, of 17 or 18 bytes, and lease ids. */
const BRANCH_KEY_BYTES_MAX = 18;
const FANOUT: number = Math.floor((PAGE_BYTES - PAGE_HEAD_BYTES) / (ELEMENT_BYTES + BRANCH_KEY_BYTES_MAX));

export interface BoltBucket {
  readonly name: string;
  /** The entries in key order, the same in each call. undefined: no entry, but as much work as one. */
  readonly entries: () => Iterable<BoltEntry | undefined>;
}

interface Leaf {
  readonly entries: readonly BoltEntry[];
  readonly bytes: number;
}

interface Tree extends BoltBucket {
  readonly leaves: number;
  readonly leafPages: number;
}

/** Yields the file, and undefined wherever the slice of `meter` is used up. */
export function* boltFile(
  buckets: readonly BoltBucket[],
  meter: SliceMeter,
): Generator<Uint8Array | undefined, void, void> {
  const trees: Tree[] = [];
  for (const bucket of buckets) trees.push(yield* measure(bucket, meter));
  trees.sort((a, b) => (a.name < b.name ? -1 : 1)); // two names are never equal
  const names: BoltEntry[] = [];
  let at = FIRST;
  for (const tree of trees) {
    names.push([utf8(tree.name), bucketValue(tree, at)]);
    at += pagesOf(tree);
  }
  const leaf = { entries: names, bytes: names.reduce((sum, entry) => sum + sizeOf(entry), PAGE_HEAD_BYTES) };
  assert(leaf.bytes <= PAGE_BYTES, "the names of etcd's buckets fit into a page", { bytes: leaf.bytes });
  const out = new ByteWriter(FIRST * PAGE_BYTES);
  for (const number of [0, 1]) {
    const meta = { pageBytes: PAGE_BYTES, root: NAMES, freelist: FREELIST, pages: at, transaction: number };
    fill(pageHead(out, number, PageType.meta, 0, 0).raw(encodeMeta(meta)));
  }
  fill(pageHead(out, FREELIST, PageType.freelist, 0, 0));
  out.raw(leafPage(NAMES, leaf, BUCKET_FLAG));
  yield out.finish();
  let from = FIRST;
  for (const tree of trees) {
    for (const page of pages(tree, from)) {
      if (page !== undefined) yield page;
      if (meter.spend(ROW_UNITS + (page?.length ?? 0))) yield undefined;
    }
    from += pagesOf(tree);
  }
  assert(from === at, "bolt/no-lost-pages: the second reading has found as many pages as the first", { from, at });
}

/** Pads the last page with zeros. */
function fill(out: ByteWriter): void {
  const rest = out.length % PAGE_BYTES;
  if (rest > 0) out.raw(new Uint8Array(PAGE_BYTES - rest));
}

const sizeOf = ([key, value]: BoltEntry): number => ELEMENT_BYTES + key.length + value.length;
const span = (bytes: number): number => Math.ceil(bytes / PAGE_BYTES);

function* measure(bucket: BoltBucket, meter: SliceMeter): Generator<undefined, Tree, void> {
  let leaves = 0;
  let leafPages = 0;
  for (const leaf of leavesOf(bucket.entries())) {
    if (leaf === undefined) {
      if (meter.spend(ROW_UNITS)) yield;
      continue;
    }
    const { entries, bytes } = leaf;
    leaves++;
    leafPages += span(bytes);
    if (meter.spend(entries.length * ROW_UNITS + bytes)) yield;
  }
  return { ...bucket, leaves, leafPages };
}

/** A leaf has one page, or as many as its only entry needs. */
function* leavesOf(entries: Iterable<BoltEntry | undefined>): Generator<Leaf | undefined, void, undefined> {
  let held: BoltEntry[] = [];
  let bytes = PAGE_HEAD_BYTES;
  for (const entry of entries) {
    if (entry === undefined) {
      yield undefined;
      continue;
    }
    const size = sizeOf(entry);
    if (held.length > 0 && bytes + size > PAGE_BYTES) {
      yield { entries: held, bytes };
      held = [];
      bytes = PAGE_HEAD_BYTES;
    }
    held.push(entry);
    bytes += size;
  }
  if (held.length > 0) yield { entries: held, bytes };
}

function pagesOf({ leaves, leafPages }: Tree): number {
  let pages = leafPages;
  for (let level = leaves; level > 1;) {
    level = Math.ceil(level / FANOUT);
    pages += level;
  }
  return pages;
}

function bucketValue(tree: Tree, at: number): Uint8Array {
  const out = new ByteWriter(BUCKET_HEAD_BYTES + PAGE_HEAD_BYTES);
  if (tree.leaves === 0) return pageHead(out.u53(0).u53(0), 0, PageType.leaf, 0, 0).finish();
  return out
    .u53(tree.leaves === 1 ? at : at + pagesOf(tree) - 1)
    .u53(0)
    .finish();
}

function* pages(tree: Tree, first: number): Generator<Uint8Array | undefined, void, undefined> {
  let at = first;
  let level: { readonly key: Uint8Array; readonly page: number }[] = [];
  for (const leaf of leavesOf(tree.entries())) {
    if (leaf === undefined) {
      yield undefined;
      continue;
    }
    const [entry] = leaf.entries;
    assert(entry !== undefined, "a leaf has an entry");
    level.push({ key: entry[0], page: at });
    yield leafPage(at, leaf, 0);
    at += span(leaf.bytes);
  }
  while (level.length > 1) {
    const above: typeof level = [];
    for (let i = 0; i < level.length; i += FANOUT) {
      const below = level.slice(i, i + FANOUT);
      above.push({ key: below[0]?.key ?? new Uint8Array(0), page: at }); // in range by the loop's bound
      yield branchPage(at, below);
      at++;
    }
    level = above;
  }
}

function pageHead(out: ByteWriter, number: number, type: number, count: number, overflow: number): ByteWriter {
  return out.u53(number).u16(type).u16(count).u32(overflow);
}

function leafPage(number: number, { entries, bytes }: Leaf, flags: number): Uint8Array {
  const out = new ByteWriter(span(bytes) * PAGE_BYTES);
  pageHead(out, number, PageType.leaf, entries.length, span(bytes) - 1);
  let position = entries.length * ELEMENT_BYTES;
  for (const [key, value] of entries) {
    out.u32(flags).u32(position).u32(key.length).u32(value.length);
    position += key.length + value.length - ELEMENT_BYTES; // the next position is relative to the next element
  }
  for (const [key, value] of entries) out.raw(key).raw(value);
  fill(out);
  return out.finish();
}

function branchPage(number: number, below: readonly { readonly key: Uint8Array; readonly page: number }[]): Uint8Array {
  const out = new ByteWriter(PAGE_BYTES);
  pageHead(out, number, PageType.branch, below.length, 0);
  let position = below.length * ELEMENT_BYTES;
  for (const { key, page } of below) {
    assert(key.length <= BRANCH_KEY_BYTES_MAX, "the keys of a branch fit in its page", { bytes: key.length });
    out.u32(position).u32(key.length).u53(page);
    position += key.length - ELEMENT_BYTES;
  }
  for (const { key } of below) out.raw(key);
  fill(out);
  return out.finish();
}
