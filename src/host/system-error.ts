/** Errors of the operating system, as Node.js reports them. */
import { isError } from "../base/realm.ts";

export type SystemError = Error & { readonly code: string };

export function hasErrno(error: unknown): error is SystemError {
  return isError(error) && "code" in error && typeof error.code === "string" && "errno" in error;
}

/** The description of a system error without its code and system call, for example "permission denied". */
export function systemErrorText(error: SystemError): string {
  if (error.code === "ENOENT") return "it does not exist"; // the system's text also fits a missing parent directory
  return /^[A-Z]+: ([^,]+)/.exec(error.message)?.[1] ?? error.message;
}
