/**
 * Builds the command for `npm start`, in one pass. Each module keeps the URL of its source, so the build behaves like
 * the sources, and its threads and child processes load them.
 */
import { mkdirSync, mkdtempSync, writeFileSync } from "node:fs";
import { isAbsolute, join } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { build, type Plugin } from "rolldown";
import { bundledPackages } from "../lib/bundled-packages.ts";
import { BUILDS, INPUTS, type Inputs, mainOf, readInput, removeUnusedBuilds, useBuild } from "./builds.ts";

const MAIN = fileURLToPath(new URL("./main.ts", import.meta.url));
/** They decide what the build contains, without being part of it. */
const SETTINGS = ["package.json", "package-lock.json", "scripts/start/build.ts", "scripts/lib/bundled-packages.ts"];

/** Returns the new build's directory, which this process uses. Removes the builds that none uses. */
export async function makeBuild(root: string, input: string = MAIN): Promise<string> {
  mkdirSync(join(root, BUILDS), { recursive: true });
  const directory = mkdtempSync(join(root, BUILDS, "build-"));
  useBuild(directory);
  removeUnusedBuilds(root);
  const files: Record<string, string> = {};
  const read = (file: string): string => {
    const { text, stamp } = readInput(file);
    files[file] = stamp;
    return text;
  };
  for (const path of SETTINGS) read(join(root, path));
  const sources: Plugin = {
    name: "sources",
    load: (id) =>
      isAbsolute(id) ? read(id).replaceAll("import.meta.url", () => JSON.stringify(pathToFileURL(id).href)) : null,
  };
  const bundled = bundledPackages.filter((name) => name !== "@opentelemetry/api"); // as in the sources, there is one
  await build({
    cwd: root,
    input,
    platform: "node",
    external: new RegExp(`^(?![./\\\\\\0]|[A-Z]:|(${bundled.join("|")})(/|$))`),
    tsconfig: false,
    treeshake: false,
    logLevel: "silent",
    transform: { define: { ALTHING_MAIN: JSON.stringify(mainOf(directory)) } },
    plugins: [sources],
    output: { dir: directory, comments: false, keepNames: true, minify: false },
  });
  writeFileSync(join(directory, INPUTS), JSON.stringify({ root, files } satisfies Inputs));
  return directory;
}
