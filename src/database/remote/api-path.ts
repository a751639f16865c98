/** The HTTP API paths that clients use, in a separate file so that a client does not load the server. */
export const API_PREFIX = "/_althing/v1/";
/** Relative to the prefix. Returns the node's size limits for keys, values and transactions. */
export const LIMITS_NAME = "limits";
/** Remote transaction calls in the format of `call-wire.ts`. */
export const CALLS_PATH: string = `${API_PREFIX}calls`;
/** The map output of jobs (`protocols/api/shuffle-copy.ts`). */
export const RUNS_PATH: string = `${API_PREFIX}runs/`;
/** A job, attempt or file in that path. It begins with a letter or a digit, so it is never `..`. */
export const RUN_NAME: RegExp = /^[a-z0-9][a-z0-9.-]{0,99}$/;
/** The maximum number of run ranges in one request. */
export const RUN_RANGES_MAX = 64;
/** `details.reason` of an UNREACHABLE from that path: the node that stores the run is unreachable, not this node. */
export const NODE_UNREACHABLE = "node-unreachable";
