/**
 * The backups in one target: lists them, finds the chain for a point in time, and adds and removes backups.
 * Leaves  the layout to `manifest.ts`, and reading data to `backup-chain.ts`.
 *
 * backup-collection/one-cluster-one-key. All backups in a target are of one cluster and have one key, or none. So a
 *     point in time has one meaning, and a wrong key is reported before anything is read or written.
 * backup-collection/first-marker-stays. Of two clusters that initialize a target at the same time, the second fails.
 *     Some targets have no conditional writes, so the marker is also read again before a backup is added or removed.
 * backup-collection/no-downgrade. A reader with a key accepts only encrypted backups. Otherwise a writer of
 *     the target could replace them with forged, unencrypted ones.
 * backup-collection/unbroken-chain. A chain begins with a full backup, and each increment begins where its parent ends.
 * backup-collection/small-documents. The marker and a manifest have at most `DOCUMENT_BYTES_MAX`. No key authenticates
 *     the marker, and anyone who can write to the target can add manifests, of which many are read at a time.
 */

import * as v from "valibot";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { type AlthingError, hasCode } from "../../base/errors.ts";
import { shellWord } from "../../base/shell-word.ts";
import { type Timestamp, timestamp } from "../../base/timestamp.ts";
import { checkReadableVersion } from "../../config/cluster-version.ts";
import { DATA_FORMAT } from "../../node/data-directory.ts";
import { BackupChain, OpenBackup } from "./backup-chain.ts";
import type { TargetAccess } from "./data-file.ts";
import { damaged, FileFrames, keyIdOf } from "./frames.ts";
import {
  BACKUP_FORMAT,
  type Contents,
  contentsName,
  contentsSchema,
  dataFolder,
  formatSchema,
  isBackupId,
  MANIFESTS,
  MARKER_FILE,
  type Manifest,
  type Marker,
  manifestName,
  manifestSchema,
  markerSchema,
} from "./manifest.ts";
import { type BackupTarget, backupError, type TargetFile } from "./target.ts";

export interface BackupListing {
  /** Ordered by `to`. */
  readonly manifests: readonly Manifest[];
  /** Backups whose manifest cannot be read, or whose files were removed. */
  readonly damaged: readonly { readonly id: string; readonly error: AlthingError }[];
}

const CONCURRENT_READS = 16;
/** backup-collection/small-documents. They have a few hundred bytes. */
const DOCUMENT_BYTES_MAX = 64 * 1024;
/** backup-target/bounded-reads. A value of three bytes takes many more on the heap. A file needs about ten. */
const VALUES_MAX = 6_000_000;
/** 1 for the bytes that can begin a value in JSON. */
const WEIGHTS = Uint8Array.from({ length: 256 }, (_, byte) => Number("{[,".includes(String.fromCharCode(byte))));

/** A timestamp as a time in UTC, for messages. */
export const timeText = (at: number): string => new Date(Math.floor(at / 1_000)).toISOString();

/** Methods fail with DATA_CORRUPT, and as the target does. */
export class BackupCollection {
  readonly access: TargetAccess;
  readonly marker: Marker;

  private constructor(access: TargetAccess, marker: Marker) {
    this.access = access;
    this.marker = marker;
  }

  /** Fails with NOT_FOUND (no backups), DATA_NEWER, DATA_OLDER, or REQUEST_INVALID (a wrong or missing key). */
  static async open(access: TargetAccess): Promise<BackupCollection> {
    const { target, codec, key } = access;
    const what = `the backup target ${target.url}`;
    const bytes = await readSmall(target, MARKER_FILE);
    if (bytes === undefined) {
      const next = "check the location; a directory must be mounted on every node";
      throw backupError("NOT_FOUND", `Cannot use ${what}: it has no file ${MARKER_FILE}`, next);
    }
    const { format } = parse(formatSchema, bytes, MARKER_FILE);
    if (format !== BACKUP_FORMAT) throw otherFormat(what, "backup format", format, BACKUP_FORMAT);
    const marker = parse(markerSchema, bytes, MARKER_FILE);
    const keyId = key === undefined ? null : keyIdOf(codec, key);
    if (keyId === marker.keyId) return new BackupCollection(access, marker);
    const [reason, next] =
      marker.keyId === null // backup-collection/no-downgrade
        ? ["a key was given, but its backups are not encrypted", "omit the key, or use another target"]
        : [
            `its backups are encrypted with key ${marker.keyId}, and ${keyId === null ? "no key" : `key ${keyId}`} was given`,
            "give the key of these backups with --encryption-key-file",
          ];
    throw backupError("REQUEST_INVALID", `Cannot use ${what}: ${reason}; nothing was changed`, next);
  }

  /** Opens a target for new backups, and initializes it if it is empty. Fails as `open` does, and with DATA_FOREIGN. */
  static async create(access: TargetAccess, owner: Pick<Marker, "cluster" | "clusterId">): Promise<BackupCollection> {
    const { target, codec, key } = access;
    if (!(await hasMarker(target))) {
      for await (const { name } of target.list(""))
        if (!name.startsWith(MARKER_FILE)) throw foreignError(access, "it is not empty, and has no backups");
      const marker: Marker = { format: BACKUP_FORMAT, ...owner, keyId: key === undefined ? null : keyIdOf(codec, key) };
      await target.putIfAbsent(MARKER_FILE, utf8(`${JSON.stringify(marker)}\n`));
    }
    return await BackupCollection.openOwn(access, owner.clusterId);
  }

  /** backup-collection/one-cluster-one-key. Fails as `open` does, and with DATA_FOREIGN. */
  static async openOwn(access: TargetAccess, clusterId: string): Promise<BackupCollection> {
    const collection = await BackupCollection.open(access);
    if (collection.marker.clusterId === clusterId) return collection;
    throw foreignError(access, `it has the backups of another cluster (${collection.marker.cluster})`);
  }

  /** backup/late-manifest */
  async list(): Promise<BackupListing> {
    const all = await this.#readAll();
    const parents = new Set(all.manifests.map(({ parent }) => parent));
    const complete = await listingOf(all.manifests, (one) => this.#ifComplete(one, parents.has(one.id)));
    return { manifests: complete.manifests, damaged: [...all.damaged, ...complete.damaged] };
  }

  /** All manifests that can be read, including those whose files were removed. Ordered by `to`. */
  async allManifests(): Promise<readonly Manifest[]> {
    return (await this.#readAll()).manifests;
  }

  async #readAll(): Promise<BackupListing> {
    const found: { readonly id: string }[] = [];
    for await (const { name } of boundedList(this.access.target, MANIFESTS))
      found.push({ id: name.slice(MANIFESTS.length) });
    return await listingOf(found, ({ id }) => this.manifest(id));
  }

  /** Undefined: there is no such backup. */
  async manifest(id: string): Promise<Manifest | undefined> {
    if (!isBackupId(id)) return undefined;
    const { target, codec, key } = this.access;
    const name = manifestName(id);
    const frame = await readSmall(target, name);
    const frames = new FileFrames(codec, name, key);
    return frame && parse(manifestSchema, await frames.decode(frame, 0, DOCUMENT_BYTES_MAX), name);
  }

  /** As `manifest`, but completes an interrupted `publish` (backup-job/durable). */
  async durableManifest(id: string): Promise<Manifest | undefined> {
    const manifest = await this.manifest(id);
    if (manifest !== undefined) await this.access.target.sync(manifestName(id));
    return manifest;
  }

  /** Fails with DATA_CORRUPT if the files of the backup were removed. */
  async #ifComplete(manifest: Manifest, isParent: boolean): Promise<Manifest | undefined> {
    const { id } = manifest;
    const first = isParent ? undefined : (await this.#contents(id))?.meta[0];
    const required = first === undefined ? contentsName(id) : `${dataFolder(id)}${first.name}`;
    if (await this.#has(required)) return manifest;
    if (!(await this.#has(manifestName(id)))) return undefined; // retention has just removed the backup
    throw missingFile(required);
  }

  /**
   * The chain that restores the timestamp `at`, or the end of backup `id`, or by default the end of the newest backup.
   * Fails with NOT_FOUND (no such backup, a time that is not covered, a missing increment), DATA_NEWER or DATA_OLDER.
   */
  async chainFor(choice: {
    readonly at?: Timestamp | undefined;
    readonly id?: string | undefined;
  }): Promise<BackupChain> {
    const { at, id } = choice;
    const { url } = this.access.target;
    const listing = await this.list();
    const { manifests } = listing;
    const newest = manifests.at(-1);
    // A damaged manifest may be the one that was asked for, and an older backup must not silently take its place.
    const suspect = listing.damaged.find((one) =>
      id === undefined ? at !== undefined || one.id > (newest?.id ?? "") : one.id === id,
    );
    const matching = manifests.filter(
      (one) => (id ?? one.id) === one.id && (at === undefined || (wholeMs(one.from) <= at && at <= one.to)),
    );
    if (suspect !== undefined && (at === undefined || matching.length === 0)) throw suspect.error;
    const last = matching.at(at === undefined ? -1 : 0);
    if (last === undefined) {
      const subject = [id === undefined ? "a backup" : `backup ${id}`, ...(at === undefined ? [] : [timeText(at)])];
      const reason = newest === undefined ? "it has no backups" : `its backups cover ${coverageText(manifests)}`;
      const message = `Cannot find ${subject.join(" of ")} in ${url}: ${reason}`;
      const target = `${shellWord(url)}${this.access.key === undefined ? "" : " --encryption-key-file FILE"}`;
      const next =
        id === undefined && at !== undefined && newest !== undefined && at > newest.to
          ? `choose an earlier time, or save the changes since with \`althing backup create ${target} --incremental\``
          : `list the backups with \`althing backup list ${target}\``;
      throw backupError("NOT_FOUND", message, next);
    }
    const ancestors: OpenBackup[] = [];
    for (const manifest of this.ancestorsOf(last, listing)) ancestors.push(await this.openBackup(manifest));
    return new BackupChain(
      at === undefined ? last.to : timestamp(Math.max(at, last.from)),
      ancestors,
      await this.openBackup(last),
    );
  }

  /** backup-collection/unbroken-chain: the full backup first. Fails with NOT_FOUND or DATA_CORRUPT. */
  ancestorsOf(last: Manifest, listing: BackupListing): readonly Manifest[] {
    const ancestors: Manifest[] = [];
    const byId = new Map(listing.manifests.map((manifest) => [manifest.id, manifest]));
    for (let child = last; child.parent !== null;) {
      const parent = byId.get(child.parent);
      if (parent === undefined || parent.to !== child.from || parent.to >= child.to) {
        const { parent: missing } = child;
        const message = `Cannot use backup ${last.id}: it depends on backup ${missing}, which is missing from ${this.access.target.url}`;
        const next = "copy the missing backup to the target, or choose a time before it";
        throw listing.damaged.find(({ id }) => id === missing)?.error ?? backupError("NOT_FOUND", message, next);
      }
      ancestors.push(parent);
      child = parent;
    }
    return ancestors.reverse();
  }

  /** Fails with DATA_NEWER or DATA_OLDER if this build cannot interpret the rows. */
  async openBackup(manifest: Manifest): Promise<OpenBackup> {
    const { id, dataFormat } = manifest;
    if (dataFormat !== DATA_FORMAT) throw otherFormat(`backup ${id}`, "data format", dataFormat, DATA_FORMAT);
    checkReadableVersion(`use backup ${id}`, manifest.clusterVersion);
    const contents = await this.#contents(id);
    if (contents === undefined) throw missingFile(contentsName(id));
    return new OpenBackup(this.access, manifest, contents);
  }

  /**
   * The data files must have been written (backup/manifest-last). Fails with DATA_CORRUPT if one is missing. `fence`
   * must fail if the removal of the files may have begun (backup/late-manifest).
   */
  async publish(manifest: Manifest, contents: Contents, fence?: () => Promise<void>): Promise<void> {
    const { target } = this.access;
    const folder = dataFolder(manifest.id);
    const stored = new Map<string, number>();
    for await (const { name, bytes } of boundedList(target, folder)) stored.set(name, bytes);
    for (const { name, bytes } of [...contents.rows, ...contents.blobs, ...contents.meta]) {
      if (stored.get(`${folder}${name}`) !== bytes) {
        const message = `Cannot complete the backup: ${folder}${name} was written, but is missing from ${target.url}`;
        throw backupError("DATA_CORRUPT", message, "check that all nodes reach the same target");
      }
      stored.delete(`${folder}${name}`);
    }
    const hasContents = stored.delete(contentsName(manifest.id)); // of an earlier attempt (backup-job/same-files)
    if (hasContents) await target.sync(contentsName(manifest.id));
    else await this.#write(contentsName(manifest.id), contents);
    await this.#checkOwner();
    await fence?.();
    await this.#write(manifestName(manifest.id), manifest);
    // The files of attempts that were repeated. A target that forbids deletions keeps them.
    for (const name of stored.keys()) await target.delete(name).catch(() => undefined);
  }

  /** Removes a backup, or the files of an incomplete one. The caller removes the increments that depend on it first. */
  async remove(id: string): Promise<void> {
    const { target } = this.access;
    await this.#checkOwner();
    await target.delete(manifestName(id)); // backup/manifest-last
    await target.delete(contentsName(id)); // backup/late-manifest
    const names: string[] = [];
    for await (const { name } of boundedList(target, dataFolder(id))) {
      if (name.startsWith(`${dataFolder(id)}meta-`)) names.unshift(name);
      else names.push(name);
    }
    for (const name of names) await target.delete(name);
  }

  /** backup-job/published-stays. Removes the files of a failed job, unless its backup is complete. */
  async removeIncomplete(id: string): Promise<void> {
    const isComplete = (await this.#has(manifestName(id))) && (await this.#has(contentsName(id)));
    if (!isComplete) await this.remove(id);
  }

  /** backup-collection/first-marker-stays. Fails as `openOwn` does. */
  async #checkOwner(): Promise<void> {
    await BackupCollection.openOwn(this.access, this.marker.clusterId);
  }

  async #has(name: string): Promise<boolean> {
    return (await this.access.target.get(name, { offset: 0, length: 1 })) !== undefined;
  }

  async #contents(id: string): Promise<Contents | undefined> {
    const { target, codec, key } = this.access;
    const name = contentsName(id);
    const frame = await target.get(name);
    const frames = new FileFrames(codec, name, key);
    return frame && parse(contentsSchema, await frames.decode(frame, 0, LIST_BYTES_MAX), name);
  }

  async #write(name: string, document: Manifest | Contents): Promise<void> {
    const { target, codec, key } = this.access;
    const frame = await new FileFrames(codec, name, key).encode(utf8(JSON.stringify(document)), 0);
    await target.put(name, ...frame);
  }
}

/** Fails with DATA_CORRUPT if the marker is too large, and as the target does. */
export const hasMarker = async (target: BackupTarget): Promise<boolean> =>
  (await readSmall(target, MARKER_FILE)) !== undefined;

/** backup-collection/small-documents */
async function readSmall(target: BackupTarget, name: string): Promise<Uint8Array | undefined> {
  const bytes = await target.get(name, { offset: 0, length: DOCUMENT_BYTES_MAX + 1 });
  if (bytes === undefined || bytes.length <= DOCUMENT_BYTES_MAX) return bytes;
  throw damaged(`the backup file ${name}`, `it has more than ${DOCUMENT_BYTES_MAX} bytes`);
}

async function listingOf<Item extends { readonly id: string }>(
  items: readonly Item[],
  manifestOf: (item: Item) => Promise<Manifest | undefined>,
): Promise<BackupListing> {
  const manifests: Manifest[] = [];
  const unreadable: BackupListing["damaged"][number][] = [];
  const queue = items.values();
  const read = async (): Promise<void> => {
    for (const item of queue) {
      try {
        const manifest = await manifestOf(item);
        if (manifest !== undefined) manifests.push(manifest);
      } catch (error) {
        if (!hasCode(error, "DATA_CORRUPT")) throw error;
        unreadable.push({ id: item.id, error });
      }
    }
  };
  await Promise.all(Array.from({ length: CONCURRENT_READS }, read));
  return { manifests: manifests.sort((a, b) => a.to - b.to), damaged: unreadable };
}

function parse<T>(schema: v.GenericSchema<unknown, T>, bytes: Uint8Array, name: string): T {
  let values = 0;
  for (let i = 0; i < bytes.length; i++) values += WEIGHTS[bytes[i] ?? 0] ?? 0;
  if (values > VALUES_MAX) throw damaged(`the backup file ${name}`, "it has too many entries");
  try {
    return v.parse(schema, JSON.parse(fromUtf8(bytes)), { abortEarly: true });
  } catch (cause) {
    throw damaged(`the backup file ${name}`, "its content is invalid", cause);
  }
}

const missingFile = (name: string): AlthingError => damaged(`the backup file ${name}`, "it is missing");

function otherFormat(what: string, format: string, found: number, supported: number): AlthingError {
  return backupError(
    found > supported ? "DATA_NEWER" : "DATA_OLDER",
    `Cannot use ${what}: it has ${format} ${found}, and this build supports only ${supported}; nothing was changed`,
    "use the version of althing that wrote it",
  );
}

/** The intervals that the manifests cover, as text. Only the last few are named. */
function coverageText(manifests: readonly Manifest[]): string {
  const intervals: { from: number; to: number }[] = [];
  for (const { from, to } of manifests.toSorted((a, b) => a.from - b.from)) {
    const last = intervals.at(-1);
    if (last !== undefined && from <= last.to) last.to = Math.max(last.to, to);
    else intervals.push({ from, to });
  }
  const texts = intervals.map(({ from, to }) => (from === to ? timeText(to) : `${timeText(from)} to ${timeText(to)}`));
  return [...(texts.length > 3 ? ["…"] : []), ...texts.slice(-3)].join(", ");
}

/** Users are shown milliseconds, and a full backup covers only one microsecond. */
const wholeMs = (at: Timestamp): number => at - (at % 1_000);

const foreignError = ({ target }: TargetAccess, reason: string): AlthingError =>
  backupError(
    "DATA_FOREIGN",
    `Cannot write backups to ${target.url}: ${reason}; nothing was changed`,
    "choose a new directory or prefix",
  );

/** About 800,000 data files, or 25 TiB in one backup. */
const LIST_BYTES_MAX = 128 * 1024 * 1024;
const ENTRY_BYTES = 128;

/** backup-target/bounded-reads. Fails with DATA_CORRUPT if there are too many files, and as the target does. */
async function* boundedList(target: BackupTarget, folder: string): AsyncGenerator<TargetFile, void, undefined> {
  let usedBytes = 0;
  for await (const { name, bytes } of target.list(folder)) {
    usedBytes += ENTRY_BYTES + name.length;
    if (usedBytes > LIST_BYTES_MAX) {
      const message = `Cannot list ${folder} in the backup target ${target.url}: it has too many files`;
      throw backupError("DATA_CORRUPT", message, "remove the files that are not backups, or use a new target");
    }
    yield { name: fromUtf8(utf8(name)), bytes }; // a copy, because a substring would retain the whole response
  }
}
