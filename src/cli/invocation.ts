/** The command prefix that runs this program again, so that users can copy and run the commands in hints. */
import { existsSync } from "node:fs";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { redactedUrl } from "../base/redacted-url.ts";
import { shellWord } from "../base/shell-word.ts";

type Environment = Readonly<Record<string, string | undefined>>;

const connectionFlagNames = {
  endpoints: "--endpoints",
  profile: "--profile",
  caFile: "--ca-file",
  certFile: "--cert-file",
  keyFile: "--key-file",
  tokenFile: "--token-file",
} as const;

type ConnectionOptions = { readonly [Name in keyof typeof connectionFlagNames]?: string };

/** Those of the running command. A process runs one command. */
let connectionFlags: readonly string[] = [];

/** Replaced by `scripts/start/build.ts`. */
declare const ALTHING_MAIN: string | undefined;

/** `main.ts` in a clone, `main.js` in the built package, or the entry point of the build that `npm start` runs. */
export function mainFile(): string {
  if (typeof ALTHING_MAIN === "string") return ALTHING_MAIN;
  return fileURLToPath(new URL(isClone() ? "./main.ts" : "./main.js", import.meta.url));
}

/** The words before a command's name: `npx althing`, `althing`, or the path of a clone's entry point. */
export function invocation(): string {
  return isClone()
    ? cloneInvocation(cloneDirectory(), hintDirectory(), process.execPath)
    : installedInvocation(process.argv[1], process.env);
}

/** A complete command line for a command that does not connect to the cluster of the running command. */
export function hint(command: string): string {
  return `${invocation()} ${command}`;
}

/** A complete command line with the connection flags of the running command, so that it reaches the same cluster. */
export function clusterHint(command: string): string {
  return hint([command, ...connectionFlags].join(" "));
}

/** Sets the flags that `clusterHint` repeats. Only an endpoint can contain a secret, as a `postgres://` URL does. */
export function setConnectionFlags(options: ConnectionOptions): void {
  const { endpoints = "" } = options;
  const shown = /[@?#]/.test(endpoints) ? { ...options, endpoints: redactedUrl(endpoints) } : options;
  const values = new Map(Object.entries(shown));
  connectionFlags = Object.entries(connectionFlagNames).flatMap(([name, flag]) => {
    const value = values.get(name);
    return value === undefined ? [] : [flag, shellWord(value)];
  });
}

/** Shows how an application connects: a runnable example in a clone, otherwise the function call. */
export function clientHint(endpoints: string): string {
  if (!isClone()) return `await connect("${endpoints}"), from "althing/client"`;
  const example = path.join(cloneDirectory(), "examples", "client.ts");
  return `npx node ${shellWord(path.relative(hintDirectory(), example))} ${endpoints}`;
}

/** The directory in which the user will run a hint. `npm start` changes the directory, and saves it in INIT_CWD. */
export function hintDirectory(): string {
  const isNpmScript = isClone() && process.env["npm_lifecycle_event"] !== undefined;
  return (isNpmScript ? process.env["INIT_CWD"] : undefined) ?? process.cwd();
}

/** npx finds the clone only if it is the nearest package. Elsewhere npx would download the published package. */
export function cloneInvocation(clone: string, directory: string, node: string): string {
  return nearestPackage(directory) === clone
    ? "npx althing"
    : `${shellWord(node)} ${shellWord(path.join(clone, "bin", "althing.js"))}`;
}

/** `althing` if it is on the shell's PATH. A program started by npx or an npm script may not be. */
export function installedInvocation(script: string | undefined, env: Environment): string {
  if (script === undefined || env["npm_command"] !== undefined) return "npx althing";
  const found = (env["PATH"] ?? "").split(path.delimiter).includes(path.dirname(script));
  return found && path.basename(script, ".cmd") === "althing" ? "althing" : "npx althing";
}

function isClone(): boolean {
  return import.meta.url.endsWith(".ts");
}

function cloneDirectory(): string {
  return fileURLToPath(new URL("../..", import.meta.url)).replace(/[\\/]$/, "");
}

/** The nearest directory with a `package.json`. */
export function nearestPackage(from: string): string | undefined {
  for (let directory = path.resolve(from); ; directory = path.dirname(directory)) {
    if (existsSync(path.join(directory, "package.json"))) return directory;
    if (directory === path.dirname(directory)) return undefined;
  }
}
