/**
 * Exactly-once puts and deletions for clients that retry them through another node.
 * Source  Lee et al. 2015, "Implementing linearizability at large scale and low latency" (completion records, and
 *         their acknowledgment by a later request).
 *
 * file-receipt/exactly-once. A change commits together with a receipt under its request's token. An attempt that finds
 *     the receipt changes nothing, whether it was sent before or after the one that wrote it.
 * file-receipt/retained. A receipt stays for `RETENTION_MS`, unless a later request releases it. A client releases only
 *     those of requests whose single attempt has responded.
 *
 * Without receipts: node 1 stalls with `write(a, "1")`. The client retries on node 2, and then writes "2". Node 1
 * resumes, and replaces the acknowledged "2" by "1".
 *
 * Each request has a new row, not a reused slot, because a batch of puts can guess only that a row is absent
 * (fs-write/guessed-reads).
 */
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import type { Database } from "../../database/database.ts";
import type { Tuple } from "../../keyspace/tuple.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Change } from "./change-queue.ts";
import { allReceipts, receiptKey } from "./object-keys.ts";
import type { RequestToken } from "./object-store.ts";
import { isInBlobs } from "./owned-content.ts";

/** file-receipt/retained */
export const RETENTION_MS: number = 24 * 3_600_000;
const PAGE_ROWS = 500;

interface Receipt {
  readonly atMs: number;
  /** A bit for each change of the request that has committed. */
  readonly done: bigint;
}

const encodeReceipt = ({ atMs, done }: Receipt): Uint8Array => utf8(`${Math.floor(atMs)} ${done.toString(16)}`);

function decodeReceipt(bytes: Uint8Array): Receipt {
  const [atMs, done] = fromUtf8(bytes).split(" ");
  return { atMs: Number(atMs), done: BigInt(`0x${done}`) };
}

/** file-receipt/exactly-once. `repeated` is the result of an attempt that finds the receipt. */
export function withReceipt<R>(
  change: Change<R>,
  { token, index = 0, released }: RequestToken,
  clock: Pick<Clock, "wallMs">,
  repeated: R,
): Change<R> {
  const key = receiptKey(token);
  const bit = 1n << BigInt(index);
  return {
    ...change,
    keys: [...(change.keys ?? []), key],
    run: async (work) => {
      const stored = await work.rows.get(key);
      const done = stored === undefined ? 0n : decodeReceipt(stored).done;
      if ((done & bit) !== 0n) {
        for (const unused of change.contents?.filter(isInBlobs) ?? []) work.release(unused);
        return repeated;
      }
      const result = await change.run(work);
      const receipt = encodeReceipt({ atMs: clock.wallMs(), done: done | bit });
      work.rows.put(key, receipt);
      if (released !== undefined && index === 0) {
        work.rows.noteStored(receiptKey(released), receipt); // saves a read. If it is restored, it expires
        work.rows.delete(receiptKey(released));
      }
      return result;
    },
  };
}

/** file-receipt/retained */
export async function removeExpiredReceipts(database: Database<Uint8Array>, nowMs: number): Promise<void> {
  for (let from: Tuple = allReceipts.from; ;) {
    const page: (readonly [Tuple, Uint8Array])[] = [];
    for await (const row of database.scan<Tuple>({ from, to: allReceipts.to, limit: PAGE_ROWS })) page.push(row);
    const expired = page.filter(([, stored]) => decodeReceipt(stored).atMs + RETENTION_MS < nowMs);
    if (expired.length > 0) {
      await database.transaction((tx) => {
        for (const [key] of expired) tx.delete(key);
        return Promise.resolve();
      });
    }
    const last = page[PAGE_ROWS - 1];
    if (last === undefined) return;
    from = [...last[0], null];
  }
}
