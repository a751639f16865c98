/**
 * Chooses the backups of a schedule that have expired.
 *
 * retention/whole-chains. A full backup and its increments expire together, once the last of them is older than the
 *     retention time. They are removed newest first, so every backup that remains can be restored at every moment.
 * retention/keeps-newest. Age counts from the newest backup, not from the clock, so the newest chain never expires.
 */
import type { Manifest } from "../format/manifest.ts";

/** `manifests` are ordered by `to`. Returns ids, in the order in which they must be removed. */
export function expiredBackups(
  manifests: readonly Pick<Manifest, "id" | "parent" | "to">[],
  retainMs: number,
): readonly string[] {
  const cutoff = (manifests.at(-1)?.to ?? 0) - retainMs * 1_000;
  const firstRetained = manifests.findIndex(({ to }) => to >= cutoff);
  const full = manifests.findLastIndex(({ parent }, i) => parent === null && i <= firstRetained);
  return manifests
    .slice(0, Math.max(0, full))
    .map(({ id }) => id)
    .reverse();
}
