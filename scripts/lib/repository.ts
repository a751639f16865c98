/** Locates the repository and lists its files. */
import { readdirSync } from "node:fs";
import { dirname, join, relative, sep } from "node:path";
import { fileURLToPath } from "node:url";

/** The absolute path of the repository's root directory. */
export const root = join(dirname(fileURLToPath(import.meta.url)), "..", "..");

const passedOver = new Set(["node_modules", "dist", ".git", ".althing", "tmp", "results"]);

/**
 * The files below `folder` (relative to the root) for which `accept` is true, as sorted paths from the root, with `/`.
 */
export function filesBelow(folder: string, accept: (path: string) => boolean = () => true): readonly string[] {
  const found: string[] = [];
  const walk = (at: string): void => {
    for (const entry of readdirSync(at, { withFileTypes: true })) {
      if (entry.isDirectory()) {
        if (!passedOver.has(entry.name)) walk(join(at, entry.name));
      } else if (entry.isFile()) {
        const path = relative(root, join(at, entry.name)).split(sep).join("/");
        if (accept(path)) found.push(path);
      }
    }
  };
  walk(join(root, folder));
  return found.sort();
}
