/** Counts the transactions in doubt. Loaded with the first metrics, because it needs the transaction manager's log. */
import type { LivenessPorts } from "../../database/liveness.ts";
import type { Keyspace } from "../../node/tablets/keyspace.ts";
import { listPrepared } from "../../protocols/api/two-phase-commit-routes.ts";
import { logNamespaces } from "../../tm/log/decision-log.ts";
import { surveyLogs } from "../../tm/log/log-inspector.ts";
import type { LogReport } from "../../tm/log/operator-reports.ts";

export interface InDoubtCounts {
  readonly logs: readonly LogReport[];
  readonly prepared: { readonly count: number; readonly oldestMs: number };
}

export async function* countInDoubt(
  { database: db, service }: Pick<Keyspace, "database" | "service">,
  ports: LivenessPorts,
): AsyncGenerator<undefined, InDoubtCounts> {
  const { logs } = yield* surveyLogs(db, ports, await logNamespaces(db));
  const prepared = await listPrepared(service, ports.clock);
  return { logs, prepared: { count: prepared.length, oldestMs: prepared[0]?.ageMs ?? 0 } };
}
