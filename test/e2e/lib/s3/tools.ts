/**
 * S3 clients that others have made, as the programs that Debian installs. They run unmodified and with their default settings; only the
 * address and the key are given to them.
 */
import { spawn, spawnSync } from "node:child_process";
import type { Need } from "../faults/machine.ts";

/** A client that hangs is killed, and its test fails. A busy machine is slow, so this is long. */
const RUN_LIMIT_MS = 150_000;

export interface ToolOptions {
  readonly env?: Readonly<Record<string, string>>;
  readonly cwd?: string;
  /** Runs the program as another user. */
  readonly owner?: { readonly uid?: number; readonly gid?: number };
  /** Default: 150 s. */
  readonly limitMs?: number;
  /** Called with all output so far, each time when there is more. */
  readonly onOutput?: (soFar: string) => void;
}

/** A program that a test needs, with the package that has it. */
export function tool(name: string, debianPackage: string): Need {
  return { name: `${name} (Debian: ${debianPackage})`, isMet: () => whereIs(name) !== undefined };
}

export const boto3: Need = {
  name: "boto3 (Debian: python3-boto3)",
  isMet: () => pythonWithBoto3() !== undefined,
};

/** The first Python on the PATH, or else Debian's, that has boto3. */
export function pythonWithBoto3(): string | undefined {
  return ["python3", "/usr/bin/python3"].find((python) => spawnSync(python, ["-c", "import boto3"]).status === 0);
}

function whereIs(name: string): string | undefined {
  const found = spawnSync("sh", ["-c", `command -v ${name}`], { encoding: "utf8" });
  return found.status === 0 ? found.stdout.trim() : undefined;
}

/** Runs a program to its end. Returns its output, and fails with it if the exit code is not 0. */
export async function runTool(name: string, args: readonly string[], options: ToolOptions = {}): Promise<string> {
  const child = spawn(name, args, {
    ...options.owner,
    cwd: options.cwd,
    env: { ...cleanEnvironment(), ...options.env },
  });
  child.stdin.end();
  let output = "";
  for (const stream of [child.stdout, child.stderr]) {
    stream.setEncoding("utf8").on("data", (text: string) => {
      output += text;
      options.onOutput?.(output);
    });
  }
  const timer = setTimeout(() => child.kill("SIGKILL"), options.limitMs ?? RUN_LIMIT_MS);
  const code = await new Promise<number | string>((resolve, reject) => {
    child.once("error", reject);
    child.once("close", (exit, signal) => resolve(exit ?? signal ?? "unknown"));
  });
  clearTimeout(timer);
  if (code !== 0)
    throw new Error(`Cannot run ${name} ${args.join(" ")}: it ended with ${code}\n${output.slice(-4_000)}`);
  return output;
}

/** Settings of the developer's own S3 clients and proxies would change what is tested. */
function cleanEnvironment(): NodeJS.ProcessEnv {
  const foreign = /^(AWS_|RCLONE_|RESTIC_|S3CMD_|https?_proxy|all_proxy)/i;
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => !foreign.test(name)));
}
