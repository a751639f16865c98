/**
 * `althing/two-phase-commit/participant`: implements an HTTP service that takes part in atomic transactions.
 *
 * ```ts
 * import { createServer } from "node:http";
 * import { Pool } from "pg";
 * import { BranchRejected, participant, postgresStore } from "althing/two-phase-commit/participant";
 *
 * const seats = participant({ secret, store: postgresStore(new Pool()) }, {
 *   book: {
 *     call: async ({ input, key }, db) => {
 *       const held = await db.query("update seat set hold = $1 where id = $2 and hold is null", [key, input]);
 *       if (held.rowCount === 0) throw new BranchRejected("the seat is taken");
 *     },
 *     commit: ({ input }, db) => db.query("update seat set sold = true where id = $1", [input]),
 *     rollback: ({ input }, db) => db.query("update seat set hold = null where id = $1", [input]),
 *   },
 * });
 * createServer(seats).listen(4000);
 * ```
 *
 * The guide is `docs/guide/two-phase-commit.md#http-participants`.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import { NodeClock } from "./host/node-clock.ts";
import { NodeRandom } from "./host/node-random.ts";
import { NodeOutbound } from "./host/outbound/node-outbound.ts";
import { serviceHandler, warnOfError } from "./host/service-handler.ts";
import { BackgroundTask } from "./ports/background-task.ts";
import { noopObserver } from "./ports/observer.ts";
import type { Operations } from "./tm/http/branches.ts";
import { type ParticipantOptions, ParticipantService } from "./tm/http/participant.ts";

export { type BranchStore, databaseStore, type StoredBranch } from "./tm/http/branch-store.ts";
export type { BranchCall, CompletedCall, Operation, Operations } from "./tm/http/branches.ts";
export type { InquiryOptions } from "./tm/http/inquiry.ts";
export type { ParticipantOptions } from "./tm/http/participant.ts";
export { postgresStore, postgresStoreTable } from "./tm/http/postgres-store.ts";
export { BranchRejected } from "./tm/http/protocol.ts";

/** A request handler for `node:http`, Express and compatible frameworks. */
export interface Participant extends AsyncDisposable {
  (request: IncomingMessage, response: ServerResponse): Promise<void>;
  /** Stops the background work. Call it before you close the store's database. */
  close(): Promise<void>;
}

const SWEEP_MS = 2_000;

/**
 * Creates a participant. It reads request bodies itself, so do not install a body parser before it. In the background
 * it rolls back branches that are not prepared by their deadline, which does not keep the process alive. Throws
 * `AlthingError` REQUEST_INVALID for invalid options, such as an empty `secret`.
 */
export function participant<C>(options: ParticipantOptions<C>, operations: Operations<NoInfer<C>>): Participant {
  const clock = new NodeClock();
  const ports = { clock, random: new NodeRandom(), outbound: new NodeOutbound({ allowPrivate: true }) };
  const service = new ParticipantService(ports, { ...options, onError: options?.onError ?? warnOfError }, operations);
  const step = (signal: AbortSignal): Promise<"idle"> => service.sweep(signal).then(() => "idle");
  const task = new BackgroundTask({ clock, observer: noopObserver }, { name: "sweep", intervalMs: SWEEP_MS, step });
  const close = (): Promise<void> => task.close();
  return Object.assign(
    serviceHandler((request) => service.respond(request)),
    { close, [Symbol.asyncDispose]: close },
  );
}
