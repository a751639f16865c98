/** A query thread's reads and temporary files. Each is a call to the main thread (`storage-relay.ts`). */
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { keyRange } from "../../keyspace/key-range.ts";
import type { RowsFile, RowsFiles } from "../query/run/temporary-files.ts";
import type { StatementReads } from "../storage/statement-reads.ts";
import { type Call, rangeScans, type Reply, rowPages, storedRows, storedValues } from "./messages.ts";

export interface Calls {
  /** Rejects if the query is aborted. The memory of `bytes` moves to the main thread. */
  call(call: Call, bytes?: Uint8Array): Promise<{ readonly reply: Reply; readonly bytes: Uint8Array | undefined }>;
  /** A call without a result. Never fails. */
  notify(call: Call): void;
}

export function remoteReads(calls: Calls): StatementReads {
  let scans = 0;
  const bytesOf = async (call: Call, bytes: Uint8Array): Promise<Uint8Array> =>
    (await calls.call(call, bytes)).bytes ?? EMPTY_BYTES;
  return {
    get: (keys) =>
      keys.length === 0
        ? []
        : bytesOf({ type: "get" }, storedValues.encode(keys)).then((bytes) => storedValues.decode(bytes)),
    firstPages: (ranges) =>
      bytesOf({ type: "first-pages" }, rangeScans.encode(ranges)).then((bytes) => rowPages.decode(bytes)),
    async *scan(range, { program, ...options } = {}) {
      const scan = ++scans;
      let isOpen = true;
      try {
        const first: Call = { type: "scan", scan, options, hasProgram: program !== undefined };
        for (let response = await calls.call(first, keyRange.encode(range)); ;) {
          let built: Uint8Array | undefined;
          if (response.reply === "needs-program") built = (await program?.())?.slice();
          else if (response.bytes !== undefined) yield storedRows.decode(response.bytes);
          else break;
          response = await calls.call({ type: "next-page", scan }, built);
        }
        isOpen = false;
      } finally {
        if (isOpen) calls.notify({ type: "close-scan", scan });
      }
    },
  };
}

/** The main thread owns the files, so it can remove them after it has terminated the query's thread. */
export function remoteFiles(calls: Calls): RowsFiles {
  let files = 0;
  const create = (file: number): RowsFile => {
    let length = 0;
    return {
      get length() {
        return length;
      },
      append: async (bytes) => {
        length += bytes.length;
        await calls.call({ type: "append", file }, bytes.slice());
      },
      read: async (at, count) => (await calls.call({ type: "read", file, at, length: count })).bytes ?? EMPTY_BYTES,
      remove: async () => calls.notify({ type: "remove", file }),
    };
  };
  return { create: async () => create(++files) };
}
