/**
 * The files of a backup target, and the JSON documents among them (design/storage.md#the-backup-format).
 *
 *     althing-backup.json     the marker: format version, cluster, and the id of the encryption key
 *     backups/ID              the manifest of a backup
 *     data/ID/contents        the list of its data files
 *     data/ID/NAME            data files (`data-file.ts`): rows, blobs, or the state of the meta group
 *
 * backup/manifest-last. The manifest is written after all other files of its backup, and is deleted before them. So
 *     files without a manifest are garbage.
 * backup/late-manifest. A target cannot reject the manifest of a deposed leader, which may arrive after the files were
 *     removed. So a backup is complete only if `contents` exists too. That file is written before the leader's last
 *     fenced write, and is deleted before the data files. An even earlier leader may write it late as well. But data
 *     files are never written twice, so the first file of the meta group, which is deleted before the others, must
 *     exist too. A parent needs no such check, because it is removed only after its increments.
 * backup/covers-interval. An increment has every version in (from, to], and `from` is the `to` of its parent. A full
 *     backup also has the versions that are visible at `from`. So a backup and its ancestors contain the keyspace at
 *     every timestamp in [from, to].
 */
import * as v from "valibot";
import { fromBase64 } from "../../base/base64.ts";
import { TIMESTAMP_MAX, type Timestamp, timestamp } from "../../base/timestamp.ts";
import type { VersionPosition } from "../../keyspace/version-export.ts";

/** The version of everything in this directory. */
export const BACKUP_FORMAT = 1;

export const MARKER_FILE = "althing-backup.json";
export const MANIFESTS = "backups/";
export const manifestName = (id: string): string => `${MANIFESTS}${id}`;
export const dataFolder = (id: string): string => `data/${id}/`;
export const contentsName = (id: string): string => `${dataFolder(id)}contents`;

/** The time of creation in UTC and a random suffix, as in `20261228T050242Z-5f3a9c`. */
export const isBackupId = (text: string): boolean => /^\d{8}T\d{6}Z-[0-9a-f]{6}$/.test(text);

export interface Marker {
  readonly format: number;
  readonly cluster: string;
  /** Distinguishes clusters with the same name. */
  readonly clusterId: string;
  /** Null: the backups are not encrypted. */
  readonly keyId: string | null;
}

export interface Manifest {
  readonly id: string;
  /** The previous backup of the chain. Null: this is a full backup. */
  readonly parent: string | null;
  /** backup/covers-interval. Timestamps approximate microseconds since 1970. */
  readonly from: Timestamp;
  readonly to: Timestamp;
  readonly cluster: string;
  readonly clusterVersion: number;
  /** `DATA_FORMAT` of the nodes, which determines the encoding of the rows. */
  readonly dataFormat: number;
  /** The schedule that created the backup, and whose retention applies to it. */
  readonly schedule: string | null;
  /** The time of day at `to` (cluster-time/majority). */
  readonly takenAtMs: number;
  /** The size of the data files, and of their content before compression. */
  readonly bytes: number;
  readonly rawBytes: number;
  /** Versions of keys, including deletions. */
  readonly rows: number;
  readonly blobs: number;
  /** The revision of the key-value store in the snapshot of the meta group. */
  readonly revision: number;
}

/** A `VersionPosition`, with the key in base64. `upTo` is absent between two keys. */
export interface PositionJson {
  readonly key: string;
  readonly upTo?: number;
}

export interface DataFile {
  /** Below `data/ID/`. Never used twice, even by two attempts of one job. */
  readonly name: string;
  readonly bytes: number;
  /** The size of the last frame. */
  readonly indexBytes: number;
  readonly rawBytes: number;
  /** The number of rows or blobs. */
  readonly count: number;
}

export interface RowsFile extends DataFile {
  readonly from: PositionJson;
  readonly to: PositionJson | null;
}

export interface Contents {
  /** Disjoint and in key order. */
  readonly rows: readonly RowsFile[];
  readonly blobs: readonly DataFile[];
  /** Their contents, in this order, are a file of `coordination/snapshot-file.ts`. */
  readonly meta: readonly DataFile[];
  /** Ranges that were removed without a deletion per key. They are empty from `at` on. Keys are in base64. */
  readonly dropped: readonly { readonly from: string; readonly to: string; readonly at: number }[];
}

export const positionJson = ({ key, upTo }: VersionPosition): PositionJson =>
  upTo === TIMESTAMP_MAX ? { key: key.toBase64() } : { key: key.toBase64(), upTo };

export const positionOf = ({ key, upTo = TIMESTAMP_MAX }: PositionJson): VersionPosition => ({
  key: fromBase64(key),
  upTo: timestamp(upTo),
});

type Schema<T> = v.GenericSchema<unknown, T>;

const count = v.pipe(v.number(), v.safeInteger(), v.minValue(0));
const stamp = v.pipe(count, v.transform(timestamp));
const id = v.pipe(v.string(), v.check(isBackupId));
const base64 = v.pipe(v.string(), v.base64());
const position = v.object({ key: base64, upTo: v.exactOptional(count) });
const file = {
  name: v.pipe(v.string(), v.regex(/^[\w-]{1,64}$/)),
  ...{ bytes: count, indexBytes: count, rawBytes: count, count },
};

export const formatSchema: Schema<{ readonly format: number }> = v.object({ format: count });

export const markerSchema: Schema<Marker> = v.object({
  format: count,
  cluster: v.string(),
  clusterId: v.string(),
  keyId: v.nullable(v.string()),
});

export const manifestSchema: Schema<Manifest> = v.object({
  id,
  parent: v.nullable(id),
  from: stamp,
  to: stamp,
  cluster: v.string(),
  schedule: v.nullable(v.string()),
  ...{ clusterVersion: count, dataFormat: count, takenAtMs: count },
  ...{ bytes: count, rawBytes: count, rows: count, blobs: count, revision: count },
});

export const contentsSchema: Schema<Contents> = v.object({
  rows: v.array(v.object({ ...file, from: position, to: v.nullable(position) })),
  blobs: v.array(v.object(file)),
  meta: v.array(v.object(file)),
  dropped: v.array(v.object({ from: base64, to: base64, at: count })),
});
