/**
 * Lets the clients of the public port leave before the node stops.
 * Source  design/consensus.md#readiness-and-shutdown.
 * Owns    the order and the timing of the stages. Leaves what a stage means to each protocol.
 *
 * drain/work-completes. Within the grace period, no connection is closed while it has a request in progress or an open
 *     transaction. Watches and long polls are ended, because they would never complete.
 * drain/quiet-first. PostgreSQL's protocol cannot ask a client to leave, and a statement that crosses the closing of
 *     its connection fails. So a connection is closed only after it was quiet for a while. A session in constant use is
 *     served for most of the grace period, in which its pool can retire it, and only then ends with its transaction.
 * drain/http-is-told. An HTTP/1.1 response can announce that its connection closes, which no request can cross. So an
 *     idle one gets five seconds from the announcement, at most a third of the grace period, to send another request.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { GrpcServer } from "../protocols/grpc/grpc-server.ts";
import type { Listener } from "../protocols/listener.ts";

/**
 * - `announced`: `readyz` fails, and every request is still served.
 * - `draining`: no transaction begins over HTTP. The port stays open for those that have begun.
 * - `port-closed`: new connections are rejected, so clients with a list of hosts use another one.
 * - `closing-http`: drain/http-is-told has waited long enough.
 * - `ending`: drain/quiet-first.
 */
export type DrainStage = "announced" | "draining" | "port-closed" | "closing-http" | "ending";

export interface DrainedPort {
  readonly listener: Listener;
  readonly grpc: GrpcServer;
  /** When the stage `announced` began, by `performance.now()`. Undefined: it was skipped. */
  readonly announcedMs: number | undefined;
  /** Undefined: no protocol but gRPC has been used. */
  readonly router: () => { drain(stage: DrainStage): void; openTransactions(): number } | undefined;
}

const POLL_MS = 20;
const QUIET_MS_MAX = 500;
const HTTP_IDLE_MS_MAX = 5_000;
/** The share of the grace period after which the stage `ending` begins. */
const ENDING_SHARE = 2 / 3;

/** Resolves when no connection is left, or after `graceMs`. */
export async function drainClients(port: DrainedPort, graceMs: number): Promise<void> {
  const beganMs = performance.now();
  const { listener, grpc, router, announcedMs = beganMs } = port;
  const isWithin = (share: number): boolean => performance.now() - beganMs < share * graceMs;
  router()?.drain("draining");
  while ((router()?.openTransactions() ?? 0) > 0 && isWithin(ENDING_SHARE)) await sleep(POLL_MS);
  await listener.stopListening();
  router()?.drain("port-closed");
  const calls = grpc.close(Math.max(0, beganMs + graceMs - performance.now()));
  while (listener.connections > 0 && isWithin(1)) {
    if (performance.now() - announcedMs >= Math.min(HTTP_IDLE_MS_MAX, graceMs / 3)) router()?.drain("closing-http");
    if (!isWithin(ENDING_SHARE)) router()?.drain("ending");
    await listener.closeQuiet();
    await listener.drain(Math.min(QUIET_MS_MAX, graceMs / 10));
  }
  await calls;
}
