/**
 * `althing/saga/participant`: implements an HTTP service that sagas call with `ctx.http`.
 *
 * ```ts
 * import { createServer } from "node:http";
 * import { Pool } from "pg";
 * import * as v from "valibot";
 * import { SagaAbort, participant, pgBarrier } from "althing/saga/participant";
 *
 * const body = v.object({ account: v.string(), cents: v.number() });
 * const charge = participant({ secret, body, barrier: pgBarrier(new Pool()) }, {
 *   action: async ({ body }, db) => {
 *     const { rowCount } = await db.query("update account set cents = cents - $1 where id = $2 and cents >= $1",
 *     [body.cents, body.account]); if (rowCount === 0) throw new SagaAbort("there is not enough money");
 *   },
 *   compensate: ({ body }, db) => db.query("update account set cents = cents + $1 where id = $2", [body.cents,
 *   body.account]),
 * });
 * createServer(charge).listen(4000);
 * ```
 *
 * With a barrier, each handler takes effect once despite duplicate requests, and a compensation that arrives before its
 * action has no effect.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import { AlthingError } from "./base/errors.ts";
import { checkKnownOptions } from "./base/known-options.ts";
import { serviceHandler, warnOfError } from "./host/service-handler.ts";
import { type Handlers, type ParticipantOptions, responseOf } from "./saga/participant/participant.ts";

export { RetryLater, SagaAbort } from "./saga/failure.ts";
export type { Barrier, Passed } from "./saga/participant/barrier.ts";
export { mysqlBarrier, mysqlBarrierTable } from "./saga/participant/mysql-barrier.ts";
export type { Handlers, ParticipantOptions, ServiceCall } from "./saga/participant/participant.ts";
export { pgBarrier, pgBarrierTable } from "./saga/participant/pg-barrier.ts";

/**
 * Returns a request handler for `node:http`, Express and compatible frameworks. It reads the body itself (at most 1
 * MiB), so do not install a body parser before it. Throws `AlthingError` REQUEST_INVALID if `secret` is empty.
 */
export function participant<C = undefined, B = unknown>(
  options: ParticipantOptions<C, B>,
  handlers: Handlers<C, B>,
): (request: IncomingMessage, response: ServerResponse) => Promise<void> {
  checkKnownOptions("serve sagas", options, ["secret", "body", "barrier", "onError"]);
  checkKnownOptions("serve sagas", handlers, ["action", "compensate"]);
  const { onError = warnOfError } = options;
  // An unset environment variable would otherwise leave the service without authentication.
  if (Object.hasOwn(options, "secret") && (options.secret ?? "") === "") {
    const next = "set it, or leave `secret` out to allow unauthenticated calls";
    throw new AlthingError("REQUEST_INVALID", `Cannot serve sagas: the secret is empty; ${next}`);
  }
  return serviceHandler((request) => responseOf(request, { ...options, onError }, handlers, Date.now()));
}
