/** Reads local files that may be missing. */
import { readFile } from "node:fs/promises";
import { textOfFile } from "../base/bytes.ts";
import { messageOf } from "../base/errors.ts";
import { hasErrno } from "../host/system-error.ts";
import type { ExitName } from "./exit-codes.ts";
import { CliFailure } from "./failure.ts";

/** For `catch`: returns undefined if the path does not exist, and rethrows any other error. */
export function ifMissing(error: unknown): undefined {
  if (hasErrno(error) && (error.code === "ENOENT" || error.code === "ENOTDIR")) return undefined;
  throw error;
}

/** Returns undefined if the file is missing. Fails with `exit` if it is not JSON. */
export async function readJsonFile(file: string, exit: ExitName): Promise<unknown> {
  const bytes = await readFile(file).catch(ifMissing);
  if (bytes === undefined) return undefined;
  const text = textOfFile(bytes);
  if (text === undefined)
    throw new CliFailure(exit, `Cannot read ${file}: it is not UTF-8 text`, { next: "save it as UTF-8" });
  try {
    return JSON.parse(text);
  } catch (cause) {
    throw new CliFailure(exit, `Cannot read ${file}: it is not JSON: ${messageOf(cause)}`, { cause });
  }
}
