/**
 * How a command reports an error: one sentence with the cause, the next step if there is one, and an exit code.
 * `context.ts` passes everything that a command throws through `toFailure`. A bug keeps its stack; any other error is
 * one line.
 */
import path from "node:path";
import { type CoreError, type ErrorCode, isCoreError } from "../base/errors.ts";
import { hasErrno, systemErrorText } from "../host/system-error.ts";
import type { ExitName } from "./exit-codes.ts";
import { clusterHint, hint } from "./invocation.ts";

export class CliFailure extends Error {
  readonly exit: ExitName;
  /** A command or an action that the user can try next. */
  readonly next: string | undefined;
  /** A stable code for scripts: an `ErrorCode`, or a gRPC status. */
  readonly code: string | undefined;

  constructor(
    exit: ExitName,
    message: string,
    options: { readonly next?: string | undefined; readonly code?: string | undefined; readonly cause?: unknown } = {},
  ) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause });
    this.name = "CliFailure";
    this.exit = exit;
    this.next = options.next;
    this.code = options.code;
  }

  /** The same exit code and error code, with a message or a next step that knows more of the command. */
  with(changes: { readonly message?: string; readonly next?: string }): CliFailure {
    const { exit, message, next, code, cause } = this;
    return new CliFailure(exit, changes.message ?? message, { next: changes.next ?? next, code, cause });
  }

  get line(): string {
    const message = this.message.replaceAll("\n", " ").replace(/\.$/, "");
    return this.next === undefined ? message : `${message}. Next: ${this.next}`;
  }
}

/** The exit code of every operating error. A new error does not compile until it has one. */
const exitOfCode: Readonly<Record<ErrorCode, ExitName>> = {
  GROUP_NO_LEADER: "unhealthy",
  GROUP_OVERLOADED: "failure",
  GROUP_DAMAGED: "unhealthy",
  OUTCOME_UNKNOWN: "failure",
  SESSION_EXPIRED: "failure",
  TIMEOUT: "timeout",
  ABORTED: "interrupted",
  CLOSED: "unreachable",
  NOT_LEADER: "conflict",
  MEMBERSHIP_REJECTED: "conflict",
  REQUEST_INVALID: "usage",
  REQUEST_TOO_LARGE: "usage",
  VALUE_TOO_DEEP: "usage",
  UNAUTHENTICATED: "permission",
  ACCESS_DENIED: "permission",
  NOT_FOUND: "notFound",
  CONFLICT: "conflict",
  ALREADY_EXISTS: "conflict",
  CHECK_FAILED: "conflict",
  TXN_RETRY: "conflict",
  TXN_DEADLOCK: "conflict",
  TXN_LOCK_TIMEOUT: "conflict",
  TXN_TIMEOUT: "timeout",
  SNAPSHOT_TOO_OLD: "failure",
  SAGA_ABORTED: "failure",
  SAGA_PARKED: "conflict",
  JOB_FAILED: "failure",
  CONFIG_INVALID: "usage",
  DISK_FULL: "failure",
  QUOTA_EXCEEDED: "failure",
  DISK_FAILED: "failure",
  DATA_LOCKED: "conflict",
  DATA_OLDER: "conflict",
  DATA_NEWER: "conflict",
  DATA_FOREIGN: "conflict",
  DATA_CORRUPT: "failure",
  ADDRESS_IN_USE: "conflict",
  ADDRESS_UNSAFE: "usage",
  UNREACHABLE: "unreachable",
};

export const unreachableAdvice = (): string =>
  `start the nodes, or select others with --endpoints HOST:PORT; ${hint("dev")} starts a local cluster`;

const nextOfCode = (): Partial<Readonly<Record<ErrorCode, string>>> => ({
  GROUP_NO_LEADER: clusterHint("status"),
  TXN_TIMEOUT: `${clusterHint("tx list")} shows which transactions hold locks, ${clusterHint("tablet list")} whether each tablet has a leader, ${clusterHint("status")} whether a disk is full`,
  GROUP_DAMAGED: `restore a backup, or check what remains with ${hint("recover DIR")}`,
  DATA_LOCKED: "stop the process that holds it, or choose another --dir",
  DATA_OLDER: "choose another --dir, or move the directory away",
  DATA_NEWER: "run the newer version of althing that wrote the data",
  DATA_FOREIGN: "check --id, --dir and --consensus: each node needs its own data directory",
  DISK_FULL: "free space on that disk, then retry",
  UNREACHABLE: unreachableAdvice(),
  DISK_FAILED: "check the disk of the data directory, and whether it is mounted read-only",
});

type Problem = { readonly exit: ExitName; readonly next?: string };

/** The next step for an error of `host/make-directory.ts`. */
function directoryProblem({ code, details }: CoreError): Required<Problem> | undefined {
  if (code !== "CONFIG_INVALID" || details["directory"] === undefined) return undefined;
  switch (details["errno"]) {
    case "EACCES":
    case "EPERM":
    case "EROFS":
      return { exit: "permission", next: "choose another directory, or change its permissions" };
    default:
      return { exit: exitOfCode[code], next: "choose another directory" };
  }
}

export function toFailure(error: unknown): CliFailure {
  if (error instanceof CliFailure) return error;
  if (isCoreError(error)) {
    const problem = directoryProblem(error);
    const { next: advice, remoteCode } = error.details;
    // Advice that is also part of the message is meant for applications. The command line replaces it with its own.
    const message = typeof advice === "string" ? error.message.replace(`; ${advice}`, "") : error.message;
    const next = typeof advice === "string" && message === error.message ? advice : nextOfCode()[error.code];
    return new CliFailure(problem?.exit ?? exitOfCode[error.code], message, {
      code: typeof remoteCode === "string" ? remoteCode : error.code,
      next: problem?.next ?? next,
      cause: error,
    });
  }
  if (hasErrno(error)) {
    const where = "path" in error && typeof error.path === "string" ? error.path : undefined;
    const { exit, next } = systemProblem(error.code, where);
    const message = where === undefined ? error.message : `Cannot use ${where}: ${systemErrorText(error)}`;
    return new CliFailure(exit, message, { code: error.code, next, cause: error });
  }
  const message = error instanceof Error ? (error.stack ?? error.message) : String(error);
  return new CliFailure("failure", `Bug in althing: ${message}`, { code: "BUG", cause: error });
}

function systemProblem(code: string, where: string | undefined): Problem {
  switch (code) {
    case "EACCES":
    case "EPERM":
    case "EROFS":
      return { exit: "permission", next: "choose another path, or change its permissions" };
    case "ENOENT":
      // `npm start` changes the directory, so the message names it.
      return where === undefined || path.isAbsolute(where)
        ? { exit: "notFound" }
        : { exit: "notFound", next: `check the name; relative paths start in ${process.cwd()}` };
    case "ENOSPC":
      return { exit: "failure", next: "free some space, or choose another path" };
    default:
      return { exit: "failure" };
  }
}

/** An unset shell variable must not delete everything. `all`: the arguments that do so. */
export const emptyPrefix = (all: string): CliFailure =>
  new CliFailure("usage", "Cannot delete with an empty prefix; nothing was deleted", {
    next: `if that is intended, use ${all}`,
  });

/** An unset shell variable must not select every key before the end. */
export const emptyStart = (instead: string): CliFailure =>
  new CliFailure("usage", "Cannot delete a range with an empty start; nothing was deleted", {
    next: `to delete every key before the end, use ${instead}`,
  });
