/**
 * Collects reports from the sessions of all nodes, and signals them (design/sql.md#activity).
 *
 * activity/partial-results. A node that does not respond delays a request by at most the timeout of its call. The
 *     client gets a warning that names the node, so that a missing session is not mistaken for an ended one.
 * activity/own-sessions. A role sees the statements of a session, and may signal it, only if it has the privileges of
 *     that session's user or is an administrator. This applies only to the databases that the client may connect to or
 *     drop, also for a superuser.
 * activity/read-only-signals. A token that may only read signals only the sessions that its user has opened with such a
 *     token. Some drivers cancel a statement that way, from a second connection.
 */
import { fromBase64 } from "../../base/base64.ts";
import { sleep } from "../../ports/clock.ts";
import type { DatabaseCounters } from "../catalog/relation-counters.ts";
import type { ActivityReports, ActivityRequest, SessionReport } from "../contract/activity.ts";
import { SqlError } from "../sql-error.ts";
import { nameOfKey } from "./key-reports.ts";
import { warn } from "./notices.ts";
import type { SessionContext, SharedServices } from "./session-context.ts";
import { hasReadOnlyToken, reportOf } from "./session-reports.ts";

export type Signal = Extract<ActivityRequest, { readonly type: "signal" }>["signal"];

const POLL_MS = 50;

/** Carries out a request on this node, and returns its reports. */
export async function respond(services: SharedServices, request: ActivityRequest): Promise<readonly unknown[]> {
  if (request.type === "refresh-roles") await refreshSessions(services);
  const signalled =
    request.type === "signal" ? [...services.sessions()].find((it) => it.processId === request.processId) : undefined;
  const reports = reportActivity(services, request);
  await signalled?.advisoryLocks.settled(); // so that the caller can take over the locks of a terminated session
  return reports;
}

/** Ends the sessions of dropped roles, except `committing`, and applies session-roles/current-owner to the others. */
export async function refreshSessions(
  services: Pick<SharedServices, "sessions" | "store">,
  committing?: SessionContext,
): Promise<void> {
  const sessions = [...services.sessions()];
  if (sessions.length === 0) return;
  for (const session of sessions) if (session !== committing) session.roles.checkLogin();
  const databases = await services.store.databases();
  for (const { roles } of services.sessions()) roles.followOwner(databases);
}

/** session-roles/applied-everywhere. The transaction has committed, so this neither fails nor can be cancelled. */
export async function announceRoles(session: SessionContext): Promise<void> {
  const { services } = session;
  const peers = services.queryPeers?.({ type: "refresh-roles" }, new AbortController().signal);
  await Promise.allSettled([peers, refreshSessions(services, session)]);
}

function reportActivity(services: SharedServices, request: ActivityRequest): readonly unknown[] {
  const sessions = (): readonly SessionContext[] =>
    [...services.sessions()].filter(({ processId }) => (request.processId ?? processId) === processId);
  switch (request.type) {
    case "sessions":
      return sessions().map((session) => reportOf(session, request.withLocks === true));
    case "signal": {
      const found = sessions().filter(({ activity }) => activity.startedAtMs === request.startedAtMs);
      for (const session of found) signalLocal(session, request.signal);
      return found.map(({ processId }) => processId);
    }
    case "databases":
      return Array.from(services.activity.databases.values(), (counts) => ({ ...counts }));
    case "statements":
      return services.activity.statements.reports(request.top);
    case "keys":
      return request.keys.flatMap((key) => {
        const name = nameOfKey(services, fromBase64(key));
        return name === undefined ? [] : [{ key, name }];
      });
    case "reset-statements":
      services.activity.statements.reset(request.filter);
      return [];
    case "relations":
      return services.activity.reportsOf(request.database);
    case "reset-relations":
      services.activity.reset(request.database, request.relation);
      return [];
    case "refresh-roles":
      return []; // `LazySqlServer` and `respond` have done the work
  }
}

/** The counters for a new plan. Those of dropped tables are removed now and then. */
export function relationCounters({ services, database }: SessionContext): DatabaseCounters {
  const counters = services.activity.relationsOf(database.oid);
  const newest = counters.isCrowded ? services.store.newest(database.oid) : undefined;
  if (newest !== undefined)
    counters.retain([newest, ...[...services.sessions()].flatMap(({ block }) => block?.state.draft?.catalog ?? [])]);
  return counters;
}

function signalLocal(session: SessionContext, signal: Signal): void {
  if (signal === "cancel") return session.cancel();
  session.activity.counts.terminated++;
  session.terminate(new SqlError("57P01", "terminating connection due to administrator command"));
}

/** The reports of all nodes that respond (activity/partial-results). `isQuiet`: the caller has been warned before. */
export async function queryCluster<R extends ActivityRequest>(
  session: SessionContext,
  request: R,
  isQuiet = false,
): Promise<readonly ActivityReports[R["type"]][]> {
  const { services } = session;
  const { queryPeers } = services;
  const responses = queryPeers === undefined ? [] : await session.abortable((signal) => queryPeers(request, signal));
  session.check();
  for (const { node, reports } of responses) {
    if (reports === undefined && !isQuiet)
      warn(session, "01000", `node ${node} did not respond, so its sessions are not included`);
  }
  const all = [await respond(services, request), ...responses.map(({ reports }) => reports ?? [])];
  session.check(); // it may have signalled itself
  return all.flat() as ActivityReports[R["type"]][]; // each node has responded to this type of request
}

/** activity/own-sessions. `role`: the predefined role that extends the right to all sessions. */
export function accessTo(
  { roles, permissions, database: own }: SessionContext,
  user: string,
  database: string,
  role: "pg_read_all_stats" | "pg_signal_backend",
): "owner" | "administrator" | "member" | undefined {
  // A superuser can set any role, which must not extend its narrowed token.
  const authority =
    permissions?.isWithinToken("ddl", database) !== false || !roles.isSuperuser(roles.login)
      ? roles.authority
      : roles.authorityOf(roles.login);
  if (permissions?.allows("connect", database) === false && !permissions.allows("ddl", database)) return undefined;
  if (database !== own.name && roles.untrustedAuthor !== undefined) return undefined; // session-roles/trusted-code
  if (authority.inherited.has(user)) return "owner";
  // The name of a guest counts as a superuser, whatever guests are allowed to do.
  const isAllowed = roles.usesPrivileges
    ? permissions?.isWithinToken("ddl", database)
    : permissions?.allows("ddl", database);
  if (isAllowed !== false && (authority.isSuperuser || roles.catalog.holds(authority.user, "ddl", database)))
    return "administrator";
  return authority.inherited.has(role) ? "member" : undefined;
}

/** Fails with 42501. */
export function checkSignal(session: SessionContext, target: SessionReport, signal: Signal): void {
  const { user, database } = target;
  const isPeer = target.hasReadOnlyToken === true && user === session.roles.login;
  // activity/read-only-signals
  if (!isPeer && hasReadOnlyToken(session.permissions, database.name)) {
    throw new SqlError("42501", `permission denied to ${signal} this session with a read-only token`, {
      hint: "Use a token that includes the permission write on its database.",
    });
  }
  const access = accessTo(session, user, database.name, "pg_signal_backend");
  if (access === "owner" || access === "administrator") return;
  const [ofSuperuser, ofRole] =
    signal === "cancel"
      ? ["cancel superuser query", "query is being canceled"]
      : ["terminate superuser process", "process is being terminated"];
  if (session.roles.isSuperuser(user)) throw new SqlError("42501", `must be a superuser to ${ofSuperuser}`);
  if (access === undefined)
    throw new SqlError("42501", `must be a member of the role whose ${ofRole} or member of pg_signal_backend`);
}

/** Call `checkSignal` first. False: the session has ended, or its node did not respond. */
export async function sendSignal(session: SessionContext, target: SessionReport, signal: Signal): Promise<boolean> {
  const { processId, startedAtMs } = target;
  return (await queryCluster(session, { type: "signal", processId, startedAtMs, signal })).length > 0;
}

/** `pg_cancel_backend` and `pg_terminate_backend`. */
export async function signalSession(session: SessionContext, processId: number, signal: Signal): Promise<boolean> {
  const [target] = await queryCluster(session, { type: "sessions", processId });
  if (target !== undefined) checkSignal(session, target, signal);
  if (target !== undefined && (await sendSignal(session, target, signal))) return true;
  warn(session, "01000", `PID ${processId} is not a PostgreSQL backend process`);
  return false;
}

/** The sessions in a database. Waits up to `limitMs` for them to end, because clients disconnect asynchronously. */
export async function sessionsIn(
  session: SessionContext,
  database: number,
  limitMs: number,
): Promise<readonly SessionReport[]> {
  const { clock } = session.services;
  const untilMs = clock.monotonicMs() + limitMs;
  for (let isRepeated = false; ; isRepeated = true) {
    const found = (await queryCluster(session, { type: "sessions" }, isRepeated)).filter(
      (it) => it.database.oid === database,
    );
    if (found.length === 0 || clock.monotonicMs() >= untilMs) return found;
    await sleep(clock, POLL_MS);
  }
}
