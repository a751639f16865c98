/**
 * `npm start`: runs the command from a build of the current sources, which it makes if there is none. Four processes
 * that each load a thousand TypeScript files take longer than that build.
 */
import { pathToFileURL } from "node:url";
import { root } from "./lib/repository.ts";
import { currentBuild, mainOf, useBuild } from "./start/builds.ts";

async function program(): Promise<string> {
  try {
    const current = currentBuild(root);
    if (current !== undefined) useBuild(current);
    return pathToFileURL(mainOf(current ?? (await (await import("./start/build.ts")).makeBuild(root)))).href;
  } catch {
    // The clone is read-only, or a source has an error, which Node.js reports if the command needs that file.
    return new URL("../src/cli/main.ts", import.meta.url).href;
  }
}

await import(await program());
