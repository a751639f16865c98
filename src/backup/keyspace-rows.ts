/** The rows of a new cluster, and the keys at which a restore or a recovery splits them into tablets. */

export interface KeyspaceRow {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

/** Passes all rows to `visit`, page by page, in key order. Every call passes the same rows. */
export type KeyspaceRows = (visit: (rows: readonly KeyspaceRow[]) => Promise<void> | void) => Promise<unknown>;

/** The statistics that a restore needs before it starts. */
export interface KeyspaceSize {
  readonly keys: number;
  /** The size of all keys and values. */
  readonly bytes: number;
  /** The first key of every tablet except the first one. */
  readonly cuts: readonly Uint8Array[];
}

/** Half the size at which a tablet's leader splits the tablet. */
const TABLET_BYTES = 128 * 1024 * 1024;

/** Counts the rows and chooses the tablet boundaries. Fails as `rows` does. */
export async function measureKeyspace(
  readRows: KeyspaceRows,
  { tabletBytes = TABLET_BYTES }: { readonly tabletBytes?: number } = {},
): Promise<KeyspaceSize> {
  const cuts: Uint8Array[] = [];
  let keys = 0;
  let bytes = 0;
  let cutAt = tabletBytes;
  await readRows((rows) => {
    for (const { key, value } of rows) {
      if (bytes >= cutAt) {
        cuts.push(key.slice());
        cutAt = bytes + tabletBytes;
      }
      keys++;
      bytes += key.length + value.length;
    }
  });
  return { keys, bytes, cuts };
}
