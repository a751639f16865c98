/**
 * Forks all tablets of a keyspace for a new branch, on the node that has the request.
 * Leaves  what a replica does to `tablets/fork-calls.ts`, and publishing the result to `branch-registry.ts`.
 *
 * fork-driver/covers-all-keys. The forks tile the keys. The parent may split, merge and move meanwhile, so a range that
 *     could not be forked is looked up again, and gets new tablets. Those of failed attempts never get a descriptor.
 * fork-driver/majority-first. A fork counts only if a majority of its members have it on disk. The others begin empty,
 *     and could not elect a leader (replicas/never-empty).
 */
import { backoffMs } from "../../base/backoff.ts";
import { AlthingError, hasCode } from "../../base/errors.ts";
import { type GroupId, groupId, type NodeId } from "../../base/ids.ts";
import type { Timestamp } from "../../base/timestamp.ts";
import type { Member } from "../../consensus/contract/configuration.ts";
import { majority } from "../../consensus/quorum/quorum.ts";
import type { Directory } from "../../coordination/directory.ts";
import type { NodeCalls } from "../../group/peers/node-calls.ts";
import { firstTabletOf } from "../../keyspace/branch-ids.ts";
import { compareEnds, EVERY_KEY, intersectRanges, type KeyRange } from "../../keyspace/key-range.ts";
import type { BranchId, TabletDescriptor } from "../../keyspace/tablet-descriptor.ts";
import { FIRST_EPOCH, type TabletMap } from "../../keyspace/tablet-map.ts";
import { type Clock, sleep } from "../../ports/clock.ts";
import { nodeRecord } from "../placement/node-records.ts";
import { FORK_STEP_MS, type ForkRequest, forkCalls, type Settlement } from "../tablets/fork-calls.ts";
import type { TabletCallClient } from "../tablets/tablet-call-client.ts";

export interface ForkDriverOptions {
  readonly clock: Clock;
  readonly calls: NodeCalls;
  readonly tabletCalls: Pick<TabletCallClient, "call">;
  readonly directory: Directory;
  /** The members of the cluster. */
  readonly nodes: () => readonly Member[];
  /** Of the parent. Throws if that has ended. */
  readonly map: () => TabletMap;
  readonly branch: BranchId;
  readonly at: Timestamp;
  readonly cuts: readonly KeyRange[];
}

/** A range is tried again for this long after the last fork that succeeded. */
const STALLED_MS = 20_000;
/** A fork includes a checkpoint. */
const FORK_MS = 15_000;
/** After a majority, the other members are waited for this long. One that is left out needs a full copy. */
const STRAGGLER_MS = 2_000;
const LEADERS_MS = 200;
const CONCURRENT_MAX = 64;
const LEADER_POLLS = { initialDelayMs: 1, maxDelayMs: 20 };
const BACKOFF = { initialDelayMs: 20, maxDelayMs: 500 };

interface Piece {
  readonly parent: TabletDescriptor;
  readonly range: KeyRange;
}

export class ForkDriver {
  /** Above the ids of all attempts. */
  nextTablet: GroupId;
  readonly #options: ForkDriverOptions;
  /** Why the last attempt has failed, if a node has said so. */
  #cause: AlthingError | undefined;

  constructor(options: ForkDriverOptions) {
    this.#options = options;
    this.nextTablet = firstTabletOf(options.branch);
  }

  /** Fails with SNAPSHOT_TOO_OLD, DISK_FULL or GROUP_NO_LEADER. The messages are only reasons. */
  async run(signal: AbortSignal): Promise<readonly TabletDescriptor[]> {
    const { clock } = this.#options;
    const forks: TabletDescriptor[] = [];
    let progressMs = clock.monotonicMs();
    // fork-driver/covers-all-keys
    for (let missing: readonly KeyRange[] = [EVERY_KEY], round = 1; ; round++) {
      const pieces = missing.flatMap((range) => this.#piecesOf(range));
      const failed: Piece[] = [];
      for (let from = 0; from < pieces.length; from += CONCURRENT_MAX) {
        const attempts = pieces.slice(from, from + CONCURRENT_MAX).map(async (piece) => {
          const fork = await this.#fork(piece);
          if (fork === undefined) return void failed.push(piece);
          forks.push(fork);
          progressMs = clock.monotonicMs();
        });
        for (const end of await Promise.allSettled(attempts)) if (end.status === "rejected") throw end.reason;
        signal.throwIfAborted();
      }
      if (failed[0] === undefined) break;
      if (clock.monotonicMs() - progressMs > STALLED_MS) {
        const why = `tablet ${failed[0].parent.tablet} is unavailable, or a transaction in it has no outcome yet`;
        throw new AlthingError("GROUP_NO_LEADER", why, { cause: this.#cause, details: { next: "try again later" } });
      }
      missing = failed.map(({ range }) => range);
      await sleep(clock, backoffMs(BACKOFF, round), signal);
    }
    await this.#awaitLeaders(forks, signal);
    return forks;
  }

  #piecesOf(range: KeyRange): Piece[] {
    const map = this.#options.map();
    const pieces: Piece[] = [];
    for (let key: Uint8Array | undefined = range.from; key !== undefined && compareEnds(key, range.to) < 0;) {
      const { descriptor: parent } = map.at(key);
      pieces.push({ parent, range: intersectRanges(parent.range, range) ?? range });
      key = parent.range.to;
    }
    return pieces;
  }

  /** One attempt. Undefined: it has failed. */
  async #fork({ parent, range }: Piece): Promise<TabletDescriptor | undefined> {
    const { at, cuts, directory, nodes } = this.#options;
    const settled = await this.#settle(parent, range);
    if (settled.type === "too-old") throw tooOld();
    if (settled.type !== "settled") return undefined;
    const members = nodes()
      .filter(({ id }) => settled.voters.includes(id) && !nodeRecord(directory, id).fenced)
      .map((member): Member => ({ ...member, role: "voter", promote: false }));
    if (members.length === 0) return undefined;
    const child = this.nextTablet;
    this.nextTablet = groupId(child + 1);
    const configuration = { members, outgoing: [] };
    const { tablet, pinned, hasStickyEnd } = parent;
    if (!(await this.#write({ type: "fork", tablet, range, at, index: settled.index, child, configuration, cuts })))
      return undefined;
    const ids = members.map(({ id }) => id);
    const replicas = [...new Set([...parent.replicas.filter((id) => ids.includes(id)), ...ids])];
    const placed = { replicas, pinned, hasStickyEnd };
    return { ...placed, tablet: child, range, epoch: FIRST_EPOCH, bootstrap: undefined, change: undefined };
  }

  /** Asks all replicas, because the leader is not known, and one that is down must not delay it. */
  #settle({ tablet, replicas }: TabletDescriptor, range: KeyRange): Promise<Settlement> {
    const { calls, at } = this.#options;
    return new Promise((resolve, reject) => {
      const ask = async (node: NodeId): Promise<void> => {
        const call = forkCalls.call(
          calls,
          node,
          { type: "settle", tablet, range, at },
          { timeoutMs: 2 * FORK_STEP_MS },
        );
        const settled = await call.catch(this.#noteFailure);
        if (settled !== undefined && settled.type !== "later") resolve(settled);
      };
      Promise.all(replicas.map(ask)).then(() => resolve({ type: "later" }), reject);
    });
  }

  /** fork-driver/majority-first */
  async #write(request: ForkRequest): Promise<boolean> {
    const { calls, clock } = this.#options;
    const { members } = request.configuration;
    const [needed, stop] = [majority(members.length), new AbortController()];
    let forked = 0;
    let refusal: AlthingError | undefined;
    let grace: ReturnType<Clock["timer"]> | undefined;
    const options = { timeoutMs: FORK_MS, signal: stop.signal };
    const ask = async ({ id }: Member): Promise<void> => {
      const response = await forkCalls.call(calls, id, request, options).catch((error: unknown) => {
        if (hasCode(error, "DISK_FULL")) refusal = diskFull();
        this.#noteFailure(error);
      });
      if (response === "too-old") refusal = tooOld();
      if (response === "forked" && ++forked === needed) grace = clock.timer(STRAGGLER_MS, () => stop.abort());
    };
    await Promise.all(members.map(ask));
    grace?.cancel();
    if (forked < needed && refusal !== undefined) throw refusal;
    return forked >= needed;
  }

  /** A request that finds no leader backs off. But the first query needs few tablets, so the wait is short. */
  async #awaitLeaders(forks: readonly TabletDescriptor[], signal: AbortSignal): Promise<void> {
    const { clock, tabletCalls } = this.#options;
    const untilMs = clock.monotonicMs() + LEADERS_MS;
    for (const { tablet, replicas } of forks) {
      for (let polls = 1; clock.monotonicMs() < untilMs && !signal.aborted; polls++) {
        if ((await tabletCalls.call(replicas, { type: "info", tablet }, LEADERS_MS)) !== undefined) break;
        await sleep(clock, backoffMs(LEADER_POLLS, polls), signal);
      }
    }
  }

  readonly #noteFailure = (error: unknown): undefined => {
    if (!(error instanceof AlthingError)) throw error;
    this.#cause = error;
  };
}

export const diskFull = (): AlthingError =>
  new AlthingError("DISK_FULL", "the disk of a node is full", {
    details: { next: "free space, for example by deleting branches" },
  });

export const tooOld = (detail = ""): AlthingError =>
  new AlthingError("SNAPSHOT_TOO_OLD", `the time is older than the history of the parent${detail}`, {
    details: { next: "choose a later time; the setting gc.history extends the history from now on" },
  });
