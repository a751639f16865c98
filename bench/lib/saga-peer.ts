/**
 * What `npm run bench saga` asks of each engine, in the engine's own process: the same sagas, written as its manual
 * writes them.
 */

export interface SagaPeer {
  /** A run of so many steps, one after the other. Resolves with its result: how many steps there were. */
  steps(count: number): Promise<number>;
  /** The floor of such a run: its commits, one after the other, each of one row. Only on Althing's nodes. */
  commits?(count: number): Promise<void>;
  /** Five steps are done, the sixth fails permanently, and the five are undone. Resolves with how many were undone. */
  undo(): Promise<number>;
  /** So many steps at the same time. Resolves with how many results came back. */
  fan(count: number): Promise<number>;
  /**
   * One run: `alone` steps one after the other, then `together` of them a hundred at the same time, then `alone` steps
   * one after the other. Each calls `stepped`. Resolves with how many steps there were.
   */
  long(alone: number, together: number): Promise<number>;
  /** Begins a run that does one step, waits until this time, and notifies `woken`. Resolves when it is durable. */
  sleep(id: string, untilMs: number): Promise<void>;
  /**
   * Begins a run of two steps. In a process that hangs, the second one never ends. Resolves when the run is durable.
   */
  half(id: string): Promise<void>;
  /** Resolves with the result of a run that `half` has begun, here or in a process that was killed: 2. */
  end(id: string): Promise<number>;
  close(): Promise<void>;
}

export interface PeerOptions {
  /** Where the engine keeps its runs: the URL of a database or a server. */
  readonly url: string;
  /** The directory in which the engine's npm packages are installed. Althing needs none. */
  readonly packages: string;
  /** A free port, for engines whose server calls the program. */
  readonly port: number;
  readonly isHanging: boolean;
  /** A step of `long` is done. */
  readonly stepped: () => void;
  /** A run of `sleep` has woken up. */
  readonly woken: (lateMs: number) => void;
  /** A run of `half` waits in its second step. */
  readonly hanging: () => void;
}

/** The name of most steps. It is in every entry of a journal, and not ASCII, so that ASCII fast paths do not decide. */
export const STEP = "étape €";

/** Steps of `long` that happen at the same time. */
export const TOGETHER = 100;

export const peerNames = ["althing", "dbos", "restate"] as const;
export type PeerName = (typeof peerNames)[number];

export type SagaJob =
  /** `atOnce` runs at the same time; new ones begin for `forMs`. `size`: steps of one run. */
  | {
      readonly type: "steps" | "undo" | "fan" | "commits";
      readonly size: number;
      readonly atOnce: number;
      readonly forMs: number;
    }
  | { readonly type: "long"; readonly alone: number; readonly together: number }
  /** Nothing happens for a while. */
  | { readonly type: "rest"; readonly forMs: number }
  | { readonly type: "sleep"; readonly runs: number; readonly inMs: number; readonly withinMs: number }
  /** Responds when all hang. */
  | { readonly type: "hang"; readonly runs: number }
  /** Responds when all have ended. */
  | { readonly type: "end"; readonly runs: number };

export interface SagaMeasure {
  readonly ms: number;
  /** Runs of `steps`, `undo` or `fan` that have ended. */
  readonly runs: number;
  /** CPU time of this process. */
  readonly cpuMs: number;
  /** For `sleep`: how late each run woke up. */
  readonly lateMs: readonly number[];
  /** For `long`: when each step was done. */
  readonly steppedMs: readonly number[];
  /** The CPU time that this process had used then. */
  readonly steppedCpuMs: readonly number[];
}
