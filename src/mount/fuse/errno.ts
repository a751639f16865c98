/** Translates errors into the errno values that applications see. */
import { constants } from "node:os";
import { type ErrorCode, isCoreError } from "../../base/errors.ts";

export type ErrnoName = keyof typeof constants.errno;

/** An expected failure of a system call, which the mount detects without the cluster. */
export class SyscallError extends Error {
  readonly errno: ErrnoName;

  constructor(errno: ErrnoName) {
    super(errno);
    this.errno = errno;
  }
}

const errnoOfCode: Readonly<Partial<Record<ErrorCode, ErrnoName>>> = {
  QUOTA_EXCEEDED: "EDQUOT",
  DISK_FULL: "ENOSPC",
  ACCESS_DENIED: "EACCES",
  UNAUTHENTICATED: "EACCES",
  NOT_FOUND: "ESTALE", // the bucket or snapshot has been deleted
  REQUEST_INVALID: "EINVAL",
};

/** The errno that the error names itself. Such an error is part of normal operation, and is not logged. */
export function namedErrno(error: unknown): ErrnoName | undefined {
  if (error instanceof SyscallError) return error.errno;
  const errno = isCoreError(error) ? error.details["errno"] : undefined;
  return typeof errno === "string" && errno in constants.errno ? (errno as ErrnoName) : undefined;
}

export function errnoOf(error: unknown): ErrnoName {
  return namedErrno(error) ?? (isCoreError(error) ? errnoOfCode[error.code] : undefined) ?? "EIO";
}
