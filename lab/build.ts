/**
 * Builds the laboratory into `docs/lab/`, a static site of three files that needs no server.
 *
 * Usage: `node lab/build.ts [directory]`
 */
import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { build } from "vite";
import { type CodeExcerpt, type Rule, rules } from "./rules.ts";

const here = fileURLToPath(new URL(".", import.meta.url));
const root = join(here, "..");
const entry = fileURLToPath(new URL("./main.ts", import.meta.url));

/** Extracts the code of a rule. Throws unless exactly one line matches, so that a link never shows the wrong code. */
export function excerptOf(rule: Rule, read: (path: string) => string): CodeExcerpt {
  const lines = read(rule.file).split("\n");
  const at = lines.findIndex((line) => line.startsWith(rule.find));
  if (at === -1 || lines.findLastIndex((line) => line.startsWith(rule.find)) !== at) {
    throw new Error(
      `Cannot find the code of a laboratory rule: ${rule.file} must have exactly one line that begins with "${rule.find}"`,
    );
  }
  return { path: rule.file, line: at + 1, code: lines.slice(at, at + rule.lines) };
}

export function excerpts(): Readonly<Record<string, CodeExcerpt>> {
  const read = (path: string): string => readFileSync(join(root, path), "utf8");
  return Object.fromEntries(Object.entries(rules).map(([name, rule]) => [name, excerptOf(rule, read)]));
}

/** Bundles the laboratory into one script with no Node.js dependencies. */
export async function program(): Promise<string> {
  const built = await build({
    root: here,
    configFile: false,
    publicDir: false,
    logLevel: "warn",
    define: { LAB_EXCERPTS: JSON.stringify(excerpts()) },
    build: { write: false, target: "es2022", lib: { entry, formats: ["iife"], name: "lab" } },
  });
  const [output] = Array.isArray(built) ? built : [built];
  if (output === undefined || !("output" in output)) throw new Error("Cannot build: the build is in watch mode");
  return output.output.map((chunk) => (chunk.type === "chunk" ? chunk.code : "")).join("\n");
}

export async function buildLab(directory: string): Promise<void> {
  const code = await program();
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, "lab.js"), code);
  copyFileSync(join(here, "index.html"), join(directory, "index.html"));
  copyFileSync(join(here, "lab.css"), join(directory, "lab.css"));
}

if (import.meta.main) {
  const directory = process.argv[2] ?? join(root, "docs", "lab");
  await buildLab(directory);
  process.stdout.write(`The laboratory is ready: open ${join(directory, "index.html")}\n`);
}
