/**
 * Snapshots of the store, for lagging replicas and for backups, and etcd databases with the same keys. Snapshots with
 * many records are built in the reader thread, a few megabytes ahead of the consumer. If that thread is lost, the
 * node's thread builds the rest: equal states give equal bytes, so it can resume at the same offset.
 */
import { concatBytes } from "../../base/bytes.ts";
import { ROW_UNITS, SliceMeter } from "../../base/slices.ts";
import type { MachineSnapshot } from "../../group/state-machine.ts";
import type { BackgroundLane } from "../../ports/background-lane.ts";
import type { Kernels } from "../../ports/kernels.ts";
import type { ReaderLane } from "../../storage/engine/reader-lane.ts";
import type { ReaderWork } from "../../storage/engine/reader-work.ts";
import { etcdSnapshot } from "../bolt/etcd-snapshot.ts";
import type { HistoryStep } from "../store/history-rows.ts";
import type { StoreData } from "../store/store-data.ts";
import { encodeSnapshotHead, snapshotChunks } from "../store/store-snapshot.ts";
import { freezeHistory, packHistory, plannedRows } from "./history-work.ts";

const CHUNK_BYTES = 256 * 1024;
/** A snapshot whose records fit into this many slices is built on the node's thread. */
const LOCAL_SLICES = 2;

export interface SnapshotParts {
  readonly kernels: Kernels;
  readonly lane: BackgroundLane;
  readonly readers: ReaderLane | undefined;
  readonly sliceUnits: number;
  /** Whether a snapshot has begun to replace the state since the call. */
  readonly isReplaced: () => boolean;
}

/** Yields the bytes, and undefined where it may be interrupted. `head`: the result of `encodeSnapshotHead`. */
type Format = (
  head: Uint8Array,
  records: () => Iterable<HistoryStep>,
  tools: { readonly kernels: Kernels; readonly meter: SliceMeter },
) => Generator<Uint8Array | undefined, void, void>;

const formats = {
  /** The store's native format: `store-snapshot.ts`. */
  snapshot: (head, records, { kernels, meter }) => snapshotChunks(head, records(), kernels, meter),
  /** An etcd database: `bolt/etcd-snapshot.ts`. */
  "etcd-snapshot": (head, records, { meter }) => etcdSnapshot(head, records, meter),
} as const satisfies Readonly<Record<string, Format>>;

export type SnapshotFormat = keyof typeof formats;

/** A frozen copy of all data. All compactions must have finished. */
export function freezeSnapshot(
  data: StoreData,
  { kernels, lane, readers, sliceUnits, isReplaced }: SnapshotParts,
  format: SnapshotFormat = "snapshot",
): MachineSnapshot {
  const { state, mvcc } = data;
  const leases = data.leases.all().map(({ keys: _, ...lease }) => lease);
  const directory = data.directory.list("");
  const frozen = data.freezeHistory(mvcc.recordCount);
  const local = async function* (): AsyncGenerator<Uint8Array> {
    const meter = new SliceMeter(sliceUnits);
    const head = encodeSnapshotHead({ state, leases, directory });
    for (const bytes of merged(formats[format](head, () => frozen.rows(), { kernels, meter }))) {
      for (let at = 0; bytes !== undefined && at < bytes.length; at += CHUNK_BYTES)
        yield bytes.subarray(at, at + CHUNK_BYTES);
      if (bytes !== undefined) continue;
      await lane.pause("snapshot");
      meter.refill();
    }
  };
  if (readers === undefined || mvcc.recordCount * ROW_UNITS <= LOCAL_SLICES * sliceUnits) {
    return { chunks: local, close: () => frozen.close() };
  }
  const history = freezeHistory(data);
  const thread = readers.stream(async () => {
    const input = await lane.do("snapshot: plan", packHistory(history, lane.meter));
    if (input === undefined) return undefined;
    const head = encodeSnapshotHead({ state, leases, directory }).slice();
    return { work: format, input: [head, ...input], opened: history.release };
  });
  // Starts immediately, because no old record is deleted until then, and the consumer may be slow.
  const first = thread
    .next()
    .then((next) => (isReplaced() ? thread.return(false) : next)) // long-read/matching-view
    .finally(history.release);
  first.catch(() => undefined); // the first chunk reports the error
  let isConsumed = false;
  return {
    chunks: () => {
      if (isConsumed) return local();
      isConsumed = true;
      return joined(first, thread, local, () => lane.pause("snapshot"));
    },
    close: () => {
      thread.return(false).catch(() => undefined); // the node is closing, and the thread with it
      frozen.close();
    },
  };
}

/** Merges small pieces, such as bbolt's pages, up to `CHUNK_BYTES`: consumers spend an iteration on each chunk. */
function* merged(pieces: ReturnType<Format>): ReturnType<Format> {
  const held: Uint8Array[] = [];
  let bytes = 0;
  for (const piece of pieces) {
    if (piece !== undefined && bytes > 0 && bytes + piece.length > CHUNK_BYTES) {
      yield concatBytes(held.splice(0));
      bytes = 0;
    }
    if (piece === undefined || piece.length >= CHUNK_BYTES) yield piece;
    else {
      held.push(piece);
      bytes += piece.length;
    }
  }
  if (bytes > 0) yield concatBytes(held);
}

async function* joined(
  first: Promise<IteratorResult<Uint8Array, boolean>>,
  thread: AsyncGenerator<Uint8Array, boolean, void>,
  local: () => AsyncGenerator<Uint8Array>,
  pause: () => Promise<void>,
): AsyncGenerator<Uint8Array> {
  let sent = 0;
  let next = await first;
  for (; next.done !== true; next = await thread.next()) {
    const { value } = next;
    for (let at = 0; at < value.length; at += CHUNK_BYTES) yield value.subarray(at, at + CHUNK_BYTES);
    sent += value.length;
  }
  if (next.value) return;
  for await (const chunk of local()) {
    if (chunk.length > sent) yield chunk.subarray(sent);
    if (sent > 0) await pause();
    sent = Math.max(0, sent - chunk.length);
  }
}

const workOf = (format: SnapshotFormat): ReaderWork =>
  function* ([head = new Uint8Array(0), ...history], { rows, kernels, meter }) {
    const records = function* (): ReturnType<typeof plannedRows> {
      for (const row of plannedRows(history, rows)) {
        if (row !== undefined) meter.spend(ROW_UNITS + row.bytes.length);
        yield row;
      }
    };
    yield* formats[format](head, records, { kernels, meter });
  };

export const snapshotWorks: Readonly<Record<SnapshotFormat, ReaderWork>> = {
  snapshot: workOf("snapshot"),
  "etcd-snapshot": workOf("etcd-snapshot"),
};
