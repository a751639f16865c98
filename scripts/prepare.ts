/**
 * The script `prepare`. After `npm ci` in a clone it builds the console, and the command for `npm start`. For
 * another project that installs the clone, as from a Git URL, it builds the whole package: npm runs no `prepack` then.
 * That script checks no types, because Yarn 1 ignores the lock file, and other versions may have other declarations.
 */
import { execSync } from "node:child_process";
import { realpathSync } from "node:fs";
import { root } from "./lib/repository.ts";

const { npm_command: command = "", npm_config_local_prefix: project } = process.env;

// `npx althing` links the clone into npm's cache, which runs this script before every command. For the other two
// commands, `prepack` has built the package.
if (!["exec", "pack", "publish"].includes(command)) {
  if (project !== undefined && realpathSync(project) === realpathSync(root)) {
    // If the sources cannot be built, `npm start` reports why.
    const started = import("./start/build.ts").then(({ makeBuild }) => makeBuild(root)).catch(() => undefined);
    await Promise.all([import("./console.ts"), started]);
  } else execSync("npm run prepack", { cwd: root, stdio: "inherit" });
}
