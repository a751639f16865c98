/** What a fresh clone needs beside its sources, made at the same time: the console, and a copy of an empty PostgreSQL. `npm ci` does it. */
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

// Without the copy only the first question about the schema takes longer, so an installation does not fail for it.
const [hasConsole] = await Promise.all([run("console.ts"), run("postgres-copy.ts")]);
if (!hasConsole) process.exitCode = 1;
