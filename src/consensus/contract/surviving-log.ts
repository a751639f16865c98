/**
 * What a single replica can say about the log of its group, when it is the only one left. No quorum can be asked any
 * more, so nobody knows which of the last entries were committed. `backup/survivor/` makes a new cluster from it.
 *
 * U1. Every entry that may have been acknowledged, and that this replica has, is kept. So entries at the end may be among
 *     them that were never committed.
 * U2. The entries are a log that the group could have had: they follow each other without a gap, and each was proposed by
 *     some leader.
 */
import type { LogIndex } from "../../base/ids.ts";
import type { Configuration } from "./configuration.ts";
import type { Recovered } from "./core.ts";
import type { LogRecord } from "./record.ts";

export interface SurvivingLog {
  /** The replica knew that the entries up to here are committed. */
  readonly committed: LogIndex;
  /** The entries after `Recovered.start`, in order, ready to be applied. */
  readonly entries: readonly LogRecord[];
  /** The newest configuration in the log. */
  readonly configuration: Configuration;
}

export type SurvivingLogReader = (recovered: Recovered, crc32: (bytes: Uint8Array) => number) => SurvivingLog;
