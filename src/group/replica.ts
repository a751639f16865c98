/**
 * The applied side of a group on one node: the state machine, the client sessions, and the log index up to which both
 * are applied.
 * Owns    applying committed entries in order; the `meta` that is saved with every checkpoint and snapshot.
 * Leaves  when to apply and when to write a checkpoint to `applier.ts` and `checkpoints.ts`.
 *
 * group/sessions-with-state. State, sessions and applied index change together and are saved together. If a checkpoint
 *     had the state without the sessions, a command that is retried after a restart would be applied twice: bug class
 *     12 (test/scenario/README.md).
 * group/applied-after-last-slice. A long-running entry is applied in slices. It counts as applied after the last slice.
 */
import { assert } from "../base/assert.ts";
import { ByteReader, BytesError, ByteWriter } from "../base/bytes.ts";
import * as c from "../base/codec.ts";
import { type LogIndex, logIndex, type SessionId, term } from "../base/ids.ts";
import { runToEnd, type SliceMeter, type Steps, unlimited } from "../base/slices.ts";
import type { Configuration } from "../consensus/contract/configuration.ts";
import { logStart, type LogStart } from "../consensus/contract/core.ts";
import { type LogRecord, RecordKind } from "../consensus/contract/record.ts";
import { decodeParts } from "./batch.ts";
import type { PeerAddress } from "./peers/peer-address.ts";
import { Sessions } from "./requests/sessions.ts";
import type { Codec, StateMachine } from "./state-machine.ts";

/** Reports the outcome of local commands to this node's proposer. */
export interface ReplicaListener<Result> {
  sessionOpened(nonce: number, session: SessionId, index: LogIndex): void;
  executed(session: SessionId, sequence: number, index: LogIndex, result: Result): void;
  /** The first command of the batch is not the next one of its session. Nothing of the batch was executed. */
  outOfSequence(session: SessionId, expected: number): void;
  noSession(session: SessionId): void;
}

/**
 * Version 2 adds the addresses of voters that a joint configuration removes, and version 3 `retained`, which only the
 * checkpoints of tablets have. Each is written only if needed.
 */
const META_VERSION_MAX = 3;

/** The contents of a meta other than the sessions. */
export interface MetaHead {
  readonly start: LogStart;
  /** Addresses of voters that the active configuration is about to remove. The configuration has only their ids. */
  readonly leaving: readonly PeerAddress[];
  /** Where the log is to begin after a restart, if before `start` (checkpoint/retained-across-restarts). */
  readonly retained?: LogStart;
}

const leavingVoters = c.list(c.struct<PeerAddress>({ id: c.nodeId, address: c.text, incarnation: c.u53 }));

export class GroupReplica<Result, Query, QueryResult> {
  readonly machine: StateMachine<Result, Query, QueryResult>;
  readonly sessions: Sessions<Result>;
  #listener: ReplicaListener<Result> | undefined;
  #applied: LogIndex = logIndex(0);
  /** group/applied-after-last-slice. Between two slices of the entry after `#applied`. */
  #isMidEntry = false;

  constructor(
    machine: StateMachine<Result, Query, QueryResult>,
    options: { readonly sessionsMax?: number | undefined; readonly listener?: ReplicaListener<Result> } = {},
  ) {
    this.machine = machine;
    this.sessions = new Sessions(options.sessionsMax);
    this.#listener = options.listener;
  }

  /** The group is created after its replica. Until then this node has no commands, so nothing is missed. */
  listen(listener: ReplicaListener<Result>): void {
    this.#listener = listener;
  }

  get applied(): LogIndex {
    return this.#applied;
  }

  get isMidEntry(): boolean {
    return this.#isMidEntry;
  }

  /** Runs `applyInSlices` to completion. */
  apply(entry: LogRecord): void {
    runToEnd(this.applyInSlices(entry, unlimited));
  }

  /**
   * Applies the next committed entry. Nothing else may be applied before the last slice. An exception stops the node,
   * because it would happen on every replica.
   */
  *applyInSlices(entry: LogRecord, meter: SliceMeter): Steps<void> {
    assert(entry.index === this.#applied + 1 && !this.#isMidEntry, "entries are applied in order, each once", {
      index: entry.index,
      applied: this.#applied,
    });
    this.#applied = entry.index;
    const { index } = entry;
    for (const part of entry.kind === RecordKind.command ? decodeParts(entry.body) : []) {
      if (part.type === "open-session") {
        const opened = this.sessions.open(index);
        this.#listener?.sessionOpened(part.nonce, opened, index);
        continue;
      }
      const { session } = part;
      this.sessions.touch(session, index, part.resultsBelow);
      let sequence = part.first;
      for (const command of part.commands) {
        const check = this.sessions.check(session, sequence);
        if (check === "next") {
          const point = { index, term: entry.term, session, sequence };
          const steps = this.machine.applyInSlices?.(command, point, meter);
          let result: Result;
          if (steps === undefined) result = this.machine.apply(command, point);
          else {
            const first = steps.next();
            result = first.done === true ? first.value : yield* this.#laterSlices(steps, index);
          }
          this.sessions.record(session, result);
          this.#listener?.executed(session, sequence, index, result);
        } else if (check === "gap") {
          this.#listener?.outOfSequence(session, this.sessions.last(session) + 1); // group-session/at-most-once
          break;
        } else if (check === "no-session") {
          this.#listener?.noSession(session); // group-session/ended-by-log
          break;
        }
        sequence++;
      }
    }
    this.machine.entryApplied?.(index);
  }

  /** group/applied-after-last-slice */
  *#laterSlices(steps: Steps<Result>, index: LogIndex): Steps<Result> {
    for (;;) {
      this.#applied = logIndex(index - 1);
      this.#isMidEntry = true;
      yield;
      this.#isMidEntry = false;
      this.#applied = index;
      const step = steps.next();
      if (step.done === true) return step.value;
    }
  }

  /** Encodes everything except the machine's own state, as of the applied index. `start` describes that index. */
  encodeMeta(start: LogStart, leaving: readonly PeerAddress[] = [], retained?: LogStart): Uint8Array {
    const isComplete = start.index === this.#applied && !this.#isMidEntry;
    assert(isComplete, "group/sessions-with-state: a checkpoint is taken at the applied point", { start: start.index });
    const version = retained !== undefined ? 3 : leaving.length === 0 ? 1 : 2;
    const out = new ByteWriter(1024).u8(version);
    logStart.write(out, start);
    if (version > 1) leavingVoters.write(out, leaving);
    if (retained !== undefined) logStart.write(out, retained);
    return out.bytes(this.sessions.encode(this.machine.results)).finish();
  }

  /** Restores sessions and applied index from a meta, after the machine has its state. Throws `BytesError`. */
  restoreMeta(meta: Uint8Array): MetaHead {
    const input = new ByteReader(meta);
    const head = decodeHead(input);
    this.sessions.restore(input.bytes(), this.machine.results);
    input.end();
    this.#applied = head.start.index;
    this.#isMidEntry = false; // the new state includes all of that entry
    return head;
  }
}

/**
 * The meta of a new group that starts with a state instead of an empty log: as if the log had been compacted at index 1
 * in term 1. Nodes that write it with equal states and equal configurations are replicas of each other from the start.
 */
export function encodeBootstrapMeta(configuration: Configuration): Uint8Array {
  const out = new ByteWriter(1024).u8(1);
  logStart.write(out, { index: logIndex(1), term: term(1), chain: 0, configuration });
  return out.bytes(new Sessions<never>(1).encode(noResults)).finish();
}

const noResults: Codec<never> = {
  encode: (value) => value,
  decode: () => {
    throw new BytesError("a new group has no results");
  },
};

/** Reads only the log start of a meta. Throws `BytesError`. */
export function startOfMeta(meta: Uint8Array): LogStart {
  return decodeHead(new ByteReader(meta)).start;
}

function decodeHead(input: ByteReader): MetaHead {
  const version = input.u8();
  if (version === 0 || version > META_VERSION_MAX) throw new BytesError("unknown version of a checkpoint");
  const start = logStart.read(input);
  const leaving = version === 1 ? [] : leavingVoters.read(input);
  return version < 3 ? { start, leaving } : { start, leaving, retained: logStart.read(input) };
}
