import { access } from "node:fs/promises";
import path from "node:path";
import { hasErrno } from "../../host/system-error.ts";

/**
 * The directory itself, or its nearest parent that exists, as an absolute path.
 * Fails with the system's error if there is none.
 */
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
