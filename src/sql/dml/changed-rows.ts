/**
 * The keys of the rows that the data-modifying CTEs of a statement have updated or deleted, for a statement that
 * changes a table twice. Its parts run one after the other. The keys of each are sorted when it ends.
 *
 * changed-rows/once. A part of a statement does not change a row that an earlier part has changed.
 */
import { ByteReader, ByteWriter, EMPTY_BYTES } from "../../base/bytes.ts";
import { successor } from "../../keyspace/key-range.ts";
import { keyName } from "../../txn/key-name.ts";
import { lowerBound } from "../../txn/sorted-keys.ts";
import { ExternalSort } from "../storage/external-sort.ts";
import type { StreamContext } from "../storage/write-stream.ts";

interface Chunk {
  /** Its first key. */
  readonly key: Uint8Array;
  /** The keys, or their chunk number in the transaction's shared file. */
  readonly content: Uint8Array | number;
}

interface Part {
  readonly chunks: readonly Chunk[];
  /** The chunk that was read last. Lookups usually ascend. */
  cached?: { readonly chunk: Chunk; readonly names: ReadonlySet<string> };
}

export class ChangedRows {
  readonly #context: StreamContext;
  readonly #parts: Part[] = [];
  #running: ExternalSort | undefined;

  constructor(context: StreamContext) {
    this.#context = context;
  }

  /** Runs a CTE, and remembers the keys that are added meanwhile. */
  async record<T>(run: () => T | Promise<T>): Promise<T> {
    const [outer, sort] = [this.#running, new ExternalSort(this.#context)];
    this.#running = sort;
    try {
      const result = await run();
      this.#parts.push({ chunks: await this.#chunksOf(sort) });
      return result;
    } finally {
      this.#running = outer;
      sort.close();
    }
  }

  add(key: Uint8Array): void {
    this.#running?.buffer.add(0, key, 0, key.length, EMPTY_BYTES, 0, 0);
  }

  /** The caller must await the promise, if one is returned. */
  spillIfFull(): Promise<void> | undefined {
    return this.#running?.spillIfFull();
  }

  /** Whether a CTE that has ended has changed the row. */
  async has(key: Uint8Array): Promise<boolean> {
    for (const part of this.#parts) {
      const chunk = part.chunks[lowerBound(part.chunks, successor(key)) - 1]; // the last that begins at or before it
      if (chunk === undefined) continue;
      if (part.cached?.chunk !== chunk) part.cached = { chunk, names: await this.#namesIn(chunk) };
      if (part.cached.names.has(keyName(key))) return true;
    }
    return false;
  }

  async #chunksOf(sort: ExternalSort): Promise<readonly Chunk[]> {
    const context = this.#context;
    const chunks: Chunk[] = [];
    const keys = await sort.sorted();
    for (let hasMore = await keys.next(); hasMore;) {
      const [key, out] = [keys.key.slice(), new ByteWriter()];
      for (let left = context.batchSizes.keys; left > 0 && hasMore; left--, hasMore = await keys.next())
        out.bytes(keys.key);
      chunks.push({ key, content: sort.hasSpilled ? await context.files.shared.append(out.finish()) : out.finish() });
      if (hasMore) await context.pause();
    }
    return chunks;
  }

  async #namesIn({ content }: Chunk): Promise<ReadonlySet<string>> {
    const reader = new ByteReader(
      typeof content === "number" ? await this.#context.files.shared.read(content) : content,
    );
    const names = new Set<string>();
    while (reader.remaining > 0) names.add(keyName(reader.bytes()));
    return names;
  }
}
