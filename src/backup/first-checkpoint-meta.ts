/**
 * Builds the metadata of a group's first checkpoint when its log begins with a restored state. The state replaces the
 * first log entry, and there are no client sessions yet.
 * Source  Ongaro 2014, section 5.1 (a snapshot replaces the log before it).
 */
import { EMPTY_BYTES } from "../base/bytes.ts";
import type { LogStart } from "../consensus/contract/core.ts";
import { RecordKind } from "../consensus/contract/record.ts";
import { GroupReplica } from "../group/replica.ts";
import type { StateMachine } from "../group/state-machine.ts";

export function firstCheckpointMeta<Result, Query, Response>(
  machine: StateMachine<Result, Query, Response>,
  start: LogStart,
): Uint8Array {
  const replica = new GroupReplica(machine);
  const { index, term, chain } = start;
  // The CRC-32 of empty input
  replica.apply({ kind: RecordKind.noop, index, term, chain, body: EMPTY_BYTES, bodyCrc: 0 });
  return replica.encodeMeta(start);
}

/** Offline, a split never creates a tablet. */
export const noChildren = { isKnown: (): boolean => false, onDurable: (): void => undefined };
