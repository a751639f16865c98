/**
 * Migrates access keys to another cluster, with a backup or with the data directory of a last survivor. The new cluster
 * has a different secret, so the keys' secrets are re-encrypted. That requires the old cluster's secret. Without it the
 * keys stay listed but do not work (secret-box/needs-cluster-secret).
 *
 * migrate-keys/same-serial. A key retains its nonce, and therefore its serial (`StoredUsers.keySerial`). An unfinished
 *     job runs as the key that submitted it, and would otherwise fail as if that key had been replaced.
 */
import type { Directory, DirectoryUpdate } from "../coordination/directory.ts";
import type { Kernels } from "../ports/kernels.ts";
import { SecretBox } from "./secret-box.ts";
import { ACCESS_KEY_PREFIX, decodeKey, encodeKey } from "./user-rows.ts";

export interface MigratedKeys {
  readonly changes: DirectoryUpdate["changes"];
  /** The number of keys that no longer work. */
  readonly lost: number;
}

/** `from`: the old cluster's secret, if known. `to`: the new cluster's secret. */
export function migrateKeys(
  directory: Pick<Directory, "list">,
  { from, to }: { readonly from: Uint8Array | undefined; readonly to: Uint8Array },
  kernels: Kernels,
): MigratedKeys {
  const entries = directory.list(ACCESS_KEY_PREFIX);
  if (from === undefined) return { changes: [], lost: entries.length };
  const [oldBox, newBox] = [new SecretBox(kernels, from), new SecretBox(kernels, to)];
  const changes = entries.flatMap(({ name, bytes }) => {
    const { user, sealed } = decodeKey(bytes);
    const owner = { id: name.slice(ACCESS_KEY_PREFIX.length), user };
    const resealed = newBox.reseal(sealed, owner, oldBox); // migrate-keys/same-serial
    return resealed === undefined ? [] : [{ name, bytes: encodeKey({ user, sealed: resealed }) }];
  });
  return { changes, lost: entries.length - changes.length };
}
