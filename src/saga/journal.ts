/**
 * Where runs live: their journals, their inboxes, and who owns them. One contract for Althing's keyspace, for PostgreSQL and for tests.
 * Source  Gray & Cheriton 1989 (Leases); Kleppmann 2016: a lease needs a fence that the storage checks, because its holder may sleep.
 *
 * A process that executes runs is a **worker**. It joins under an id that nobody else ever has, and beats. Whoever sees no beat for a whole
 * lease ends the worker. A worker that was ended writes nothing any more, whatever it believes:
 *
 * J1. `write` checks in the same transaction that the worker has not been ended. So each run has one owner that can write.
 * J2. A run leaves a worker only after the worker has been ended, or by the worker's own hand.
 * J3. Of each run, a write is all or nothing, and repeating it has the effect of doing it once.
 * J4. A signal leaves the inbox in the write that records it. So it is received once.
 */
import type { DatabaseTransaction } from "../database/database-transaction.ts";
import type { JsonCompatible } from "../database/value-codec.ts";
import type { JsonValue } from "./entry.ts";
import type { RunStatus } from "./run/run-events.ts";
import type { SharedRows } from "./shared-rows.ts";

/** What never changes. */
export interface RunHeader {
  readonly id: string;
  readonly saga: string;
  readonly version: number;
  readonly input: JsonValue;
  /** Two runs of one id have different ones. See `randomPartOf` and `instanceOf`. */
  readonly seed: string;
  readonly createdMs: number;
  /** The run begins when it is its turn there. */
  readonly queue?: string | undefined;
}

export const SEED_MARK = "~";
/** What `ctx.random()` depends on: a fork has it from the first run, and a part of its own behind it. */
export const randomPartOf = (seed: string): string => seed.split(SEED_MARK, 1)[0] ?? seed;

/**
 * Distinguishes two runs that have the same id, one after the other. A child run has the instance of its parent: if it
 * is deleted before the parent has recorded its result, it is started again, and its steps must keep their keys.
 */
export const instanceOf = (seed: string): string => seed.slice(seed.lastIndexOf(SEED_MARK) + 1);

/** The idempotency key of a step. That of its compensation is the same, followed by `UNDO_SUFFIX`. */
export const stepKey = ({ id, seed }: Pick<RunHeader, "id" | "seed">, path: string): string =>
  `${id}/${instanceOf(seed)}/${path}`;
export const UNDO_SUFFIX = "/undo";

export interface RunState {
  readonly status: RunStatus;
  /** The result of a completed run, or the failure of an aborted one. */
  readonly data: JsonValue;
  /** The reason why the run is parked, stuck or being compensated. */
  readonly note: string | undefined;
  /** The worker that owns the run, or "" if there is none. */
  readonly owner: string;
  /** Workers that crashed while they owned the run, since its last status change. Absent: 0. */
  readonly crashes?: number | undefined;
  /** The level at which the run executes as a suspect of those crashes (`engine/crash-recovery.ts`). Absent: 0. */
  readonly isolation?: number | undefined;
}

export interface RunView extends RunHeader, RunState {}

export interface InboxMessage {
  readonly id: string;
  /** `signal`: for the program. The others are decisions of people; `retry`: do not wait for the next attempt. `corrupt`: its row cannot be read. */
  readonly type: "signal" | "cancel" | "skip" | "pause" | "retry" | "corrupt";
  /** The signal's name, the reason, or the path of the step. */
  readonly name: string;
  readonly data: JsonValue;
  readonly sentMs: number;
}

export interface ClaimedRun extends RunView {
  /** Texts of `joinEntries`, in their order. */
  readonly entries: readonly string[];
  readonly messages: readonly InboxMessage[];
}

/** What a worker adds to one run. */
export interface JournalChange {
  readonly id: string;
  /** The run begins with this write. It is refused, with all its changes, if another run has the id. */
  readonly header?: RunHeader | undefined;
  /** The id was made up at random for this run, so no other one has it. */
  readonly isNewId?: boolean | undefined;
  /** The number of the first entry. The numbers of a run have no gaps. */
  readonly from: number;
  /** Text of `joinEntries`; "": no entries. */
  readonly entries: string;
  readonly received: readonly string[];
  readonly status?: Omit<RunState, "owner"> | undefined;
  /** Wall time, when the run has ended. */
  readonly endedMs: number | undefined;
  /** The worker lets go of the run: it has ended, or waits for a person. */
  readonly releases: boolean;
}

/** Which runs a worker can execute. */
export interface Served {
  readonly saga: string;
  readonly version: number;
}

/** A free run. */
export interface Waiting extends Served {
  readonly id: string;
}

export interface WorkerView {
  readonly id: string;
  /** Changes with each beat. Negative: it owns no run, and beats seldom. */
  readonly beat: number;
  readonly isEnded: boolean;
}

export interface Survey {
  readonly workers: readonly WorkerView[];
  /** Runs of this worker with something new in the inbox. */
  readonly mail: readonly string[];
  /** Runs without an owner that this worker could execute. */
  readonly free: readonly string[];
}

/** What a journal says by itself. It is a hint and may be lost, so whoever listens also asks, only less often. */
export type JournalNews =
  /** There are free runs, or there is mail. */
  | { readonly type: "work" }
  /** Perhaps the run has ended or is parked. The journal tells it once for each `await`. */
  | { readonly type: "ended"; readonly run: string }
  /** The journal has skipped a row that it cannot read. */
  | { readonly type: "corrupt"; readonly what: string }
  /** News may have been lost. */
  | { readonly type: "gap" };

/**
 * Decides how a run that rests goes on: `running`, so it is free, or `queued`. It changes shared rows in the same transaction, may run several times, and
 * what it throws changes nothing.
 */
export type Resumption = (rows: SharedRows, status: RunStatus) => Promise<Omit<RunState, "owner">>;

/** Methods fail with AlthingError SESSION_EXPIRED when the calling worker has been ended. */
export interface Journal {
  /** Characters of an input, a result or a signal. */
  readonly payloadMax: number;
  /** `served`: what it has registered. Default: nothing. */
  join(worker: string, served?: readonly Served[]): Promise<void>;
  /** What the workers have registered that were not ended. Undefined or absent: nobody can tell. */
  deployed?(): Promise<readonly Served[] | undefined>;
  /** One for each version of a saga that has free runs. */
  waiting?(): Promise<readonly Waiting[]>;
  /** `isBack`: it has rested, and others have to watch it again. */
  beat(worker: string, beat: number, isBack?: boolean): Promise<void>;
  survey(worker: string, served: readonly Served[], limit: number): Promise<Survey>;
  /**
   * Ends a worker: itself, or one that is silent. Its runs stay its own until `release`. With `beat` it ends only if this is still the last
   * one: a worker that has just woken up may have beaten again. Resolves with whether it has ended. An end with `beat` is a crash, and `release` counts it
   * for each run; one without is an orderly shutdown.
   */
  end(worker: string, beat?: number): Promise<boolean>;
  /** Gives up to `limit` runs of an ended worker free, and forgets the worker with the last one. Resolves with whether it is forgotten. */
  release(worker: string, limit: number): Promise<boolean>;
  /**
   * Those of the runs that are still free belong to the worker. There may be thousands, and their histories may fill the memory. So it gets some of them, about as
   * many as have `charsMax` characters at most, and asks again for the others, until the answer is empty. Default `CLAIMED_CHARS_MAX`.
   */
  claim(worker: string, runs: readonly string[], charsMax?: number): Promise<readonly ClaimedRun[]>;
  /**
   * Resolves with the ids of new runs that were refused, because another run has their id. `isRepeated`: nobody knows whether the same write has
   * happened before.
   */
  write(worker: string, changes: readonly JournalChange[], isRepeated?: boolean): Promise<readonly string[]>;
  /** A run that nobody owns yet. With a queue it is `queued`, and nobody can claim it before `resume`. Resolves with false if another run has its id. */
  create(header: RunHeader): Promise<boolean>;
  /** Fails with AlthingError NOT_FOUND, or CONFLICT when the run has ended. */
  send(run: string, message: InboxMessage): Promise<void>;
  /** New messages of a run that the worker owns. */
  inbox(worker: string, run: string): Promise<readonly InboxMessage[]>;
  /** One for each id; undefined: there is no such run. `isBrief`: inputs and results that are long may be missing. */
  look(runs: readonly string[], isBrief?: boolean): Promise<readonly (RunView | undefined)[]>;
  /**
   * Commits the writes of `work` in the journal's own database, together with its result. A second call for the same path returns that result.
   * Absent: the journal has no database for programs.
   */
  once?(
    worker: string,
    run: string,
    path: string,
    work: (tx: DatabaseTransaction<JsonCompatible>) => unknown,
  ): Promise<unknown>;
  /** A transaction on rows that all processes share: for locks and queues. Absent: the journal has neither. */
  share?<T>(work: (rows: SharedRows) => Promise<T>): Promise<T>;
  /** Deletes entries that nobody needs any more, because the one with the number `before` is a checkpoint. Some may stay. */
  trim?(run: string, before: number): Promise<void>;
  /** Deletes runs that ended before this wall time, as many as fit into one go. Resolves with whether there may be more. */
  forget(beforeMs: number, limit: number): Promise<boolean>;
  /** The whole journal of a run, in order. */
  entries(run: string): Promise<readonly string[]>;
  /**
   * A parked, paused or queued run becomes free, or what `decide` says. Fails with AlthingError NOT_FOUND, or CONFLICT when it is none of them.
   */
  resume(run: string, decide?: Resumption): Promise<void>;
  /** Runs in the order of their ids, from after `from`. Inputs and results that are long may be missing. */
  list(options: { readonly from?: string; readonly limit: number }): Promise<readonly RunView[]>;
  /** Absent: whoever waits for something has to ask. */
  listen?(hear: (news: JournalNews) => void): void;
  /** Since the last survey it tells of work too, so workers ask more seldom. Default false. */
  readonly tellsOfWork?: boolean;
  /** Those who listen want to hear of the end of these runs. Resolves with false if they have to ask. */
  await?(runs: readonly string[]): Promise<boolean>;
  /** Nobody here wants to hear of this run any more. */
  stopAwaiting?(run: string): void;
  /** The engine that got the journal closes it. */
  close?(): Promise<void>;
}
