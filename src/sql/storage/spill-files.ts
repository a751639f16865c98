/**
 * The temporary files of one transaction.
 *
 * spill-files/removed. No file outlives its transaction, however its statement ends.
 */
import { assert } from "../../base/assert.ts";
import { isCoreError } from "../../base/errors.ts";
import { transactionFailed } from "../sql-error.ts";
import { storageError } from "./storage-errors.ts";

/** `query/run/temporary-files.ts` */
export interface TemporaryDirectory {
  create(): Promise<AppendedFile>;
}

interface AppendedFile {
  /** The offset of the next append. A failed append may have advanced it. */
  readonly length: number;
  append(bytes: Uint8Array): Promise<void>;
  read(at: number, length: number): Promise<Uint8Array>;
  remove(): Promise<void>;
}

export class SpillFiles {
  readonly #directory: TemporaryDirectory | undefined;
  readonly #hold: (bytes: number) => void;
  readonly #open = new Set<SpillFile>();
  #shared: SpillFile | undefined;
  #isClosed = false;

  /** Without a directory the content stays in memory, and is charged with `hold`. */
  constructor(directory: TemporaryDirectory | undefined, hold: (bytes: number) => void) {
    this.#directory = directory;
    this.#hold = hold;
  }

  /** Fails with 25P02 after the transaction has ended. */
  create(): SpillFile {
    if (this.#isClosed) throw transactionFailed();
    const file = new SpillFile(this.#directory ?? inMemory(this.#hold), () => this.#open.delete(file));
    this.#open.add(file);
    return file;
  }

  /** A file for chunks that are needed until the transaction ends. */
  get shared(): SpillFile {
    return (this.#shared ??= this.create());
  }

  /** spill-files/removed */
  close(): void {
    this.#isClosed = true;
    for (const file of this.#open) file.remove();
  }
}

/** A list of chunks. Calls run in their order, and fail with 53100 on a full disk and with 25P02 after `remove`. */
export class SpillFile {
  readonly #directory: TemporaryDirectory;
  readonly #onRemoved: () => void;
  /** A failed append may leave a gap between two chunks. */
  readonly #chunks: { readonly at: number; readonly length: number }[] = [];
  #file: AppendedFile | undefined;
  #last: Promise<unknown> = Promise.resolve();
  #isRemoved = false;

  constructor(directory: TemporaryDirectory, onRemoved: () => void) {
    this.#directory = directory;
    this.#onRemoved = onRemoved;
  }

  get count(): number {
    return this.#chunks.length;
  }

  /** Returns the number of the chunk. The caller must not change its bytes. */
  append(chunk: Uint8Array): Promise<number> {
    return this.#inOrder(async (file) => {
      const extent = { at: file.length, length: chunk.length };
      await file.append(chunk);
      return this.#chunks.push(extent) - 1;
    });
  }

  read(chunk: number): Promise<Uint8Array> {
    return this.#inOrder((file) => {
      const extent = this.#chunks[chunk];
      assert(extent !== undefined, "a chunk is read after it was appended", { chunk });
      return file.read(extent.at, extent.length);
    });
  }

  /** Does not wait. A file that cannot be removed now is removed at the next start. */
  remove(): void {
    if (this.#isRemoved) return;
    this.#isRemoved = true;
    this.#onRemoved();
    this.#last.then(() => this.#file?.remove()).catch(() => undefined);
  }

  #inOrder<T>(work: (file: AppendedFile) => Promise<T>): Promise<T> {
    const result = this.#last.then(async () => {
      if (this.#isRemoved) throw transactionFailed();
      try {
        return await work((this.#file ??= await this.#directory.create()));
      } catch (error) {
        throw isCoreError(error) ? storageError(error) : error;
      }
    });
    this.#last = result.catch(() => undefined);
    return result;
  }
}

function inMemory(hold: (bytes: number) => void): TemporaryDirectory {
  const chunks = new Map<number, Uint8Array>();
  let length = 0;
  const file: AppendedFile = {
    get length() {
      return length;
    },
    append: async (bytes) => {
      hold(bytes.length);
      chunks.set(length, bytes.slice());
      length += bytes.length;
    },
    read: async (at) => chunks.get(at) ?? new Uint8Array(0),
    remove: async () => hold(-length),
  };
  return { create: () => Promise.resolve(file) };
}
