/** The operations that reader threads run for the store. */
import type { ReaderWorks } from "../../storage/engine/reader-work.ts";
import { checksumWork } from "./history-work.ts";
import { rangeWork } from "./range-work.ts";
import { snapshotWorks } from "./snapshot-work.ts";

export const storeWorks = {
  range: rangeWork,
  checksum: checksumWork,
  ...snapshotWorks,
} as const satisfies ReaderWorks;
