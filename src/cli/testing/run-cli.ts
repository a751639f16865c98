/** Runs the command line in its own process, as a user would. For tests. */
import { type ChildProcess, spawn } from "node:child_process";
import { fileURLToPath } from "node:url";

/**
 * The program that tests start: the sources, or with `ALTHING_TEST_BUNDLE=1` the published bundle. `scripts/check.ts`
 * sets the variable after the build, because the sources take twice as long to start and the tests start about a
 * thousand processes.
 */
export const CLI: string = fileURLToPath(
  new URL(process.env["ALTHING_TEST_BUNDLE"] === "1" ? "../../../dist/bundle/main.js" : "../main.ts", import.meta.url),
);

/** The Node.js that runs it. `scripts/release.ts` sets the variable to each version that it tests. */
export const testedNode: string = process.env["ALTHING_TEST_NODE"] ?? process.execPath;

/** The first words of a command in a hint of that program, as in `invocation()`. */
export const INVOCATION: string = "npx althing";

export interface CliResult {
  readonly code: number | null;
  readonly stdout: string;
  readonly stderr: string;
}

export interface CliOptions {
  readonly env?: Readonly<Record<string, string>>;
  readonly cwd?: string;
  readonly input?: string | Uint8Array;
  readonly script?: string;
}

/** A running command. `done` resolves when it has ended and its output is complete. */
export interface RunningCli {
  readonly child: ChildProcess;
  readonly done: Promise<CliResult>;
  /** The output so far. */
  readonly stdout: () => string;
  readonly stderr: () => string;
  /** Resolves when stdout contains the text. Fails if the command ends before that. */
  waitFor(text: string): Promise<void>;
}

export function startCli(args: readonly string[], options: CliOptions = {}): RunningCli {
  // The command must not inherit colour, endpoint or node settings from the environment of the test run.
  const inherited = Object.entries(process.env).filter(
    ([name]) => !/^(ALTHING_|ETCDCTL_|NO_COLOR$|FORCE_COLOR$|CI$|TERM$|COLUMNS$|NODE_OPTIONS$|VITEST)/.test(name),
  );
  // Tests administer a single node without its token. `althing dev` keeps the default, as for a user.
  const guests = args[0] === "node" ? { ALTHING_GUEST_ACCESS: "all" } : {};
  const child = spawn(testedNode, [options.script ?? CLI, ...args], {
    cwd: options.cwd,
    env: { ...Object.fromEntries(inherited), ...guests, ...options.env },
  });
  let stdout = "";
  let stderr = "";
  const watchers = new Set<() => void>();
  child.stdout.on("data", (chunk: Buffer) => {
    stdout += chunk.toString();
    for (const watcher of watchers) watcher();
  });
  child.stderr.on("data", (chunk: Buffer) => {
    stderr += chunk.toString();
  });
  child.stdin.on("error", () => undefined); // the command may end without reading it
  if (options.input !== undefined) child.stdin.end(options.input);
  const done = new Promise<CliResult>((resolve, reject) => {
    child.once("error", reject);
    child.once("close", (code) => resolve({ code, stdout, stderr }));
  });
  return {
    child,
    done,
    stdout: () => stdout,
    stderr: () => stderr,
    waitFor: (text) =>
      new Promise((resolve, reject) => {
        const check = (): void => {
          if (!stdout.includes(text)) return;
          watchers.delete(check);
          resolve();
        };
        watchers.add(check);
        check();
        void done.then(({ code }) => reject(new Error(`ended with ${code} before "${text}": ${stdout}${stderr}`)));
      }),
  };
}

export function runCli(args: readonly string[], options: CliOptions = {}): Promise<CliResult> {
  return startCli(args, { input: "", ...options }).done;
}

/** The JSON lines of an output. */
export function jsonLines(text: string): readonly Readonly<Record<string, unknown>>[] {
  return text
    .split("\n")
    .filter((line) => line !== "")
    .map((line) => JSON.parse(line) as Record<string, unknown>); // every line is an object
}
