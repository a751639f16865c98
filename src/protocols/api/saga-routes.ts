/**
 * The saga calls of the JSON API, for `client/sagas/node-journal.ts`.
 * Leaves  permissions to `services/saga-access.ts`.
 */

import type { sagaRoutes } from "../../api/sagas.ts";
import { PAGE_RUNS } from "../../api/sagas.ts";
import { AlthingError } from "../../base/errors.ts";
import type { Ports } from "../../ports/ports.ts";
import { admissionOf } from "../../saga/admission/start-options.ts";
import { byOperator, toBeUndone } from "../../saga/engine/queue-slots.ts";
import { checkName } from "../../saga/saga.ts";
import type { PermittedRuns, SagaAccess } from "../../services/saga-access.ts";
import type { CallOf, Handlers } from "./route.ts";

export function sagaHandlers(
  sagas: SagaAccess,
  { clock, random }: Pick<Ports, "clock" | "random">,
): Handlers<typeof sagaRoutes> {
  const runsOf = ({ principal, input }: CallOf<typeof sagaRoutes.access>): PermittedRuns =>
    sagas.runsOf(principal, input.namespace);
  return {
    start: (call) => {
      const [runs, { namespace: _, input, ...header }] = [runsOf(call), call.input];
      // The id of a child run contains a slash, so a client cannot create one in advance.
      checkName("start a run", header.id, "its id");
      checkName("start a run", header.saga, "the name of its saga");
      admissionOf({ ...header, startAt: header.startMs }, 0);
      return runs.startRepeatable({ ...header, input }, random.bytes(12).toHex());
    },
    send: async (call) => {
      const { namespace: _, run, data, ...message } = call.input;
      await runsOf(call).send(run, { ...message, data }, clock.wallMs());
    },
    resume: async (call) => {
      const { run, reason } = call.input;
      await runsOf(call).resume(run, reason === "cancel" ? toBeUndone(run) : byOperator(run));
    },
    views: async (call) => {
      const { runs: ids, isBrief } = call.input;
      if (!isBrief && ids.length > 1)
        throw new AlthingError("REQUEST_TOO_LARGE", "Cannot read the runs: request one complete run at a time");
      return { runs: (await runsOf(call).views(ids, isBrief)).map((run) => run ?? null) };
    },
    entries: async (call) => ({ entries: await runsOf(call).entries(call.input.run) }),
    updates: async (call) => ({ updates: await runsOf(call).updates(call.input.run, call.input.query) }),
    list: (call) => runsOf(call).page(call.input.from, PAGE_RUNS),
    deployed: async (call) => ({ served: await runsOf(call).deployed() }),
    access: (call) => ({ readsAll: runsOf(call).readsAll }),
  };
}
