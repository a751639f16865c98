/** A command's output, cluster client and abort signal. What a command opens through them closes when it ends. */

import { hasCode } from "../base/errors.ts";
import type { GrpcClient } from "../client/grpc/client.ts";
import { server } from "./closed-pipe.ts";
import { type ExitName, exitCodes } from "./exit-codes.ts";
import { CliFailure, toFailure } from "./failure.ts";
import { setConnectionFlags } from "./invocation.ts";
import { Output } from "./output.ts";

export interface GlobalOptions {
  readonly json?: boolean;
  readonly quiet?: boolean;
}

export interface ClientOptions extends GlobalOptions {
  readonly endpoints?: string;
  /** Milliseconds. */
  readonly timeout?: number;
  readonly profile?: string;
  readonly caFile?: string;
  readonly certFile?: string;
  readonly keyFile?: string;
  readonly tokenFile?: string;
}

export interface CommandContext {
  readonly output: Output;
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Aborts at the first Ctrl-C or SIGTERM. */
  readonly signal: AbortSignal;
  /** The client for the cluster selected by the flags, the environment or the profile. There is one per command. */
  client(options: ClientOptions): Promise<GrpcClient>;
}

/** How a command ended. No result means success; `exitCode` passes on the exit code of a program that it ran. */
export type CommandResult = ExitName | "completed" | { readonly exitCode: number } | undefined | void;

export const DEFAULT_TIMEOUT_MS = 5_000;

/**
 * Runs one command and sets the exit code of the process.
 * - `one-shot`: Ctrl-C aborts the context's signal, and the exit code is 130.
 * - `server`: after a signal the command shuts down in order, and its result gives the exit code.
 */
export async function runCommand(
  kind: "one-shot" | "server",
  options: ClientOptions,
  command: (context: CommandContext) => Promise<CommandResult>,
): Promise<void> {
  setConnectionFlags(options);
  const output = createOutput(options);
  const stop = new AbortController();
  let opened: GrpcClient | undefined;
  const context: CommandContext = {
    output,
    env: process.env,
    signal: stop.signal,
    async client(clientOptions) {
      if (opened !== undefined) return opened;
      const [{ GrpcClient }, { endpointsOf }] = await Promise.all([
        import("../client/grpc/client.ts"),
        import("./endpoints.ts"),
      ]);
      const { urls, credentials } = endpointsOf(context, clientOptions);
      opened = new GrpcClient(urls, { timeoutMs: clientOptions.timeout ?? DEFAULT_TIMEOUT_MS, credentials });
      return opened;
    },
  };
  const onSignal = (): void => {
    if (stop.signal.aborted && kind === "one-shot") process.exit(exitCodes.interrupted);
    stop.abort(new Error("interrupted"));
  };
  process.on("SIGINT", onSignal).on("SIGTERM", onSignal);
  let exit: Exclude<CommandResult, "completed" | undefined | void>;
  if (kind === "server") server.hasStarted = true;
  try {
    // An empty path resolves to the working directory, but passes the checks for a missing one.
    if ("dir" in options && options.dir === "")
      throw new CliFailure("usage", "Cannot use the directory: --dir must be a non-empty string");
    const result = (await command(context)) ?? "success";
    // After 130 a script would repeat the work, so `completed` is a success even if a signal has come too late.
    if (result === "completed") exit = "success";
    else exit = stop.signal.aborted && kind === "one-shot" ? "interrupted" : result;
  } catch (error) {
    if (stop.signal.aborted && kind === "one-shot") {
      if (hasCode(error, "OUTCOME_UNKNOWN")) output.failure(toFailure(error));
      exit = "interrupted";
    } else {
      const failure = await describeFailure(error, opened);
      output.failure(failure);
      exit = failure.exit;
    }
  } finally {
    process.off("SIGINT", onSignal).off("SIGTERM", onSignal);
    opened?.close();
    setConnectionFlags({});
  }
  process.exitCode = typeof exit === "string" ? exitCodes[exit] : exit.exitCode;
}

export function createOutput(options: GlobalOptions): Output {
  return new Output({
    json: options.json === true,
    quiet: options.quiet === true,
    env: process.env,
    stdout: process.stdout,
    stderr: process.stderr,
  });
}

/** Loads `call-failure.ts` only if the command has sent gRPC requests. */
async function describeFailure(error: unknown, client: GrpcClient | undefined): Promise<ReturnType<typeof toFailure>> {
  if (client === undefined) return toFailure(error);
  const { callFailure } = await import("./call-failure.ts");
  return callFailure(error, client.endpoints);
}
