/**
 * Chooses the backups of a schedule that have expired.
 *
 * retention/whole-chains. A full backup and its increments expire together, once the last of them is older than the
 *     retention time. They are removed newest first, so every backup that remains can be restored at every moment.
 * retention/keeps-newest. Age counts at most up to the newest backup, so the newest chain never expires.
 */
import type { Manifest } from "../format/manifest.ts";

/** A job stores the ids in one row. Later jobs remove the others. */
const EXPIRED_MAX = 10_000;

/** `manifests` are ordered by `to`. Returns ids, in the order in which they must be removed. */
export function expiredBackups(
  manifests: readonly Pick<Manifest, "id" | "parent" | "takenAtMs">[],
  { retainMs, nowMs }: { readonly retainMs: number; readonly nowMs: number },
): readonly string[] {
  const cutoffMs = Math.min(nowMs, manifests.at(-1)?.takenAtMs ?? 0) - retainMs;
  const needed = new Set<string | null>();
  const expired: string[] = [];
  const ids = new Set([null, ...manifests.map(({ id }) => id)]);
  for (const [i, { id, parent, takenAtMs }] of [...manifests.entries()].reverse()) {
    // A parent whose manifest is damaged may be repaired from a copy, and then needs the backups before it.
    if (takenAtMs >= cutoffMs || needed.has(id)) needed.add(ids.has(parent) ? parent : (manifests[i - 1]?.id ?? null));
    else expired.push(id);
  }
  return expired.slice(0, EXPIRED_MAX);
}
