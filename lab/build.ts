/**
 * Builds the laboratory: `docs/lab/` is a static site of three files. It needs no server: open `docs/lab/index.html`.
 *
 *   node lab/build.ts [folder]
 */
import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { build } from "vite";
import { type CodeExcerpt, type Rule, rules } from "./rules.ts";

const here = fileURLToPath(new URL(".", import.meta.url));
const root = join(here, "..");
const entry = fileURLToPath(new URL("./main.ts", import.meta.url));

/** Finds a rule in its file. A text that is not there exactly once would lead readers to the wrong code. */
export function excerptOf(rule: Rule, read: (path: string) => string): CodeExcerpt {
  const lines = read(rule.file).split("\n");
  const at = lines.findIndex((line) => line.startsWith(rule.find));
  if (at === -1 || lines.findLastIndex((line) => line.startsWith(rule.find)) !== at) {
    throw new Error(
      `Cannot find a rule of the laboratory: ${rule.file} must have exactly one line that begins with "${rule.find}"`,
    );
  }
  return { path: rule.file, line: at + 1, code: lines.slice(at, at + rule.lines) };
}

export function excerpts(): Readonly<Record<string, CodeExcerpt>> {
  const read = (path: string): string => readFileSync(join(root, path), "utf8");
  return Object.fromEntries(Object.entries(rules).map(([name, rule]) => [name, excerptOf(rule, read)]));
}

/** The program as one script, without anything of Node.js. */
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

export async function buildLab(folder: string): Promise<void> {
  const code = await program();
  mkdirSync(folder, { recursive: true });
  writeFileSync(join(folder, "lab.js"), code);
  copyFileSync(join(here, "index.html"), join(folder, "index.html"));
  copyFileSync(join(here, "lab.css"), join(folder, "lab.css"));
}

if (import.meta.main) {
  const folder = process.argv[2] ?? join(root, "docs", "lab");
  await buildLab(folder);
  process.stdout.write(`The laboratory is ready: open ${join(folder, "index.html")}\n`);
}
