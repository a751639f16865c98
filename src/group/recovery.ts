/**
 * Opens a group from disk: loads the last checkpoint and the log entries after it, and determines what is missing.
 * Source  Alagappan et al. 2018 ("PAR"): a damaged entry that was acknowledged is not a torn tail and must not be
 *         truncated.
 */
import { assert } from "../base/assert.ts";
import { EMPTY_BYTES } from "../base/bytes.ts";
import { AlthingError, hasCode } from "../base/errors.ts";
import { type LogIndex, logIndex, type Term, term } from "../base/ids.ts";
import {
  type Configuration,
  decodeConfiguration,
  EMPTY_CONFIGURATION,
  incomingVoters,
} from "../consensus/contract/configuration.ts";
import type { ConsensusCore, LogStart, Recovered } from "../consensus/contract/core.ts";
import { isEntry, isSlot, isSticky, type LogRecord, RecordKind } from "../consensus/contract/record.ts";
import type { Ports } from "../ports/ports.ts";
import type { WalDamage } from "../storage/wal/write-ahead-log.ts";
import type { GroupOptions, RecoveryOptions } from "./group-options.ts";
import { lostEntriesRecord, lostEntriesUpTo } from "./lost-entries.ts";
import { encodeBootstrapMeta, GroupReplica, type MetaHead, startOfMeta } from "./replica.ts";
import { CheckpointFile } from "./snapshots/checkpoint-file.ts";
import { type CheckpointsStart, walTrimIndex } from "./snapshots/checkpoints.ts";
import { reinstall, removeUnfinished } from "./snapshots/snapshot-transfer.ts";
import type { DurableState } from "./state-machine.ts";

export interface RecoveredGroup<Result, Query, QueryResult> extends CheckpointsStart {
  readonly replica: GroupReplica<Result, Query, QueryResult>;
  readonly core: ConsensusCore;
  /** The configuration at the start of the log, and the addresses of the voters that it removes. */
  readonly head: MetaHead;
  /** Configurations that the log held before it was trimmed. */
  readonly configurations: readonly Configuration[];
}

/** Fails with DATA_CORRUPT, DATA_NEWER, DISK_FULL, GROUP_DAMAGED. The machine must not be used after a failure. */
export async function recoverGroup<Result, Query, QueryResult>(
  ports: Ports,
  options: GroupOptions<Result, Query, QueryResult>,
): Promise<RecoveredGroup<Result, Query, QueryResult>> {
  const { machine, group, records } = options;
  const file = machine.durable === undefined ? new CheckpointFile(ports, options.directory, machine) : undefined;
  const durable = machine.durable ?? file;
  assert(durable !== undefined, "a machine has a checkpoint of its own or a file");
  const meta = (await loadOrReinstall(ports, options, durable)) ?? (await bootstrapWithState(options, durable));

  const replica = new GroupReplica(machine, { sessionsMax: options.sessionsMax });
  const bootstrap = options.inherits === true ? undefined : options.bootstrap;
  const { start, leaving, retained }: MetaHead = meta === undefined ? emptyHead(bootstrap) : replica.restoreMeta(meta);
  const damagedUpTo = findDamage(options, start);
  if (damagedUpTo !== undefined) {
    const voters = incomingVoters(start.configuration);
    if (voters.length === 1 && voters[0] === options.nodeId) {
      throw new AlthingError(
        "GROUP_DAMAGED",
        `Cannot open group ${group}: acknowledged log entries are damaged and there is no other copy; restore from a backup`,
        { details: { group, upTo: damagedUpTo } },
      );
    }
    const isAborted = options.damage.length > 0 && options.damage.every((damage) => damage.isAborted === true);
    ports.observer.observe({ type: "log-damaged", level: isAborted ? "debug" : "warn", group, upTo: damagedUpTo });
  }
  const recordedEnd = records.findLast(({ kind }) => kind === RecordKind.start)?.index;
  const isIntact = options.damage.length === 0 && damagedUpTo === undefined;
  const isRetained = isIntact && retained !== undefined && retained.index >= (recordedEnd ?? 0);
  const core = createCore(ports, options, start, damagedUpTo, isRetained ? retained : undefined);
  const configurations = configurationsOf(records);
  // The WAL does not persist trims across a restart. After this call no recovered body can be read.
  const isRecorded = recordedEnd === start.index;
  const isEnd = isRecorded && damagedUpTo === undefined && core.status().last === start.index;
  const logStart = isRetained ? logIndex(core.status().first - 1) : start.index;
  options.wal.trim(group, isRecorded ? start.index : walTrimIndex(logStart), isEnd ? start.index : undefined);
  // Otherwise each start would find harmless damage again. A checkpoint of the whole log removes those segments.
  const isHarmless = options.damage.length > 0 && damagedUpTo === undefined;
  const cleanUpTo = isHarmless ? newestIndex(records, start.index) : undefined;
  return { replica, core, durable, file, head: { start, leaving }, configurations, cleanUpTo, recordedEnd };
}

/**
 * Loads the last checkpoint, or repeats the installation that has deleted it (transfer/install-repeatable). Not if the
 * log is empty: the snapshot would belong to an earlier member. If the disk is full or the machine rejects the
 * snapshot, this removes the snapshot and fails, so that the next attempt opens the group without a state.
 */
async function loadOrReinstall<Result, Query, QueryResult>(
  ports: Ports,
  { machine, group, directory, records, restoresInPlace }: GroupOptions<Result, Query, QueryResult>,
  durable: DurableState,
): Promise<Uint8Array | undefined> {
  let meta = await durable.load();
  if (meta === undefined && restoresInPlace === true && records.length > 0) {
    meta = await reinstall(ports, directory, async (snapshot) => {
      await machine.restore(snapshot.chunks());
      await durable.checkpoint(snapshot.meta);
      ports.observer.observe({ type: "snapshot-installed", group, index: startOfMeta(snapshot.meta).index });
    }).catch(async (error: unknown) => {
      if (!hasCode(error, "DISK_FAILED")) await removeUnfinished(ports, directory);
      throw error;
    });
  }
  await removeUnfinished(ports, directory);
  return meta;
}

/**
 * For `inherits`: writes the first checkpoint before the group opens, so that it is durable before this node promises
 * anything. Returns undefined if there is nothing to write. If the log has records but the checkpoint is missing, this
 * node has lost data that it may have acknowledged, so it must not start from scratch.
 */
async function bootstrapWithState(
  { bootstrap, inherits, records }: RecoveryOptions,
  durable: DurableState,
): Promise<Uint8Array | undefined> {
  if (inherits !== true || bootstrap === undefined || records.length > 0) return undefined;
  const meta = encodeBootstrapMeta(bootstrap);
  await durable.checkpoint(meta);
  return meta;
}

export interface RecoveredAcceptor {
  readonly core: ConsensusCore;
  readonly start: LogStart;
  readonly configurations: readonly Configuration[];
}

/** Recovers an acceptor, which has no checkpoint: its newest start record says where the log begins. */
export function recoverAcceptor(ports: Ports, options: RecoveryOptions): RecoveredAcceptor {
  const { group, records } = options;
  let { start } = emptyHead(options.bootstrap);
  for (const { kind, index, term: reached, chain, body } of records) {
    if (kind !== RecordKind.start || index <= start.index) continue;
    start = { index, term: reached, chain, configuration: decodeConfiguration(body) };
  }
  const damagedUpTo = findDamage(options, start);
  if (damagedUpTo !== undefined)
    ports.observer.observe({ type: "log-damaged", level: "warn", group, upTo: damagedUpTo });
  const core = createCore(ports, options, start, damagedUpTo);
  const configurations = configurationsOf(records);
  options.wal.trim(group, start.index);
  return { core, start, configurations };
}

function configurationsOf(records: readonly LogRecord[]): readonly Configuration[] {
  return records.filter(({ kind }) => kind === RecordKind.configuration).map(({ body }) => decodeConfiguration(body));
}

/** The head for a directory without a checkpoint. */
function emptyHead(bootstrap: Configuration = EMPTY_CONFIGURATION): MetaHead {
  return { start: { index: logIndex(0), term: term(0), chain: 0, configuration: bootstrap }, leaving: [] };
}

function createCore(
  ports: Ports,
  options: RecoveryOptions,
  start: LogStart,
  damagedUpTo: LogIndex | undefined,
  retained?: LogStart,
): ConsensusCore {
  const { damage, group, lag, limits, pace, records, timings, wal } = options;
  const lostVoteTerm = findLostVote(damage);
  const recovered: Recovered = {
    start,
    retained,
    records: ownCopies(records, (retained ?? start).index),
    damagedUpTo,
    abstains: options.isCopy === true,
    ...(lostVoteTerm === undefined ? {} : { lostVoteTerm }),
  };
  // group/loss-is-remembered
  if (damagedUpTo !== undefined) wal.append(group, [lostEntriesRecord(damagedUpTo, ports.kernels)]);
  return options.core(
    {
      id: options.nodeId,
      incarnation: options.incarnation,
      heartbeatMs: timings.heartbeatMs,
      restMs: () => pace?.restMs ?? 0,
      electionMs: timings.electionMs,
      extensionMs: () => lag.extensionMs,
      leaseMs: timings.leaseMs,
      priority: options.priority,
      votersMax: options.votersMax,
      uncommittedEntriesMax: limits.uncommittedEntriesMax,
      uncommittedBytesMax: limits.uncommittedBytesMax,
      inflightMessagesMax: limits.inflightMessagesMax,
      inflightBytesMax: limits.inflightBytesMax,
      messageBytesMax: 1024 * 1024,
      lazyMs: Math.min(options.lazyMs ?? 0, timings.heartbeatMs / 2),
      recordsChosen: options.retainsLog !== undefined, // checkpoint/retained-across-restarts
      random: () => ports.random.unit(),
      crc32: (bytes) => ports.kernels.crc32(bytes),
    },
    recovered,
    ports.clock.monotonicMs(),
  );
}

function newestIndex(records: readonly LogRecord[], atLeast: LogIndex): LogIndex {
  let newest = atLeast;
  for (const { kind, index } of records) if (!isSticky(kind) && index > newest) newest = index;
  return newest;
}

/** Reads the bodies that the log still needs. They are loaded lazily, from a WAL file that may soon be removed. */
function ownCopies(records: readonly LogRecord[], after: LogIndex): readonly LogRecord[] {
  return records.flatMap((r) => {
    if (r.kind === RecordKind.lostEntries) return []; // for the group itself, not for its engine
    return { ...r, body: isSticky(r.kind) || r.index > after ? r.body : EMPTY_BYTES };
  });
}

/**
 * The last index that may have been acknowledged, if any record up to there is missing (raft/damaged-no-vote,
 * paxos/damaged-is-mute); undefined if nothing is missing. A record whose header is unreadable too may have been one
 * more entry at the end.
 */
export function findDamage(
  options: { readonly records: readonly LogRecord[]; readonly damage: readonly WalDamage[] },
  start: LogStart,
): LogIndex | undefined {
  let newest: number = start.index;
  let unknown = 0;
  let hole = lostEntriesUpTo(options.records) > start.index || isIncomplete(options, start); // group/loss-is-remembered
  let last: number = start.index;
  for (const { kind, index } of options.records) {
    if (isEntry(kind))
      last = index; // anything above it was uncommitted, or was lost and is tracked by group/loss-is-remembered
    else if (!isPromise(kind)) newest = Math.max(newest, index);
  }
  newest = Math.max(newest, last);
  for (const { record, records } of options.damage) {
    if (record === undefined) {
      unknown += records;
      hole = true;
    } else if (!isPromise(record.kind)) {
      newest = Math.max(newest, record.index);
      // A record that is damaged in the log is not missing if the checkpoint covers it.
      const isNeeded =
        !isSticky(record.kind) || record.kind === RecordKind.start || record.kind === RecordKind.lostEntries;
      if (isNeeded && record.index > start.index) hole = true;
    }
  }
  return hole ? logIndex(newest + unknown) : undefined;
}

/** True if records are missing: entries have no gaps, and slots have none below the chosen watermark. */
function isIncomplete(
  { records, damage }: { readonly records: readonly LogRecord[]; readonly damage: readonly WalDamage[] },
  start: LogStart,
): boolean {
  let last: number = start.index;
  let isMissing = false;
  let chosen: number = start.index;
  const slots = new Set<number>();
  for (const { kind, index } of records) {
    if (kind === RecordKind.start) {
      if (index > start.index) return true; // the checkpoint that it refers to is missing
      last = start.index; // it replaces the entries before it, and some of their segments may be removed
      isMissing = false;
    }
    if (index <= start.index) continue;
    if (kind === RecordKind.chosen) chosen = Math.max(chosen, index);
    if (isSlot(kind)) slots.add(index);
    if (!isEntry(kind)) continue;
    if (index > last + 1) isMissing = true;
    last = index; // a record replaces its index and all above
  }
  if (isMissing) return true;
  // The header of a damaged `chosen` record has its index.
  for (const { record } of damage) if (record?.kind === RecordKind.chosen) chosen = Math.max(chosen, record.index);
  for (let index = start.index + 1; index <= chosen; index++) if (!slots.has(index)) return true;
  return false;
}

/**
 * The highest term (or ballot) of a vote (or promise) that this node gave and can no longer read; undefined if none was
 * lost. 0: the group was dropped on this node before it had given any.
 */
function findLostVote(damage: readonly WalDamage[]): Term | undefined {
  let lost: number | undefined;
  for (const { record } of damage)
    if (record !== undefined && isPromise(record.kind)) lost = Math.max(lost ?? 0, record.term);
  return lost === undefined ? undefined : term(lost);
}

/** A vote in Raft or a promise in Paxos. Such a record has no position in the log. */
const isPromise = (kind: number): boolean => kind === RecordKind.vote || kind === RecordKind.promise;
