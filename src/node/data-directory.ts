/**
 * The node's data directory: which node it belongs to, and the lock that lets only one process use it.
 * Layout  `lock`; `identity` (JSON, this file); `wal/`; `meta/` (the meta group's engine and snapshots); `groups` and
 *         `groups.d/` (groups that are created while the node runs: `group-registry.ts`, `group-host.ts`);
 *         `blobs/` and `disks` (`files/disks/disk-identity.ts`); `watermarks` and `outdated` (`watermarks.ts`);
 *         `origin` (`directory-origin.ts`); `retained/` (`retained-state.ts`).
 *
 * data-directory/new-incarnation. If a data directory has lost its log, or an unknown part of it, it gets a new
 *     incarnation and is no longer an initial member of the cluster. With its old identity the node could vote a second
 *     time in the same term (dragonboat#369). The new incarnation is an odd number (`isReplacement`): the other nodes
 *     ignore the data directory until a configuration includes it.
 *
 * data-directory/key-written-once. The cluster's key (`group/peers/cluster-key.ts`) is written once and never changes.
 *
 * data-directory/written-under-lock. The lock is released only after the pending writes of the identity have ended.
 *     They could otherwise overwrite the identity that the next user of the directory has stored.
 *
 * data-directory/format-checked-first. A directory of another format, or of a cluster version that this build does not
 *     support, is rejected before anything in it is written, even the lock files.
 *
 * data-directory/format-raised-first. A node writes the current format into the identity before it opens anything else,
 *     so that an older build rejects the directory before it meets a file that it cannot read.
 *
 * Example for data-directory/new-incarnation: node 3 votes for node 1 in term 5, and then its log is lost, but not its
 * identity file. If it came back with its old identity and an empty log, it could vote for node 2 in term 5 as well,
 * and the term would have two leaders.
 */

import { assert } from "../base/assert.ts";
import { BytesError, fromUtf8, utf8 } from "../base/bytes.ts";
import { Deferred } from "../base/deferred.ts";
import { AlthingError, hasCode } from "../base/errors.ts";
import { type Incarnation, incarnation, logIndex, nodeId as nodeIdOf } from "../base/ids.ts";
import { checkReadableVersion, supportedVersions, type VersionRange } from "../config/cluster-version.ts";
import { type ConsensusEngine, consensusEngines } from "../config/node-config.ts";
import { type ClusterKey, fromHex, IDENTITY_BYTES, SECRET_BYTES } from "../group/peers/cluster-key.ts";
import type { RemovedList } from "../group/peers/removed-nodes.ts";
import type { Disk, DiskLock } from "../ports/disk.ts";
import type { Random } from "../ports/random.ts";
import { SALT_BOUND } from "../storage/wal/record-header.ts";
import { isTransientDiskError, readSmallFile, replaceFile } from "./small-files.ts";

/** The format of rows, backups, disks of blobs, and directories without tablets. Earlier ones were never released. */
export const DATA_FORMAT = 14;
/** The format of a directory that may have tablets: their versions are in segments (`keyspace/format-14.ts`). */
export const DIRECTORY_FORMAT = 15;
/** The next step for a data directory or a backup of format 2. */
export const FORMAT_2_ADVICE = "copy the data as docs/guide/data-format-2.md in the package describes";
const FILE = "identity";
const FILE_BYTES_MAX = 16 * 1024 * 1024;

export interface Identity {
  readonly nodeId: number;
  readonly cluster: string;
  /** The consensus engine that wrote the log. */
  readonly consensus: ConsensusEngine;
  readonly incarnation: Incarnation;
  /** The secret in the log's checksums (wal/unforgeable-headers). It never changes, and never leaves the node. */
  readonly walSalt: number;
  /** The directory belongs to an acceptor: it has a log and no state. */
  readonly acceptor?: true;
  /** The directory holds the single group of an application that uses `replicate`. A cluster node cannot read it. */
  readonly programGroup?: true;
  /** The node has seen a committed entry. From then on an empty log means that it was lost. */
  readonly joined: boolean;
  /** Absent: the node has not been enrolled yet (`group/peers/enrolment.ts`). */
  readonly key?: ClusterKey;
  /** Other nodes that were removed from the cluster (`removal-recorder.ts`). Absent: none. */
  readonly removed?: RemovedList;
  /** The cluster has shrunk to this voter (removal-recorder/last-voter). */
  readonly isLastVoter?: true | undefined;
  /** The node's floor (`version/version-floor.ts`). Absent: it has not stored one yet. */
  readonly clusterVersion?: number;
  /** Until then: the newest version of the build that created the directory, which may have stored such formats. */
  readonly createdForVersion?: number;
}

/** The identity of an open data directory. Changes are written sequentially, so that none undoes another. */
export class StoredIdentity {
  readonly #disk: Disk;
  #current: Identity;
  #last: Promise<unknown> = Promise.resolve();
  readonly #failed = new Deferred<unknown>();

  constructor(disk: Disk, identity: Identity) {
    this.#disk = disk;
    this.#current = identity;
  }

  get current(): Identity {
    return this.#current;
  }

  /** Resolves with the error of a failed disk, which must stop the node. The caller of that change may only retry. */
  get failed(): Promise<unknown> {
    return this.#failed.promise;
  }

  markJoined(): Promise<void> {
    return this.#change((identity) => markJoined(this.#disk, identity));
  }

  /** data-directory/key-written-once */
  storeKey(key: ClusterKey): Promise<void> {
    return this.#change((identity) => storeKey(this.#disk, identity, key));
  }

  storeRemoved(removed: RemovedList): Promise<void> {
    return this.#set({ removed });
  }

  storeLastVoter(isLastVoter: boolean): Promise<void> {
    return this.#set({ isLastVoter: isLastVoter || undefined });
  }

  storeClusterVersion(clusterVersion: number): Promise<void> {
    return this.#set({ clusterVersion });
  }

  /** Waits for the pending changes (data-directory/written-under-lock). */
  async close(): Promise<void> {
    await this.#last;
  }

  #set(fields: Partial<Identity>): Promise<void> {
    return this.#change(async (identity) => {
      const changed: Identity = { ...identity, ...fields };
      await writeIdentity(this.#disk, changed);
      return changed;
    });
  }

  #change(write: (identity: Identity) => Promise<Identity>): Promise<void> {
    const change = this.#last.then(async () => {
      this.#current = await write(this.#current);
    });
    this.#last = change.catch((error: unknown) => {
      if (hasCode(error, "DISK_FAILED") && !isTransientDiskError(error)) this.#failed.resolve(error);
    });
    return change;
  }
}

export type Owner = Pick<Identity, "nodeId" | "cluster" | "consensus" | "acceptor" | "programGroup">;
type DirectoryPorts = { readonly disk: Disk; readonly random: Random };
type LockedDirectory = { readonly identity: Identity; readonly lock: DiskLock };

/** Locks the directory, and reads or creates its identity. Fails with DATA_LOCKED and the other `DATA_` codes. */
export async function openDataDirectory(
  ports: DirectoryPorts,
  owner: Owner,
  supported: VersionRange = supportedVersions,
): Promise<LockedDirectory> {
  const lock = await lockDirectory(ports.disk, supported);
  try {
    const stored = await readIdentity(ports.disk, supported);
    if (stored !== undefined) {
      const why = mismatchOf(stored, owner);
      if (why !== undefined) throw new AlthingError("DATA_FOREIGN", `Cannot use the data directory: ${why}`);
      // data-directory/format-raised-first
      if ((await readFormat(ports.disk)) !== formatOf(stored)) await writeIdentity(ports.disk, stored);
      return { identity: stored, lock };
    }
    const identity: Identity = {
      ...owner,
      incarnation: incarnation(2 + 2 * ports.random.below(0x7fff_ffff_fffe)),
      walSalt: ports.random.below(SALT_BOUND),
      joined: false,
      ...(owner.programGroup === true ? {} : { createdForVersion: supported.max }),
    };
    await writeIdentity(ports.disk, identity);
    return { identity, lock };
  } catch (error) {
    await lock.close().catch(() => undefined); // the first error is more informative
    throw error;
  }
}

function mismatchOf(stored: Identity, owner: Owner): string | undefined {
  if (stored.nodeId !== owner.nodeId || stored.cluster !== owner.cluster) {
    const why = `it belongs to node ${stored.nodeId} of cluster "${stored.cluster}", not to node ${owner.nodeId}`;
    return `${why} of "${owner.cluster}"; choose another directory or the matching id and cluster`;
  }
  if (stored.consensus !== owner.consensus) {
    const why = `its log was written by ${stored.consensus}, and this node is to run ${owner.consensus}`;
    return `${why}; set consensus to ${stored.consensus}, or choose another directory`;
  }
  if (stored.acceptor !== owner.acceptor) {
    const kind = (acceptor?: true): string => (acceptor === true ? "an acceptor" : "a node that holds the state");
    const why = `it is that of ${kind(stored.acceptor)}, and this node is to be ${kind(owner.acceptor)}`;
    return `${why}; the two roles store different data: choose another directory, or start the node as what it was`;
  }
  if (stored.programGroup === owner.programGroup) return undefined;
  const kind = (group?: true): string =>
    group === true ? "an application's replicated state machine" : "a node of a cluster";
  const why = `it holds ${kind(stored.programGroup)}, and is opened for ${kind(owner.programGroup)}`;
  return `${why}; nothing in it was changed: choose another directory`;
}

/** Locks the directory of a stopped node; undefined if it has no identity. Fails as `openDataDirectory` does. */
export async function openStoppedDirectory(disk: Disk): Promise<LockedDirectory | undefined> {
  if (!(await disk.list("")).includes(FILE)) return undefined;
  const lock = await lockDirectory(disk);
  try {
    const identity = await readIdentity(disk);
    if (identity !== undefined) return { identity, lock };
  } catch (error) {
    await lock.close().catch(() => undefined); // the first error is more informative
    throw error;
  }
  await lock.close();
  return undefined;
}

/** Call when a member's log is lost (data-directory/new-incarnation). */
export async function renewIncarnation(ports: DirectoryPorts, identity: Identity): Promise<Identity> {
  const renewed: Identity = { ...identity, incarnation: incarnation(3 + 2 * ports.random.below(0x7fff_ffff_fffe)) };
  await writeIdentity(ports.disk, renewed);
  return renewed;
}

export async function markJoined(disk: Disk, identity: Identity): Promise<Identity> {
  const joined: Identity = { ...identity, joined: true };
  await writeIdentity(disk, joined);
  return joined;
}

/** data-directory/key-written-once: fails an assertion if the directory has another key. */
export async function storeKey(disk: Disk, identity: Identity, key: ClusterKey): Promise<Identity> {
  assert(identity.key === undefined, "data-directory/key-written-once: one key", { node: identity.nodeId });
  const keyed: Identity = { ...identity, key };
  await writeIdentity(disk, keyed);
  return keyed;
}

/** The caller reads the identity again, because another process may change it until the lock is held. */
async function lockDirectory(disk: Disk, supported?: VersionRange): Promise<DiskLock> {
  await readIdentity(disk, supported); // data-directory/format-checked-first
  return await disk.lock("lock");
}

/** Fails with DATA_OLDER or DATA_NEWER unless this version can use a data directory of that format. */
export function checkDataFormat(format: number): void {
  if (format === DATA_FORMAT || format === DIRECTORY_FORMAT) return;
  const exporting = format === 2 ? FORMAT_2_ADVICE : "export the data with that build, or use an empty directory";
  const [code, writer, next] =
    format > DIRECTORY_FORMAT
      ? (["DATA_NEWER", "a newer version", "start the newer version"] as const)
      : (["DATA_OLDER", "a pre-release build", exporting] as const);
  const supported = `formats ${DATA_FORMAT} and ${DIRECTORY_FORMAT}`;
  const why = `format ${format} was written by ${writer}, and this version supports only ${supported}`;
  throw new AlthingError(code, `Cannot use the data directory: ${why}; nothing was changed; ${next}`);
}

/** Fails as `checkDataFormat` does, unless the cluster version in an identity file is supported. */
export function checkDataVersion(
  { clusterVersion, createdForVersion }: Pick<Identity, "clusterVersion" | "createdForVersion">,
  supported: VersionRange = supportedVersions,
): void {
  const version = clusterVersion ?? createdForVersion;
  if (version !== undefined) checkReadableVersion("use the data directory", version, { supported });
}

async function readIdentity(disk: Disk, supported?: VersionRange): Promise<Identity | undefined> {
  const bytes = await readSmallFile(disk, FILE, FILE_BYTES_MAX);
  return bytes && parseIdentity(fromUtf8(bytes), supported);
}

const formatOf = ({ acceptor, programGroup }: Identity): number =>
  acceptor === true || programGroup === true ? DATA_FORMAT : DIRECTORY_FORMAT;

/** For a directory whose identity is known to be valid. */
async function readFormat(disk: Disk): Promise<unknown> {
  const bytes = await readSmallFile(disk, FILE, FILE_BYTES_MAX);
  return bytes && (JSON.parse(fromUtf8(bytes)) as { readonly format: unknown }).format; // it was parsed
}

function parseIdentity(text: string, supported?: VersionRange): Identity {
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch (cause) {
    throw new AlthingError("DATA_CORRUPT", "Cannot read the data directory: its identity file is not JSON", { cause });
  }
  const field = (name: string): unknown =>
    typeof value === "object" && value !== null ? Reflect.get(value, name) : undefined;
  const format = field("format");
  const hasFormat = typeof format === "number" && format >= 1;
  if (hasFormat) checkDataFormat(format);
  const [clusterVersion, createdForVersion] = [field("clusterVersion"), field("createdForVersion")];
  const versions = {
    ...(typeof clusterVersion === "number" ? { clusterVersion } : {}),
    ...(typeof createdForVersion === "number" ? { createdForVersion } : {}),
  };
  checkDataVersion(versions, supported);
  const id = field("nodeId");
  const cluster = field("cluster");
  const data = field("incarnation");
  const engine = field("consensus");
  const walSalt = field("walSalt");
  if (
    !hasFormat ||
    engine === undefined ||
    typeof id !== "number" ||
    typeof cluster !== "string" ||
    typeof data !== "number" ||
    !isSalt(walSalt)
  ) {
    throw new AlthingError("DATA_CORRUPT", "Cannot read the data directory: its identity file lacks a field");
  }
  const consensus = consensusEngines.find((known) => known === engine);
  if (consensus === undefined) {
    throw new AlthingError(
      "DATA_NEWER",
      "Cannot use the data directory: its log was written by a consensus engine that this version does not know; start the newer version",
    );
  }
  const joined = field("joined") === true;
  const identity: Identity = { nodeId: id, cluster, consensus, incarnation: incarnation(data), walSalt, joined };
  return {
    ...identity,
    ...(field("acceptor") === true ? { acceptor: true } : {}),
    ...(field("programGroup") === true ? { programGroup: true } : {}),
    ...(field("isLastVoter") === true ? { isLastVoter: true } : {}),
    ...versions,
    ...parseKey(field("clusterIdentity"), field("clusterSecret")),
    ...parseRemoved(field("removedNodes")),
  };
}

const isSalt = (value: unknown): value is number =>
  typeof value === "number" && Number.isInteger(value) && value >= 0 && value < SALT_BOUND;

function parseRemoved(value: unknown): { readonly removed?: RemovedList } {
  if (value === undefined) return {};
  const isCount = (one: unknown): one is number => Number.isSafeInteger(one) && Number(one) >= 0;
  const entries: readonly [string, unknown][] =
    typeof value === "object" && value !== null ? Object.entries(value) : [];
  const valid = entries.flatMap(([id, asOf]) =>
    /^[1-9]\d*$/.test(id) && isCount(Number(id)) && isCount(asOf)
      ? [[nodeIdOf(Number(id)), logIndex(asOf)] as const]
      : [],
  );
  if (valid.length > 0 && valid.length === entries.length) return { removed: new Map(valid) };
  throw new AlthingError("DATA_CORRUPT", "Cannot read the data directory: its identity file has invalid removedNodes");
}

function parseKey(identity: unknown, secret: unknown): { readonly key?: ClusterKey } {
  if (identity === undefined && secret === undefined) return {};
  try {
    if (typeof identity !== "string" || typeof secret !== "string") throw new BytesError("one of them is missing");
    return { key: { identity: fromHex(identity, IDENTITY_BYTES), secret: fromHex(secret, SECRET_BYTES) } };
  } catch (cause) {
    if (!(cause instanceof BytesError)) throw cause;
    const why = "its identity file has no valid clusterIdentity and clusterSecret";
    throw new AlthingError("DATA_CORRUPT", `Cannot read the data directory: ${why}`, { cause });
  }
}

async function writeIdentity(disk: Disk, identity: Identity): Promise<void> {
  const { nodeId, cluster, consensus, incarnation: data, joined, acceptor, programGroup, key } = identity;
  const keys = key === undefined ? {} : { clusterIdentity: key.identity.toHex(), clusterSecret: key.secret.toHex() };
  const removedNodes = identity.removed && Object.fromEntries(identity.removed);
  const fields = {
    nodeId,
    cluster,
    consensus,
    incarnation: data,
    walSalt: identity.walSalt,
    joined,
    acceptor,
    programGroup,
    ...keys,
    removedNodes,
    isLastVoter: identity.isLastVoter,
    clusterVersion: identity.clusterVersion,
    createdForVersion: identity.createdForVersion,
  };
  await replaceFile(disk, FILE, utf8(`${JSON.stringify({ format: formatOf(identity), ...fields }, null, 2)}\n`));
}
