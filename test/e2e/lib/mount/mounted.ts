/**
 * A mount in a process of its own. Tests use it only through other processes or asynchronous calls, so that a mount
 * that hangs fails the test instead of blocking it.
 */
import { spawnSync } from "node:child_process";
import { mkdirSync } from "node:fs";
import { type CliResult, type RunningCli, startCli } from "../../../../src/cli/testing/run-cli.ts";
import { atExit } from "../at-exit.ts";
import { freePorts } from "../free-ports.ts";
import { runTool } from "../s3/tools.ts";
import { until } from "../until.ts";

const LIMIT_MS = 90_000;

export class Mounted {
  readonly path: string;
  readonly cli: RunningCli;
  readonly #metricsPort: number;
  readonly #forget: () => void;

  /** `script`: another program than that of the tests. */
  static async start(source: string, path: string, flags: readonly string[], script?: string): Promise<Mounted> {
    mkdirSync(path, { recursive: true });
    const [port = 0] = await freePorts(1);
    const args = ["mount", source, path, "--metrics-port", String(port), ...flags];
    const mounted = new Mounted(path, startCli(args, script === undefined ? {} : { script }), port);
    const { cli } = mounted;
    try {
      await until(`the mount on ${path}`, LIMIT_MS, () => {
        if (cli.child.exitCode !== null) throw new Error(cli.stderr());
        return cli.stdout().includes("Mounted") || undefined;
      });
    } catch (error) {
      mounted.destroy();
      throw error;
    }
    return mounted;
  }

  private constructor(path: string, cli: RunningCli, metricsPort: number) {
    this.path = path;
    this.cli = cli;
    this.#metricsPort = metricsPort;
    this.#forget = atExit(() => this.destroy());
  }

  /** Runs a bash script in the mount, and returns its output. Fails if a command does. */
  sh(script: string, env: Readonly<Record<string, string>> = {}): Promise<string> {
    // The shell changes the directory itself, because `spawn` would block until that has happened.
    // With a socket as its input, bash would read the start-up files.
    return this.#run("bash", ["--norc", "-euo", "pipefail", "-c", `cd "$MOUNT"\n${script}`], env);
  }

  /** Runs Python in the mount, for the system calls that Node.js lacks. `errno_of` names the error of a call. */
  python(script: string, env: Readonly<Record<string, string>> = {}): Promise<string> {
    const prelude = [
      "import errno, fcntl, mmap, os, signal, struct, subprocess, sys, time",
      "os.chdir(os.environ['MOUNT'])",
      "def errno_of(call, *args):",
      "  try: call(*args)",
      "  except OSError as error: return errno.errorcode[error.errno]",
    ];
    const indent = /^\n?( *)/.exec(script)?.[1] ?? "";
    const lines = script.split("\n").map((line) => line.slice(indent.length));
    return this.#run("/usr/bin/python3", ["-uc", [...prelude, ...lines].join("\n")], env);
  }

  /** The sum of the samples that start with `althing_mount_` and `name`. */
  async metric(name: string): Promise<number> {
    const text = await (await fetch(`http://127.0.0.1:${this.#metricsPort}/metrics`)).text();
    const samples = text.split("\n").filter((line) => line.startsWith(`althing_mount_${name}`));
    return samples.reduce((sum, line) => sum + Number(line.split(" ").at(-1)), 0);
  }

  /** Waits for the end of the process, after sending it a signal if one is given. */
  async ended(signal?: NodeJS.Signals): Promise<CliResult> {
    if (signal !== undefined) this.cli.child.kill(signal);
    const timer = setTimeout(() => this.destroy(), LIMIT_MS);
    return await this.cli.done.finally(() => clearTimeout(timer));
  }

  /** Ends the process, and aborts the mount, which fails all pending system calls. */
  destroy(): void {
    this.#forget();
    this.cli.child.kill("SIGKILL");
    spawnSync("umount", ["--force", "--lazy", "--no-canonicalize", this.path]);
  }

  [Symbol.dispose](): void {
    this.destroy();
  }

  async #run(program: string, args: readonly string[], env: Readonly<Record<string, string>>): Promise<string> {
    const timer = setTimeout(() => this.destroy(), 140_000);
    try {
      return await runTool(program, args, { env: { MOUNT: this.path, LC_ALL: "C.UTF-8", ...env } });
    } catch (cause) {
      throw new Error(`${String(cause)}\nThe mount's messages:\n${this.cli.stderr()}`, { cause });
    } finally {
      clearTimeout(timer);
    }
  }
}
