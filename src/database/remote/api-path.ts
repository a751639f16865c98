/**
 * Paths of the HTTP API that a client library uses. They have a file of their own, so that a client does not load the
 * server.
 */
export const API_PREFIX = "/_althing/v1/";
/** Below the prefix: the largest keys, values and transactions that the node takes. */
export const LIMITS_NAME = "limits";
/** Remote transaction calls in the format of `call-wire.ts`. */
export const CALLS_PATH: string = `${API_PREFIX}calls`;
/** What maps of jobs have emitted (`protocols/api/run-copy.ts`). */
export const RUNS_PATH: string = `${API_PREFIX}runs/`;
/** So many ranges of runs are asked for at once. */
export const RUN_RANGES_MAX = 64;
/** `details.reason` of an UNREACHABLE from there: not this node, but the one that has the run does not answer. */
export const NODE_AWAY = "node-away";
