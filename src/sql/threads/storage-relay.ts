/**
 * Serves the reads and temporary files of a query thread (`remote-storage.ts`) on the main thread.
 *
 * query-thread/same-snapshot. Every read of the thread is a read of the statement on the main thread. So the thread
 *     sees what the statement would see: its snapshot, its transaction's earlier writes, and tablets on any node.
 * query-thread/cleaned-up. When the query ends, however it ends, its scans are closed and its files are removed.
 */
import { assert } from "../../base/assert.ts";
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { Deferred } from "../../base/deferred.ts";
import { keyRange, type KeyRange } from "../../keyspace/key-range.ts";
import type { Execution } from "../query/query-plan.ts";
import type { RowsFile } from "../query/run/temporary-files.ts";
import type { StatementReads, StoredRow } from "../storage/statement-reads.ts";
import { type Call, rangeScans, type Reply, rowPages, storedRows, storedValues } from "./messages.ts";

export type StorageCall = Exclude<Call, { readonly type: "rows" | "long-row" | "progress" }>;

/** The bytes of a `done` reply, if any. */
export type StorageResult = Uint8Array | undefined | Extract<Reply, "needs-program">;

export class StorageRelay {
  /** The number of reads so far, not counting the further pages of a scan. */
  reads = 0;
  readonly #execution: Execution;
  readonly #scans = new Map<number, RelayedScan>();
  /** Each promise resolves after the file's last call, so that calls keep their order. */
  readonly #files = new Map<number, Promise<RowsFile>>();

  constructor(execution: Execution) {
    this.#execution = execution;
  }

  async serve(call: StorageCall, bytes: Uint8Array | undefined): Promise<StorageResult> {
    const { reads } = this.#execution;
    const given = bytes ?? EMPTY_BYTES;
    switch (call.type) {
      case "get":
        this.reads++;
        // No key is undefined.
        return storedValues.encode(await reads.get(storedValues.decode(given) as readonly Uint8Array[]));
      case "first-pages":
        this.reads++;
        return rowPages.encode(await reads.firstPages(rangeScans.decode(given)));
      case "scan":
        this.reads++;
        this.#scans.set(call.scan, new RelayedScan(reads, keyRange.decode(given), call));
        return await this.#nextPage(call.scan, undefined);
      case "next-page":
        return await this.#nextPage(call.scan, bytes);
      case "close-scan":
        this.#closeScan(call.scan);
        return undefined;
      case "append":
        await this.#withFile(call.file, (file) => file.append(given));
        return undefined;
      case "read":
        return await this.#withFile(call.file, (file) => file.read(call.at, call.length));
      case "remove":
        await this.#remove(call.file);
        return undefined;
    }
  }

  /** query-thread/cleaned-up. Never fails. */
  async close(): Promise<void> {
    for (const scan of [...this.#scans.keys()]) this.#closeScan(scan);
    await Promise.all([...this.#files.keys()].map((file) => this.#remove(file)));
  }

  async #nextPage(id: number, program: Uint8Array | undefined): Promise<StorageResult> {
    const scan = this.#scans.get(id);
    assert(scan !== undefined, "only an open scan is continued", { id });
    const page = await scan.next(program);
    if (page === undefined) this.#scans.delete(id);
    return typeof page === "object" ? storedRows.encode(page) : page;
  }

  #closeScan(id: number): void {
    this.#scans.get(id)?.close();
    this.#scans.delete(id);
  }

  #withFile<T>(id: number, work: (file: RowsFile) => Promise<T>): Promise<T> {
    const { temporaryFiles } = this.#execution;
    assert(temporaryFiles !== undefined, "a thread spills only if the statement has temporary files");
    const file = this.#files.get(id) ?? temporaryFiles.create();
    const result = file.then(work);
    const after = (): Promise<RowsFile> => file;
    const next = result.then(after, after);
    next.catch(() => undefined); // `result` has the error
    this.#files.set(id, next);
    return result;
  }

  /** A file that cannot be removed now is removed at the next start. */
  async #remove(id: number): Promise<void> {
    const file = this.#files.get(id);
    this.#files.delete(id);
    await file?.then((open) => open.remove()).catch(() => undefined);
  }
}

type ScanResult = readonly StoredRow[] | undefined | "needs-program";

/** A scan whose row program is built by the thread, at the moment when the scan asks for it. */
class RelayedScan {
  readonly #pages: AsyncIterator<readonly StoredRow[]>;
  #result = new Deferred<ScanResult>();
  #program: Deferred<Uint8Array | undefined> | undefined;
  #isClosed = false;

  constructor(reads: StatementReads, range: KeyRange, { options, hasProgram }: Call & { readonly type: "scan" }) {
    const program = (): Promise<Uint8Array | undefined> | undefined => {
      if (this.#isClosed) return undefined;
      this.#program = new Deferred();
      this.#result.resolve("needs-program");
      return this.#program.promise;
    };
    this.#pages = reads.scan(range, hasProgram ? { ...options, program } : options)[Symbol.asyncIterator]();
  }

  /** After `needs-program`, this call passes the program and continues the wait for the same page. */
  next(program: Uint8Array | undefined): Promise<ScanResult> {
    this.#result = new Deferred();
    const requested = this.#program;
    this.#program = undefined;
    if (requested !== undefined) requested.resolve(program);
    else {
      this.#pages.next().then(
        (page) => this.#result.resolve(page.done === true ? undefined : page.value),
        (error: unknown) => this.#result.reject(error),
      );
    }
    return this.#result.promise;
  }

  close(): void {
    this.#isClosed = true;
    this.#program?.resolve(undefined);
    this.#pages.return?.().catch(() => undefined); // no caller waits for its last page
  }
}
