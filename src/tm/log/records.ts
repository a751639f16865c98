/**
 * The records of the decision log, stored as JSON, and their validation: any client of the namespace can write them.
 * `log-rows.ts` lists their keys. Times that end in `AtMs` are wall-clock times, for display only.
 */
import { BRANCHES_MAX, parseTxId, parseXid } from "../xid.ts";

/** The two ways to end a transaction. */
export type Decision = "commit" | "abort";
/** How a prepared branch has ended. */
export type EndState = "committed" | "rolled-back" | "mixed" | "unknown";

/** What a prepared branch must do. `wait`: its manager may still decide. `unknown`: an operator must decide. */
export type Verdict = Decision | "wait" | "unknown";

/** The reason for a verdict. */
export type Basis =
  "decided" | "ended" | "resolved" | "presumed" | "undecided" | "forgotten" | "restored" | "corrupt" | "foreign";

export interface LogRecord {
  readonly id: string;
  /** The counter of the last epoch. */
  readonly epochs: number;
}

/** A resource of a manager. */
export interface ResourceRecord {
  readonly name: string;
  readonly kind: string;
  /** The identity of its database. Empty: the manager has not reached it yet. */
  readonly id: string;
  /** Whether transactions may have committed in it without a decision. */
  readonly onePhase: boolean;
}

/** One liveness session of one manager. */
export interface EpochRecord {
  /** Its session has ended, and its collection is scheduled. */
  readonly isEnded: boolean;
  /** The name of the manager, for display. */
  readonly manager: string;
  readonly openedAtMs: number;
  /** By branch number. */
  readonly resources: readonly ResourceRecord[];
  readonly retentionMs: number;
  /** The rows and witnesses of lower sequence numbers may have been deleted. */
  readonly horizon: number;
}

/** A branch of a transaction whose decision is commit. */
export interface BranchRecord {
  readonly branch: number;
  readonly resource: string;
  readonly resourceId: string;
  /** Absent: it is not known to have ended. */
  readonly state?: EndState | undefined;
  /** Why the last attempt to commit it has failed. */
  readonly error?: string | undefined;
}

/** A commit decision. It exists until every branch has ended. */
export interface DecisionRecord {
  readonly decidedAtMs: number;
  readonly branches: readonly BranchRecord[];
}

/** A transaction with a branch that has ended against the decision. */
export interface HeuristicRecord {
  readonly decision: Decision;
  readonly foundAtMs: number;
  /** The branches whose end is known. */
  readonly branches: readonly { readonly branch: number; readonly resource: string; readonly state: EndState }[];
  /** Whether those are all branches. */
  readonly complete: boolean;
}

/** An operator's decision. */
export interface Resolution {
  readonly decision: Decision;
  readonly operator: string;
  readonly reason: string;
  readonly resolvedAtMs: number;
}

/** The result for an idempotency key. Without `txId` the key was settled as not committed. */
export interface KeyRecord {
  readonly txId?: string;
  /** JSON. Absent: undefined. */
  readonly value?: string | undefined;
}

/** A prepared branch that a scan has found. */
export interface ScannedBranch {
  readonly xid: string;
  readonly verdict: Verdict;
  readonly basis: Basis;
  /** When it was prepared, or first seen. */
  readonly sinceMs: number;
  /** Whether the scan has applied the verdict. */
  readonly finished: boolean;
  readonly error?: string | undefined;
}

/** The result of scanning one resource. */
export interface ResourceScan {
  readonly resource: string;
  readonly resourceId: string;
  readonly kind: string;
  readonly scannedAtMs: number;
  /** At most `SCANNED_MAX` of `branchCount`. */
  readonly branches: readonly ScannedBranch[];
  readonly branchCount: number;
  /** The prepared transactions of other logs and other software, which are left alone. */
  readonly foreignCount: number;
  /** Present if the resource is unreachable. `branches` then is what the last successful scan has left. */
  readonly error?: string | undefined;
  readonly unreachableSinceMs?: number | undefined;
}

export interface ScanRequest {
  readonly id: string;
  readonly dryRun: boolean;
}

export const SCANNED_MAX = 200;
const ERROR_CHARS_MAX = 300;

/** An error message, as short as records store it. */
export const shortened = (message: string): string => message.slice(0, ERROR_CHARS_MAX).toWellFormed();

export type Check<T> = (value: unknown) => value is T;
export type Test = (value: unknown) => boolean;

const isText: Test = (value) => typeof value === "string";
const isBoolean: Test = (value) => typeof value === "boolean";
/** Within the range of `Date`. */
export const isTime: Test = (value) => typeof value === "number" && Math.abs(value) <= 8.64e15;
const isBranch: Test = (value) => isCount(value) && value < BRANCHES_MAX;
const optional = (test: Test) => (value: unknown) => value === undefined || test(value);

function oneOf<const T>(...values: readonly T[]): Check<T> {
  return (value): value is T => (values as readonly unknown[]).includes(value);
}

function arrayOf<T>(check: Check<T>, lengthMax: number): Check<readonly T[]> {
  return (value): value is readonly T[] => Array.isArray(value) && value.length <= lengthMax && value.every(check);
}

function objectOf<T>(shape: Readonly<Record<keyof T, Test>>): Check<T> {
  const tests = Object.entries<Test>(shape);
  return (value): value is T =>
    typeof value === "object" && value !== null && tests.every(([name, test]) => test(Reflect.get(value, name)));
}

const isEndState = oneOf("committed", "rolled-back", "mixed", "unknown");

export const isCount = (value: unknown): value is number => Number.isSafeInteger(value) && Number(value) >= 0;
export const isDecision: Check<Decision> = oneOf("commit", "abort");

export const isLogRecord: Check<LogRecord> = objectOf<LogRecord>({
  id: (id) => typeof id === "string" && /^[\da-f]{8}$/.test(id),
  epochs: (epochs) => isCount(epochs) && epochs < 2 ** 32 - 1,
});

export const isEpochRecord: Check<EpochRecord> = objectOf<EpochRecord>({
  isEnded: isBoolean,
  manager: isText,
  openedAtMs: isTime,
  resources: arrayOf(
    objectOf<ResourceRecord>({ name: isText, kind: isText, id: isText, onePhase: isBoolean }),
    BRANCHES_MAX,
  ),
  retentionMs: isCount,
  horizon: isCount,
});

export const isDecisionRecord: Check<DecisionRecord> = objectOf<DecisionRecord>({
  decidedAtMs: isTime,
  branches: arrayOf(
    objectOf<BranchRecord>({
      branch: isBranch,
      resource: isText,
      resourceId: isText,
      state: optional(isEndState),
      error: optional(isText),
    }),
    BRANCHES_MAX,
  ),
});

export const isHeuristicRecord: Check<HeuristicRecord> = objectOf<HeuristicRecord>({
  decision: isDecision,
  foundAtMs: isTime,
  branches: arrayOf(objectOf({ branch: isBranch, resource: isText, state: isEndState }), BRANCHES_MAX),
  complete: isBoolean,
});

export const isResolution: Check<Resolution> = objectOf<Resolution>({
  decision: isDecision,
  operator: isText,
  reason: isText,
  resolvedAtMs: isTime,
});

export const isKeyRecord: Check<KeyRecord> = objectOf<KeyRecord>({
  txId: optional((txId) => parseTxId(txId) !== undefined),
  value: optional(isText),
});

export const isResourceScan: Check<ResourceScan> = objectOf<ResourceScan>({
  resource: isText,
  resourceId: isText,
  kind: isText,
  scannedAtMs: isTime,
  branches: arrayOf(
    objectOf<ScannedBranch>({
      xid: (xid) => parseXid(xid) !== undefined,
      verdict: oneOf("commit", "abort", "wait", "unknown"),
      basis: oneOf("decided", "ended", "resolved", "presumed", "undecided", "forgotten", "restored", "corrupt"),
      sinceMs: isTime,
      finished: isBoolean,
      error: optional(isText),
    }),
    SCANNED_MAX,
  ),
  branchCount: isCount,
  foreignCount: isCount,
  error: optional(isText),
  unreachableSinceMs: optional(isTime),
});

/** The log keeps this many requests for scans, with their reports. */
export const REQUESTS_MAX = 8;

export const isRequestList: Check<readonly ScanRequest[]> = arrayOf(
  objectOf<ScanRequest>({ id: (id) => typeof id === "string" && /^[\da-f]{1,32}$/.test(id), dryRun: isBoolean }),
  REQUESTS_MAX,
);

/** Returns undefined if the row is absent or invalid. */
export function parseRecord<T>(text: string | undefined, check: Check<T>): T | undefined {
  if (text === undefined) return undefined;
  try {
    const value: unknown = JSON.parse(text);
    return check(value) ? value : undefined;
  } catch {
    return undefined;
  }
}
