/** The requests of `bench/embedded.ts` to the process of a node, and the responses. */
export interface EmbeddedJob {
  readonly type: "put" | "get" | "db-put" | "db-get";
  readonly callers: number;
  readonly seconds: number;
}

export interface EmbeddedMeasure {
  readonly perSecond: number;
  readonly medianUs: number;
  /** CPU time of the application's thread for each call. */
  readonly callerUs: number;
}
