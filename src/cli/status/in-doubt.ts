/** The warnings of `althing status` about transactions in doubt. They do not concern the cluster's health. */
import { twoPhaseCommitRoutes } from "../../api/two-phase-commit.ts";
import { AlthingError } from "../../base/errors.ts";
import type { Advice } from "../../client/health/diagnose-cluster.ts";
import { inDoubtAdvice } from "../../client/health/in-doubt-advice.ts";
import type { MemberReport } from "../../client/health/member-report.ts";
import type { Command } from "../../client/health/unreachable-remedy.ts";
import { ApiClient } from "../../client/http/api-client.ts";
import { printable } from "../text-width.ts";
import type { QueryOptions } from "./query-members.ts";

/** The node takes 1.5 s to confirm that a manager is dead. */
const TIMEOUT_MS = 5_000;

/** Empty if the logs cannot be read now. */
export async function inDoubtWarnings(
  reports: readonly MemberReport[],
  options: QueryOptions,
  command: Command,
): Promise<readonly Advice[]> {
  const leader = reports.find(({ member, status }) => status?.leader === member.id);
  try {
    const client = new ApiClient(leader?.member.clientUrls ?? [], { ...options, timeoutMs: TIMEOUT_MS });
    const advice = inDoubtAdvice(await client.call(twoPhaseCommitRoutes.list), command);
    return advice.map(({ problem, next }) => ({ problem: printable(problem), next }));
  } catch (error) {
    if (options.signal.aborted || !(error instanceof AlthingError)) throw error;
    return [];
  }
}
