/**
 * `althing kv lock`: holds a distributed lock through a lease. With a command, it holds the lock while the command runs
 * and returns the command's exit code. Without one, it holds the lock until Ctrl-C.
 *
 * cli-lock/stop-if-lost. The command must not keep running if the lock may be lost. It gets SIGTERM when the lease
 *     cannot be renewed or the key was deleted, and when this process gets SIGHUP or exits early, for example after a
 *     failed write.
 */
import { spawn } from "node:child_process";
import { constants } from "node:os";
import { lock as lockMethods } from "../../api/etcd.ts";
import { utf8 } from "../../base/bytes.ts";
import type { ClientOptions, CommandContext, CommandResult } from "../context.ts";
import { withLease } from "../etcd/held-lease.ts";
import { showBytesOf } from "../etcd/text.ts";
import { CliFailure } from "../failure.ts";
import { untilAborted } from "../stop-signal.ts";

interface LockFlags extends ClientOptions {
  readonly ttl: number;
}

/** Waiting for a lock may take any time; only Ctrl-C ends it. */
const WAIT_MS: number = Number.POSITIVE_INFINITY;

export async function lock(
  context: CommandContext,
  name: string,
  command: readonly string[],
  options: LockFlags,
): Promise<CommandResult> {
  const { output, signal } = context;
  const client = await context.client(options);
  const failure = (reason: string): CliFailure =>
    new CliFailure("failure", `Cannot keep the lock ${name}: ${reason}`, { code: "LOCK_LOST" });
  return await withLease(
    context,
    client,
    { ttl: options.ttl, what: "lock", failure },
    async ({ id, lost, acquire, monitor }) => {
      const request = { name: utf8(name), lease: id };
      const acquired = await acquire(() => client.unary(lockMethods.lock, request, { signal, timeoutMs: WAIT_MS }));
      monitor(acquired.key);
      output.record({
        event: "locked",
        name,
        key: showBytesOf(acquired.key),
        revision: acquired.header?.revision ?? 0,
      });
      output.line(showBytesOf(acquired.key));
      if (command.length > 0) return await runHolding(name, command, acquired.key, lost, context);
      output.note("Holding the lock; Ctrl-C releases it");
      await Promise.race([untilAborted(signal), lost]);
      return "interrupted";
    },
  );
}

/** Runs the command. The result carries its exit code as a number, because it may be any number. */
async function runHolding(
  name: string,
  command: readonly string[],
  key: Uint8Array,
  lost: Promise<never>,
  context: CommandContext,
): Promise<CommandResult> {
  const [file = "", ...args] = command;
  const env = { ...process.env, ALTHING_LOCK_NAME: name, ALTHING_LOCK_KEY: new TextDecoder().decode(key) };
  const child = spawn(file, args, { stdio: "inherit", env });
  let loss: CliFailure | undefined;
  lost.catch((failure: CliFailure) => {
    loss = failure;
    child.kill("SIGTERM"); // cli-lock/stop-if-lost
  });
  const stop = (): void => void child.kill("SIGTERM");
  context.signal.addEventListener("abort", stop, { once: true });
  let wasHungUp = false;
  const onHangUp = (): void => {
    wasHungUp = true;
    stop();
  };
  process.on("exit", stop).on("SIGHUP", onHangUp); // cli-lock/stop-if-lost
  const { code, signal } = await new Promise<{ code: number | null; signal: NodeJS.Signals | null }>(
    (resolve, reject) => {
      child.once("error", (error) =>
        reject(new CliFailure("usage", `Cannot run ${file}: ${error.message}`, { cause: error })),
      );
      child.once("close", (exitCode, exitSignal) => resolve({ code: exitCode, signal: exitSignal }));
    },
  ).finally(() => process.off("exit", stop).off("SIGHUP", onHangUp));
  if (loss !== undefined) throw loss;
  if (wasHungUp) return { exitCode: 128 + constants.signals.SIGHUP };
  return { exitCode: code ?? 128 + (signal === null ? 0 : constants.signals[signal]) };
}
