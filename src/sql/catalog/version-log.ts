/**
 * The OIDs that each of the last catalog versions has changed, so that a node reads only those objects.
 *
 *     60 00000000 · fffffff5 · database · version modulo 1024       the version, and its OIDs
 *
 * version-log/only-a-shortcut. An entry is committed with its version, and is used only for that version. If one is
 *     missing, because it was overwritten, was too long, or an older build has made that version, the node reads all
 *     objects.
 */
import { concatBytes, fromUtf8, utf8 } from "../../base/bytes.ts";
import type { StatementReads } from "../storage/statement-reads.ts";
import type { Oid } from "./relation.ts";

const ENTRIES = 1_024;
const OIDS_MAX = 2_000;
const ENTRIES_PER_READ = 32;

interface VersionLogEntry {
  readonly version: number;
  readonly oids?: readonly Oid[];
}

const keyOf = (prefix: Uint8Array, version: number): Uint8Array =>
  concatBytes([prefix, Uint8Array.of((version % ENTRIES) >>> 8, version % ENTRIES)]);

export function versionLogRow(
  prefix: Uint8Array,
  version: number,
  oids: readonly Oid[],
): readonly [key: Uint8Array, value: Uint8Array] {
  const entry: VersionLogEntry = oids.length > OIDS_MAX ? { version } : { version, oids };
  return [keyOf(prefix, version), utf8(JSON.stringify(entry))];
}

/** Of the versions after `from`, up to and including `to`. undefined: version-log/only-a-shortcut. */
export async function changedOids(
  reads: StatementReads,
  prefix: Uint8Array,
  from: number,
  to: number,
): Promise<readonly Oid[] | undefined> {
  if (to - from > ENTRIES) return undefined;
  const oids = new Set<Oid>();
  for (let first = from + 1; first <= to; first += ENTRIES_PER_READ) {
    const versions = Array.from({ length: Math.min(ENTRIES_PER_READ, to - first + 1) }, (_, i) => first + i);
    for (const [i, bytes] of (await reads.get(versions.map((version) => keyOf(prefix, version)))).entries()) {
      const entry = bytes && (JSON.parse(fromUtf8(bytes)) as VersionLogEntry); // from `versionLogRow`
      if (entry?.oids === undefined || entry.version !== versions[i]) return undefined;
      for (const oid of entry.oids) oids.add(oid);
    }
  }
  return [...oids];
}
