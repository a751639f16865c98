/** Builds the console and the empty PostgreSQL image concurrently, as a fresh clone requires. `npm ci` runs it. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { root } from "./lib/repository.ts";

// `npx althing` links the clone into npm's cache, which runs this script before every command.
if (process.env["npm_command"] === "exec") process.exit(0);

async function run(name: string): Promise<boolean> {
  const child = spawn(process.execPath, [join(root, "scripts", name)], { stdio: ["ignore", "inherit", "inherit"] });
  await once(child, "exit");
  return child.exitCode === 0;
}

// Without the image, only the first catalog query is slower, so that failure does not fail the installation.
const [hasConsole] = await Promise.all([run("console.ts"), run("postgres-copy.ts")]);
if (!hasConsole) process.exitCode = 1;
