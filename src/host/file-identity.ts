import { statSync } from "node:fs";
import { hasErrno } from "./system-error.ts";

/**
 * Tells a file from its copies and replacements, without opening it. It is stable and unique only while some process
 * has the file open. Undefined: the file is missing. Fails with other system errors.
 */
export function fileIdentity(path: string): string | undefined {
  try {
    const { dev, ino } = statSync(path, { bigint: true });
    return `${dev}:${ino}`;
  } catch (error) {
    if (hasErrno(error) && (error.code === "ENOENT" || error.code === "ENOTDIR")) return undefined;
    throw error;
  }
}
