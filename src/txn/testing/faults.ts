/**
 * The faults that `txn-world.ts` injects into messages, logs, leaders and gateways. Numbers without a unit are
 * probabilities.
 */
export interface Faults {
  /** For each message. */
  readonly loss: number;
  readonly repeat: number;
  readonly delayMs: number;
  /** Some messages take this long. */
  readonly stallMs: number;
  readonly stall: number;
  /** From a proposal until it is applied. */
  readonly logMs: number;
  /** An entry of a lost leader may reach the log this much later. */
  readonly lateLogMs: number;
  /** For each proposal: its leader never learns the outcome (`unknownOutcome`), or it is rejected (`fullLog`). */
  readonly unknownOutcome: number;
  readonly fullLog: number;
  /** Every 100 ms. */
  readonly leaderLoss: number;
  /** Probability that a deposed leader does not know it yet, and keeps responding for a while. */
  readonly deposed: number;
  readonly gatewayLoss: number;
  readonly gatewayPause: number;
  readonly split: number;
  readonly merge: number;
  /** Probability that merges in progress are aborted. */
  readonly abortMerge: number;
  /** Probability that the disk of a tablet becomes full for a while. */
  readonly fullDisk?: number;
}

export const noFaults: Faults = {
  loss: 0,
  repeat: 0,
  delayMs: 2,
  stallMs: 0,
  stall: 0,
  logMs: 3,
  lateLogMs: 0,
  unknownOutcome: 0,
  fullLog: 0,
  leaderLoss: 0,
  deposed: 0,
  gatewayLoss: 0,
  gatewayPause: 0,
  split: 0,
  merge: 0,
  abortMerge: 0,
};

export const allFaults: Faults = {
  loss: 0.01,
  repeat: 0.03,
  delayMs: 4,
  stallMs: 150,
  stall: 0.02,
  logMs: 3,
  lateLogMs: 0,
  unknownOutcome: 0.01,
  fullLog: 0.01,
  leaderLoss: 0.03,
  deposed: 0.5,
  gatewayLoss: 0.05,
  gatewayPause: 0.03,
  split: 0.1,
  merge: 0.2,
  abortMerge: 0.1,
};
