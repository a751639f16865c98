/**
 * `althing node`: runs one node in this process. It shuts down gracefully after SIGTERM or SIGINT, or with
 * `--exit-with-parent` when stdin closes. After a fatal error it exits with that error.
 */

import { setTimeout as sleep } from "node:timers/promises";
import { notifySystemd, startWatchdog } from "../../host/sd-notify.ts";
import {
  completeSettings,
  configFromEnvironment,
  type NodeConfigFile,
  type NodeSettings,
  parseInitialCluster,
  parseNodeConfig,
  readConfigFile,
} from "../../server/config/node-config.ts";
import type { CommandContext, GlobalOptions } from "../context.ts";
import type { NodeAction, NodeEvent } from "../dev/node-events.ts";
import { SupervisorLink } from "../dev/supervisor-link.ts";
import type { ExitName } from "../exit-codes.ts";
import { type CliFailure, toFailure } from "../failure.ts";
import { hint } from "../invocation.ts";
import { StopRequests } from "../stop-signal.ts";
import { scheduleHeapFlags } from "../v8-flags.ts";
import { VERSION } from "../version.ts";

/** The others are keys of the configuration file, which `parseNodeConfig` validates. */
interface NodeFlags extends GlobalOptions {
  readonly config?: string;
  readonly initialCluster?: string;
  readonly localTls?: boolean;
  readonly exitWithParent?: boolean;
}

export async function node(context: CommandContext, flags: NodeFlags): Promise<ExitName> {
  const { output } = context;
  const emit = (event: NodeEvent): void => output.record(event);
  try {
    const settings = await settingsOf(flags, context.env, (text) => output.note(text));
    if (settings.joinToken !== undefined) await (await import("../certs/join.ts")).fetchCertificates(context, settings);
    return await serve(context, settings, flags, emit);
  } catch (error) {
    const failure = nodeFailure(error);
    emit({
      event: "failed",
      message: failure.message,
      ...(failure.code === undefined ? {} : { code: failure.code }),
      ...(failure.next === undefined ? {} : { next: failure.next }),
    });
    throw failure;
  }
}

/**
 * Only a node's own damage is remedied by emptying its directory. After a client's error that would destroy data. So it
 * would if the node has the only copy of a tablet, although other nodes are running.
 */
export function nodeFailure(error: unknown): CliFailure {
  const failure = toFailure(error);
  if (failure.code !== "DATA_CORRUPT" || failure.next !== undefined) return failure;
  const next =
    `if ${hint("status")} shows a leader and no unavailable data, start this node with an empty data directory and ` +
    "the same id; otherwise keep the directory, which may have the only copy, and restore a backup";
  return failure.with({ next });
}

/** The defaults of a node that `althing dev` runs: a user is waiting for it to stop. */
const SUPERVISED: NodeConfigFile = { shutdownDelayMs: 0, shutdownGraceMs: 1_000 };

/** Precedence: flags, then environment, then file, then defaults. */
export async function settingsOf(
  flags: NodeFlags,
  env: Readonly<Record<string, string | undefined>>,
  warn: (text: string) => void,
): Promise<NodeSettings> {
  const { config: fileFlag, json: _json, quiet: _quiet, initialCluster, ...others } = flags;
  const { exitWithParent, localTls: _tls, ...plain } = others;
  const fromFlags = parseNodeConfig(
    {
      ...plain,
      ...(initialCluster === undefined
        ? {}
        : { initialCluster: parseInitialCluster(initialCluster, "--initial-cluster") }),
    },
    "the flags",
    (key) => `--${key.replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`,
  );
  const { ALTHING_CONFIG: named = "" } = env; // as for the other variables, an empty one is not set
  const file = fileFlag ?? (named === "" ? undefined : named);
  const fromEnvironment = configFromEnvironment(env);
  for (const { name, suggestion } of fromEnvironment.mistyped) warn(`Ignored ${name}: did you mean ${suggestion}?`);
  const layers: readonly NodeConfigFile[] = [
    fromFlags,
    fromEnvironment.config,
    ...(file === undefined ? [] : [await readConfigFile(file)]),
    ...(exitWithParent === true ? [SUPERVISED] : []),
  ];
  return completeSettings(layers);
}

async function serve(
  context: CommandContext,
  settings: NodeSettings,
  { exitWithParent = false, localTls = false }: NodeFlags,
  emit: (event: NodeEvent) => void,
): Promise<ExitName> {
  const isTerminal = process.stderr.isTTY;
  const stop = new StopSignals(exitWithParent);
  const watchdog = startWatchdog();
  try {
    // Loads the whole node, so only after the configuration was checked.
    const { openServer } = await import("../server.ts");
    const request = (action: NodeAction, id: number): void => emit({ event: "action-requested", action, node: id });
    const running = await openServer(settings, {
      localTls,
      onLeader: (leader, term) => emit({ event: "leader-changed", leader, term }),
      ...(exitWithParent ? { dev: new SupervisorLink(process.stdin, request) } : {}),
    });
    const { server, log } = running;
    const jobs = await running.openJobs();
    let closingJobs: Promise<void> | undefined;
    const closeJobs = async (graceMs?: number): Promise<void> => await (closingJobs ??= jobs?.close(graceMs));
    try {
      const { address, peerAddress } = server;
      emit({ event: "ready", id: settings.node.id, pid: process.pid, address, peerAddress });
      scheduleHeapFlags();
      // Only on a terminal. Otherwise the JSON log has the same information.
      if (isTerminal)
        context.output.note(
          `Node ${settings.node.id} (althing ${VERSION}) listens on ${address}, peers on ${peerAddress}, data in ${settings.dir}`,
        );
      else log.observe({ type: "ready", level: "info", version: VERSION, address, peerAddress, dir: settings.dir });
      await notifySystemd("READY=1");
      const ending = await Promise.race([
        stop.requested.then(() => undefined),
        server.failed.then((error) => ({ error })),
      ]);
      if (ending !== undefined) {
        exitAfterGrace(); // a failed node must end even if closing the rest of it hangs
        await closeJobs(0); // node/failure-ends-waits: its worker cannot hand over anything through this node
        throw ending.error;
      }
      emit({ event: "draining" });
      if (isTerminal) context.output.note("Shutting down; signal again to stop immediately");
      else
        log.observe({
          type: "draining",
          level: "info",
          delayMs: settings.shutdownDelayMs,
          graceMs: settings.shutdownGraceMs,
        });
      await notifySystemd("STOPPING=1");
      await Promise.all([server.beginShutdown(), sleep(settings.shutdownDelayMs)]);
      await closeJobs(); // its worker is a client too
      await server.drain(settings.shutdownGraceMs);
    } finally {
      await closeJobs();
      await server.close();
    }
    return "success";
  } finally {
    watchdog.close();
    stop.release();
  }
}

function exitAfterGrace(): void {
  setTimeout(exitNow, EXIT_GRACE_MS).unref();
}

/**
 * Avoids `process.exit`, which waits for the storage engine's thread, possibly in a transaction that never ends.
 * Exiting is always safe, because every acknowledged write is on disk.
 */
function exitNow(): void {
  process.kill(process.pid, "SIGKILL");
}

/** The first stop request resolves `requested`; a second one terminates the process immediately. */
class StopSignals {
  readonly requested: Promise<void>;
  readonly #onSignal: () => void;
  readonly #onParentExit: (() => void) | undefined;

  constructor(exitWithParent: boolean) {
    const { promise, resolve } = Promise.withResolvers<void>();
    this.requested = promise;
    const requests = new StopRequests();
    this.#onSignal = () => {
      if (requests.next() === "second") exitNow();
      resolve();
    };
    process.on("SIGTERM", this.#onSignal).on("SIGINT", this.#onSignal);
    if (!exitWithParent) return;
    this.#onParentExit = () => {
      requests.next();
      resolve();
      exitAfterGrace(); // an orphaned node must exit even if it cannot drain because the quorum is lost
    };
    process.stdin.on("end", this.#onParentExit).on("error", this.#onParentExit).resume();
  }

  release(): void {
    process.off("SIGTERM", this.#onSignal).off("SIGINT", this.#onSignal);
    if (this.#onParentExit === undefined) return;
    process.stdin.off("end", this.#onParentExit).off("error", this.#onParentExit);
    process.stdin.destroy(); // an open pipe would keep the process alive
  }
}

const EXIT_GRACE_MS = 5_000;
