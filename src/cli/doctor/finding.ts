/** What the checks of `althing doctor` share: their result, with a suggested fix, and the directory that they probe. */
import { access } from "node:fs/promises";
import path from "node:path";
import { hasErrno } from "../../host/system-error.ts";
export interface Finding {
  readonly name: string;
  readonly result: "ok" | "warn" | "fail";
  readonly text: string;
  readonly next?: string;
}

/** Returns a constructor for each result of the check with this name. */
export function findingsOf(name: string): Record<Finding["result"], (text: string, next?: string) => Finding> {
  const of = (result: Finding["result"]) => (text: string, next?: string) =>
    next === undefined ? { name, result, text } : { name, result, text, next };
  return { ok: of("ok"), warn: of("warn"), fail: of("fail") };
}

/** The absolute path of the directory or its nearest existing parent. Fails with a system error if there is none. */
export async function nearestExisting(directory: string): Promise<string> {
  for (let at = path.resolve(directory); ; at = path.dirname(at)) {
    try {
      await access(at);
      return at;
    } catch (error) {
      if (at === path.dirname(at) || !hasErrno(error)) throw error;
    }
  }
}
