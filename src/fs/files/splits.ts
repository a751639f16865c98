/**
 * Splits a file into ranges for the tasks of a job, with data locality.
 * Source  Dean & Ghemawat 2004, section 3.4 (a task runs on a machine that has its input).
 */
import type { BlockLocation, FileInfo } from "./file-service.ts";

export interface FileSplit {
  readonly path: string;
  /** For `ifMatch` of the reads. */
  readonly etag: string;
  readonly from: number;
  readonly to: number;
  /** The nodes that have bytes of the range, those with the most first. */
  readonly nodes: readonly number[];
}

/** The ranges are in order and cover the file; none is empty. */
export function splitsOf(
  { path, etag, size }: Pick<FileInfo, "path" | "etag" | "size">,
  blocks: readonly BlockLocation[],
  count: number,
): readonly FileSplit[] {
  const splits: FileSplit[] = [];
  let block = 0;
  for (let i = 0; i < count; i++) {
    const [from, to] = [Math.floor((size / count) * i), i === count - 1 ? size : Math.floor((size / count) * (i + 1))];
    if (from === to) continue;
    const bytesOn = new Map<number, number>();
    while (block < blocks.length && (blocks[block]?.to ?? 0) <= from) block++;
    for (const near of blocks.slice(block)) {
      if (near.from >= to) break;
      const bytes = Math.min(to, near.to) - Math.max(from, near.from);
      for (const node of near.nodes) bytesOn.set(node, (bytesOn.get(node) ?? 0) + bytes);
    }
    const nodes = [...bytesOn].sort(([a, x], [b, y]) => (x === y ? a - b : y - x)).map(([node]) => node);
    splits.push({ path, etag, from, to, nodes });
  }
  return splits;
}
