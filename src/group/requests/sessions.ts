/**
 * Node sessions deduplicate commands: a command that a node sends twice is applied once. The table is part of the
 * replicated state. "Client" here means the node that forwards commands, not the application that calls it: an
 * application that calls `propose` twice has issued two commands.
 * Source  Ongaro 2014, section 6.3.
 *
 * group-session/at-most-once. Commands of a session are executed in the order of their numbers, each at most once.
 * group-session/results-retained. The result of a command is retained, also in snapshots, until the client has it, as
 *     far as group-session/bounded-results allows.
 * group-session/ended-by-log. Only log entries end a session (when the table is full, a new session evicts the least
 *     recently used one), never a clock, because clocks differ between replicas. Commands of an ended session are never
 *     executed again.
 * group-session/bounded-results. The retained results fit into a checkpoint and into the single frame that offers a
 *     snapshot. If a session has too many, its oldest results are dropped. A result over 64 KiB is dropped too, with
 *     all before it. A client that is still waiting for a dropped result gets `unknown`.
 *
 * Example: n2 sends "add 5 to x", which is command 7 of session 3, to the leader n1.
 *   1. n1 commits it as entry 20, and fails before n2 learns of that.
 *   2. n2 resends command 7 to the new leader n3, which commits it again as entry 24.
 *   3. Each replica applies entry 20: the last command of session 3 was 6, so 7 is the next one. x grows by 5.
 *   4. Each replica applies entry 24: the last command of session 3 is 7, so this is a duplicate. Nothing is executed.
 * Without the table x would grow by 10. Snapshots contain it because a replica restored from a snapshot without it
 * would execute entry 24.
 */
import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import { type LogIndex, logIndex, type SessionId, sessionId } from "../../base/ids.ts";
import type { Codec } from "../state-machine.ts";

/** The limit for all results in a checkpoint; each session has an equal share. */
const RETAINED_BYTES_MAX = 16 * 1024 * 1024;
/** A larger result is never retained. A result can be as large as all data that a command has deleted. */
const RESULT_BYTES_MAX = 64 * 1024;
/** Not an option: a replica with another limit would evict other sessions, and skip their commands. */
const SESSIONS_MAX = 4_096;

interface Session<Result> {
  last: number;
  usedAt: LogIndex;
  /** Results of commands `resultsFrom`, `resultsFrom + 1`, … `last`. */
  resultsFrom: number;
  results: Result[];
}

export type SequenceCheck = "next" | "repeated" | "gap" | "no-session";

export class Sessions<Result> {
  readonly #sessionsMax: number;
  #next = 1;
  #sessions = new Map<SessionId, Session<Result>>();

  constructor(sessionsMax: number = SESSIONS_MAX) {
    this.#sessionsMax = sessionsMax;
  }

  get size(): number {
    return this.#sessions.size;
  }

  open(at: LogIndex): SessionId {
    if (this.#sessions.size >= this.#sessionsMax) this.#evict();
    const id = sessionId(this.#next++);
    this.#sessions.set(id, { last: 0, usedAt: at, resultsFrom: 1, results: [] });
    return id;
  }

  has(id: SessionId): boolean {
    return this.#sessions.has(id);
  }

  last(id: SessionId): number {
    return this.#sessions.get(id)?.last ?? 0;
  }

  check(id: SessionId, sequence: number): SequenceCheck {
    const session = this.#sessions.get(id);
    if (session === undefined) return "no-session";
    if (sequence <= session.last) return "repeated";
    return sequence === session.last + 1 ? "next" : "gap";
  }

  /** Stores the result of the next command. */
  record(id: SessionId, result: Result): void {
    const session = this.#sessions.get(id);
    if (session === undefined) return;
    session.last++;
    session.results.push(result);
  }

  /** The log has a batch of the session at index `at`. The client no longer needs results below `resultsBelow`. */
  touch(id: SessionId, at: LogIndex, resultsBelow: number): void {
    const session = this.#sessions.get(id);
    if (session === undefined) return;
    session.usedAt = at;
    const drop = Math.min(resultsBelow, session.last + 1) - session.resultsFrom;
    if (drop <= 0) return;
    if (drop >= session.results.length) session.results = [];
    else session.results.splice(0, drop);
    session.resultsFrom += drop;
  }

  /** The retained result of a command, if any. */
  result(id: SessionId, sequence: number): { readonly value: Result } | undefined {
    const session = this.#sessions.get(id);
    if (session === undefined || sequence > session.last || sequence < session.resultsFrom) return undefined;
    return { value: session.results[sequence - session.resultsFrom] as Result }; // in range by the check above
  }

  encode(results: Codec<Result>): Uint8Array {
    const out = new ByteWriter(1024).varint(this.#next).varint(this.#sessions.size);
    const share = Math.floor(RETAINED_BYTES_MAX / Math.max(1, this.#sessions.size));
    for (const [id, s] of this.#sessions) {
      const retained = newestResults(s, results, share);
      out
        .varint(id)
        .varint(s.last)
        .varint(s.usedAt)
        .varint(s.last + 1 - retained.length)
        .varint(retained.length);
      for (const bytes of retained) out.bytes(bytes);
    }
    return out.finish();
  }

  /** Throws `BytesError`. */
  restore(bytes: Uint8Array, results: Codec<Result>): void {
    const input = new ByteReader(bytes);
    this.#next = input.varint();
    this.#sessions = new Map();
    for (let left = input.varint(); left > 0; left--) {
      const id = sessionId(input.varint());
      const last = input.varint();
      const usedAt = logIndex(input.varint());
      const resultsFrom = input.varint();
      const retained: Result[] = [];
      for (let n = input.varint(); n > 0; n--) retained.push(results.decode(input.bytes()));
      this.#sessions.set(id, { last, usedAt, resultsFrom, results: retained });
    }
    input.end();
  }

  /** Evicts the least recently used session. Ties are broken by id, so every replica evicts the same one. */
  #evict(): void {
    let oldest: SessionId | undefined;
    let usedAt = Number.POSITIVE_INFINITY;
    for (const [id, session] of this.#sessions) {
      if (session.usedAt < usedAt) {
        oldest = id;
        usedAt = session.usedAt;
      }
    }
    if (oldest !== undefined) this.#sessions.delete(oldest);
  }
}

/** group-session/bounded-results. */
function newestResults<Result>(
  session: Session<Result>,
  codec: Codec<Result>,
  bytesMax: number,
): readonly Uint8Array[] {
  const retained: Uint8Array[] = [];
  let bytesLeft = bytesMax;
  for (let i = session.results.length - 1; i >= 0; i--) {
    const result = session.results[i] as Result; // in range by the loop's condition
    const bytes = codec.isOver?.(result, RESULT_BYTES_MAX) === true ? undefined : codec.encode(result);
    if (bytes === undefined || bytes.length > RESULT_BYTES_MAX) {
      // It will be too large the next time as well, on every replica, so free its memory now.
      session.results.splice(0, i + 1);
      session.resultsFrom += i + 1;
      break;
    }
    bytesLeft -= bytes.length;
    if (bytesLeft < 0) break;
    retained.push(bytes);
  }
  return retained.reverse();
}
