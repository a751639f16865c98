/** The parts of `mixed-load.ts`: each lane repeats one operation and checks its result. */

export interface Lane {
  readonly name: string;
  readonly pauseMs: number;
  /** `n` counts the attempts from 1. */
  step(n: number): Promise<void>;
  /** Reads everything that the lane has written. */
  verify?(): Promise<void>;
}

export const WAIT = { timeoutMs: 60_000 } as const;

/** Detects a hang, and says nothing about speed. */
export const LIMIT_MS = 300_000;

/** Reports a violation. An `AlthingError`, in contrast, only counts as a failed attempt. */
export function check(isRight: boolean, problem: string): void {
  if (!isRight) throw new Error(problem);
}
