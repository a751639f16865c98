/**
 * The consensus engines on which the layers above consensus are simulated. The layers are the same on both, and the
 * group tests run both engines under all faults. So `npm test` uses one, and `ALTHING_LONG=1` uses both.
 */
import { type ConsensusEngine, consensusEngines } from "../../config/node-config.ts";

/** The long variants of the runs: `ALTHING_LONG=1`. */
export const isLong: boolean = process.env["ALTHING_LONG"] === "1";

export const upperLayerEngines: readonly ConsensusEngine[] = isLong
  ? consensusEngines
  : consensusEngines.filter((engine) => engine === "raft");
