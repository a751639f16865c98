/**
 * Lists every blob that a row references, for the audit: a stored blob without a reference can be deleted.
 *
 * blob-audit/complete-scan. All rows are read at one snapshot, and the end is reached only if none was skipped. An
 *     error aborts the audit: nothing may be deleted after it.
 * blob-audit/past-failure. Before it fails, the scan lists the remaining rows backward, as far as it gets. So a tablet
 *     without a quorum does not keep the files behind it from being repaired.
 *
 * The snapshot makes this safe without a clock. A blob that is unreferenced in it can only be referenced later by its
 * writer, and the audit considers only blobs whose writers have finished (blob-audit/orphan).
 */
import { hasCode, isCoreError } from "../../base/errors.ts";
import type { Database } from "../../database/database.ts";
import type { ScanOptions } from "../../database/database-transaction.ts";
import type { Tuple } from "../../keyspace/tuple.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Extent } from "../contents/content-store.ts";
import { storedRows } from "../namespace/transaction-rows.ts";
import { REFERENCING, UPLOADS } from "./object-keys.ts";
import { RowReferences } from "./row-references.ts";

/** Rows per page of extents. The scan yields to the event loop between pages. */
const PAGE_ROWS = 256;

/** Yields the extents in pages, with duplicates for shared blobs. Fails as database reads do. */
export async function* references(
  database: Database,
  clock: Pick<Clock, "laterIteration">,
): AsyncGenerator<readonly Extent[], void, undefined> {
  let page: Extent[] = [];
  let last = REFERENCING.from;
  async function* scan(span: ScanOptions<Tuple>): AsyncGenerator<readonly Extent[], void, undefined> {
    let rows = 0;
    const references = new RowReferences();
    for await (const [key, value] of database.withValues(storedRows).scan<Tuple>(span)) {
      last = key;
      for (const extent of references.of(key, value).extents) page.push(extent);
      if (++rows % PAGE_ROWS !== 0) continue;
      yield page;
      page = [];
      await new Promise<void>((resolve) => clock.laterIteration(resolve));
    }
  }
  try {
    yield* scan(REFERENCING);
  } catch (error) {
    // blob-audit/past-failure. Not the uploads, whose rows must be read in order.
    if (!isCoreError(error) || hasCode(error, "CLOSED") || last[1] === UPLOADS[1]) throw error;
    try {
      yield* scan({ from: [...last, null], to: UPLOADS, reverse: true });
    } catch (second) {
      if (!isCoreError(second)) throw second;
    }
    yield page;
    throw error;
  }
  yield page;
}
