/**
 * The thread that writes an LMDB environment, one at a time. The event loop only packs a batch; this thread changes the
 * tree and syncs it. The package's own asynchronous batches would cost the event loop about two microseconds a put, and
 * its asynchronous transactions let other reads see uncommitted data.
 */
import { parentPort, workerData } from "node:worker_threads";
import { assert } from "../../base/assert.ts";
import { compareBytes } from "../../base/bytes.ts";
import { AlthingError, isCoreError } from "../../base/errors.ts";
import { diskSpaceSync } from "../disk-space.ts";
import { unpackBatch } from "./lmdb-batch.ts";
import { lmdbError, lmdbWriteError } from "./lmdb-error.ts";
import { type LmdbStore, openLmdb, prepareLmdb } from "./lmdb-native.ts";
import { writeChecksum } from "./lmdb-value.ts";
import { verifyLmdb } from "./lmdb-verify.ts";
import type { WriterReply, WriterRequest } from "./lmdb-writer.ts";
import { requireSameFile } from "./same-file.ts";
import { duringWrite, type WriteGate } from "./write-gate.ts";

/** Keys are read in chunks of this size and then removed, because a cursor must not be at a deleted entry. */
const RANGE_CHUNK = 1_000;

function writeBatch(store: LmdbStore, batch: Uint8Array<ArrayBuffer>): void {
  const bytes = Buffer.from(batch.buffer, batch.byteOffset, batch.length);
  store.transactionSync(() => {
    for (const write of unpackBatch(bytes)) {
      switch (write.type) {
        case "put":
          writeChecksum(write.key, write.stored);
          store.putSync(write.key, write.stored);
          break;
        case "delete":
          store.removeSync(write.key);
          break;
        case "delete-range":
          deleteRange(store, write.from, write.to);
          break;
      }
    }
  });
}

function deleteRange(store: LmdbStore, from: Uint8Array, to: Uint8Array): void {
  if (compareBytes(from, to) >= 0) return; // LMDB treats an empty end as no end
  for (let start = from; ;) {
    const keys = [...store.getKeys({ start, end: to, limit: RANGE_CHUNK })];
    for (const key of keys) store.removeSync(key);
    const last = keys.at(-1);
    if (last === undefined || keys.length < RANGE_CHUNK) return;
    start = last; // it was removed, so the next key is after it
  }
}

let opened: { readonly directory: string; readonly store: LmdbStore } | undefined;
const gate = workerData as WriteGate; // passed by `lmdb-writer.ts`

async function open(directory: string, file: string | undefined): Promise<void> {
  assert(opened === undefined, "a writer thread has one environment at a time");
  requireSameFile(directory, file);
  try {
    opened = { directory, store: await openLmdb(directory) };
  } catch (error) {
    throw lmdbError(`open ${directory}`, error);
  }
}

async function execute(request: WriterRequest): Promise<void> {
  if (request.type === "open") return await open(request.directory, request.file);
  assert(opened !== undefined, "nothing is open");
  const { directory, store } = opened;
  switch (request.type) {
    case "verify":
      verifyLmdb(store, directory);
      break;
    case "write":
      try {
        duringWrite(gate, () => writeBatch(store, request.batch));
      } catch (error) {
        if (error instanceof AlthingError) throw error;
        throw lmdbWriteError(`write to ${directory}`, error, diskSpaceSync(directory).freeBytes);
      } finally {
        // This thread creates so little garbage that its collector would free a batch only after hundreds more.
        request.batch.buffer.transfer(0);
      }
      break;
    case "close":
      opened = undefined;
      await store.close();
      break;
  }
}

const port = parentPort;
assert(port !== null, "this file runs as a worker thread");
prepareLmdb(); // the thread may have been started ahead of its work
port.on("message", (request: WriterRequest) => {
  const reply = (message: WriterReply): void => port.postMessage(message);
  execute(request).then(
    () => reply({ type: "done" }),
    (error: unknown) => {
      if (!isCoreError(error)) throw error; // a bug: it ends the thread, and with it the engine
      reply({ type: "failed", code: error.code, message: error.message, details: error.details });
    },
  );
});
