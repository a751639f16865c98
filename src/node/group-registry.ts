/**
 * The registry of the replicas that this node has created at run time or destroyed: the file `groups`.
 * Layout  magic, version, the next log id; then for each group its number, the id of its log, its promises; CRC-32 over
 *         everything. The file is written under another name, synced, and renamed over the old one.
 *
 * group-registry/unique-log-id. Each replica of a group on this node has its own log id, and no id is reused. So log
 *     records of a destroyed replica are never mistaken for records of a later one.
 * group-registry/durable-destroy. A replica's destruction is durable before any of it is deleted. From then on no
 *     message from another node recreates it.
 * group-registry/promises-outlive. The promises of a replica outlive it: the highest index that it may have
 *     acknowledged, and the highest term in which it may have voted. A later replica of the same group on this node
 *     starts as a damaged one that knows what it lacks (Alagappan et al. 2018, "PAR"; raft/damaged-no-vote,
 *     paxos/damaged-is-mute): it has no vote until the group has sent it all entries up to that index again. Otherwise
 *     a node that was removed and added again could help to elect a leader that lacks entries which this node had
 *     acknowledged. `group-host.ts` has an example.
 */

import { assert } from "../base/assert.ts";
import { ByteReader, BytesError, ByteWriter } from "../base/bytes.ts";
import * as c from "../base/codec.ts";
import { AlthingError, hasCode } from "../base/errors.ts";
import { type GroupId, groupId, type LogIndex, logIndex, type Term, term } from "../base/ids.ts";
import type { Disk } from "../ports/disk.ts";
import type { Kernels } from "../ports/kernels.ts";
import { readSmallFile, replaceFile } from "./small-files.ts";

export const GROUPS_FILE = "groups";
const MAGIC = 0x414c_4752; // "ALGR"
const VERSION = 1;

/** The promises of a group's destroyed replicas (group-registry/promises-outlive). */
export interface PastPromises {
  readonly index: LogIndex;
  readonly term: Term;
}

export const NO_PROMISES: PastPromises = { index: logIndex(0), term: term(0) };

export type ReplicaRecord =
  /** `promises`: those of past replicas, until the group has sent the entries again. */
  | { readonly type: "hosted"; readonly log: GroupId; readonly promises: PastPromises }
  | { readonly type: "destroyed"; readonly promises: PastPromises };

/** The first log id of groups created at run time. For a group that the program opens, its number is the log id. */
export const FIRST_HOSTED_LOG: GroupId = groupId(0x1_0000_0000);

type RegistryPorts = { readonly disk: Disk; readonly kernels: Kernels };
type Content = { readonly replicas: Map<GroupId, ReplicaRecord>; readonly nextLog: number };

export class GroupRegistry {
  readonly #ports: RegistryPorts;
  readonly #replicas: Map<GroupId, ReplicaRecord>;
  #nextLog: number;
  /** The write in progress, and the next one, which contains all changes that are made meanwhile. */
  #writing: Promise<void> | undefined;
  #next: Promise<void> | undefined;

  private constructor(ports: RegistryPorts, found: Content) {
    this.#ports = ports;
    this.#replicas = found.replicas;
    this.#nextLog = found.nextLog;
  }

  /** Fails with DATA_CORRUPT, DATA_NEWER, DISK_FAILED. */
  static async open(ports: RegistryPorts): Promise<GroupRegistry> {
    const bytes = await readSmallFile(ports.disk, GROUPS_FILE, Number.POSITIVE_INFINITY);
    return bytes === undefined ? GroupRegistry.empty(ports) : new GroupRegistry(ports, decode(bytes, ports.kernels));
  }

  /** The registry of a node without such groups. Nothing is written. */
  static empty(ports: RegistryPorts): GroupRegistry {
    return new GroupRegistry(ports, { replicas: new Map(), nextLog: FIRST_HOSTED_LOG });
  }

  /** Replaces a file that cannot be read by an empty registry. */
  static async reset(ports: RegistryPorts): Promise<GroupRegistry> {
    await ports.disk.remove(GROUPS_FILE);
    await ports.disk.syncDirectory("");
    return await GroupRegistry.open(ports);
  }

  /** Greater than every log id that was ever used. */
  get nextLog(): number {
    return this.#nextLog;
  }

  get replicas(): ReadonlyMap<GroupId, ReplicaRecord> {
    return this.#replicas;
  }

  replica(group: GroupId): ReplicaRecord | undefined {
    return this.#replicas.get(group);
  }

  /** Durably registers a new replica. A former one must have been destroyed. */
  async create(group: GroupId): Promise<Extract<ReplicaRecord, { type: "hosted" }>> {
    const before = this.#replicas.get(group);
    assert(before?.type !== "hosted", "group-registry/unique-log-id: one replica at a time", { group });
    const replica = {
      type: "hosted",
      log: groupId(this.#nextLog++),
      promises: before?.promises ?? NO_PROMISES,
    } as const;
    await this.#change(group, replica);
    return replica;
  }

  /** group-registry/durable-destroy. `found`: the promises according to the replica's log. */
  async destroy(group: GroupId, found: PastPromises): Promise<void> {
    const before = this.#replicas.get(group);
    assert(before?.type === "hosted", "group-registry/durable-destroy: the replica exists", { group });
    const { index, term: voted } = before.promises;
    const promises: PastPromises = {
      index: logIndex(Math.max(index, found.index)),
      term: term(Math.max(voted, found.term)),
    };
    await this.#change(group, { type: "destroyed", promises });
  }

  /** The replica has durably received everything again that past replicas had acknowledged. */
  async clearPromises(group: GroupId): Promise<void> {
    const replica = this.#replicas.get(group);
    if (replica?.type !== "hosted" || replica.promises === NO_PROMISES) return;
    await this.#change(group, { ...replica, promises: NO_PROMISES });
  }

  /** Drops the promises to groups that have ended on all nodes. The next write saves that. */
  forgetDestroyed(hasEnded: (group: GroupId) => boolean): void {
    for (const [group, { type }] of this.#replicas)
      if (type === "destroyed" && hasEnded(group)) this.#replicas.delete(group);
  }

  /** Call when this becomes another data directory, which the old promises do not bind. */
  async forgetPromises(): Promise<void> {
    for (const [group, replica] of this.#replicas) {
      if (replica.type === "hosted") this.#replicas.set(group, { ...replica, promises: NO_PROMISES });
      else this.#replicas.delete(group);
    }
    await this.#save();
  }

  async idle(): Promise<void> {
    await (this.#next ?? this.#writing)?.catch(() => undefined); // its caller gets the error
  }

  /** If the write fails, nothing has changed, and the caller may retry. */
  async #change(group: GroupId, replica: ReplicaRecord): Promise<void> {
    const before = this.#replicas.get(group);
    this.#replicas.set(group, replica);
    try {
      await this.#save();
    } catch (error) {
      if (this.#replicas.get(group) !== replica) throw error; // a later change has its own write
      if (before === undefined) this.#replicas.delete(group);
      else this.#replicas.set(group, before);
      throw error;
    }
  }

  /** Changes that are made during a write share the next one. */
  #save(): Promise<void> {
    if (this.#writing === undefined) return this.#start();
    this.#next ??= this.#writing
      .catch(() => undefined) // its caller gets the error
      .then(() => {
        this.#next = undefined;
        return this.#start();
      });
    return this.#next;
  }

  #start(): Promise<void> {
    const { disk, kernels } = this.#ports;
    const writing = replaceFile(disk, GROUPS_FILE, encode(this.#replicas, this.#nextLog, kernels)).finally(() => {
      if (this.#writing === writing) this.#writing = undefined;
    });
    this.#writing = writing;
    return writing;
  }
}

/** Reads a registry or a copy of it. Undefined if it is missing or corrupt. Fails with DATA_NEWER, DISK_FAILED. */
export async function readReplicas(
  { disk, kernels }: RegistryPorts,
  path: string,
): Promise<ReadonlyMap<GroupId, ReplicaRecord> | undefined> {
  const bytes = await readSmallFile(disk, path, Number.POSITIVE_INFINITY);
  try {
    return bytes && decode(bytes, kernels).replicas;
  } catch (error) {
    if (!hasCode(error, "DATA_CORRUPT")) throw error;
    return undefined;
  }
}

/** The log id of a destroyed replica is zero. */
const replicaRecord = c.pair(c.varint, c.struct<PastPromises>({ index: c.logIndex, term: c.term })).map<ReplicaRecord>(
  (replica) => [replica.type === "hosted" ? replica.log : 0, replica.promises],
  ([log, stored]) => {
    const promises = stored.index === 0 && stored.term === 0 ? NO_PROMISES : stored;
    return log === 0 ? { type: "destroyed", promises } : { type: "hosted", log: groupId(log), promises };
  },
);
const content = c.struct<Content>({ nextLog: c.varint, replicas: c.mapOf(c.list(c.pair(c.groupId, replicaRecord))) });

function encode(replicas: Content["replicas"], nextLog: number, kernels: Kernels): Uint8Array {
  const out = new ByteWriter(64 + replicas.size * 24).u32(MAGIC).u8(VERSION);
  content.write(out, { nextLog, replicas });
  const body = out.finish();
  return new ByteWriter(body.length + 4).raw(body).u32(kernels.crc32(body)).finish();
}

function decode(bytes: Uint8Array, kernels: Kernels): Content {
  const bodyBytes = bytes.length - 4;
  if (bodyBytes < 0) throw corrupt("it is too short");
  const body = bytes.subarray(0, bodyBytes);
  if (new ByteReader(bytes, bodyBytes).u32() !== kernels.crc32(body)) throw corrupt("bad checksum");
  try {
    const input = new ByteReader(body);
    if (input.u32() !== MAGIC) throw corrupt("it is not such a list");
    const version = input.u8();
    if (version > VERSION) {
      throw new AlthingError(
        "DATA_NEWER",
        `Cannot read the list of groups: a newer version of Althing wrote it (format ${version}); start that version`,
      );
    }
    return content.decode(c.rest.read(input));
  } catch (error) {
    if (error instanceof BytesError) throw corrupt(error.message);
    throw error;
  }
}

function corrupt(reason: string): AlthingError {
  return new AlthingError("DATA_CORRUPT", `Cannot read the list of groups (the file groups): ${reason}`);
}
