/**
 * The calls with which jobs read rows: held snapshots (`database/held-snapshot.ts`), and the tablets of an input.
 *
 * held-snapshot/owned. A hold delays garbage collection in the whole cluster. So it needs the permission to read the
 *     input that it is for, it records its user, and only that user or an administrator can renew or end it.
 * held-snapshot/bounded-age. Only an administrator can create or renew a hold on a snapshot that is older than
 *     `timings.snapshotHoldMs`. So other users delay garbage collection by at most that, plus the TTL of a hold.
 */

import type { Authorizer } from "../../access/authorizer.ts";
import type { Principal } from "../../access/principal.ts";
import type { snapshotRoutes } from "../../api/jobs.ts";
import { timestamp } from "../../base/timestamp.ts";
import type { Database } from "../../database/database.ts";
import { holdRows, newSnapshot } from "../../database/held-snapshot.ts";
import { partsIn, SQL_ROWS } from "../../database/reserved-rows.ts";
import { containsRange, intersectRanges } from "../../keyspace/key-range.ts";
import { rowInput } from "../../services/job-permissions.ts";
import type { TableAccess } from "../../services/table-access.ts";
import { UserQuota } from "../../services/user-quota.ts";
import type { KeyspaceSource } from "./api.ts";
import type { JobSql } from "./job-sql.ts";
import type { Handlers } from "./route.ts";

export interface SnapshotSource {
  readonly keyspace: KeyspaceSource;
  readonly db: Database;
  readonly access: Authorizer;
  readonly tables: TableAccess;
  readonly jobSql: JobSql | undefined;
  /** `Timings.snapshotHoldMs`. */
  readonly ageMsMax: number;
}

/** The holds of one user. Garbage collection reads all holds before each round. */
const HOLDS_MAX = 200;

export function snapshotHandlers(source: SnapshotSource): Handlers<typeof snapshotRoutes> {
  const { keyspace, db, access, tables, jobSql, ageMsMax } = source;
  const rows = holdRows(db);
  /** held-snapshot/owned. Returns the timestamp, or undefined if there is no such hold. */
  const requireOwn = async (principal: Principal, hold: string): Promise<number | undefined> => {
    const data = (await rows.get(hold))?.data;
    if (data === undefined || access.isAdministrator(principal)) return data?.at;
    // A narrowed token, such as that of a task, has only the holds that it has created.
    const own = access.sessionOwnerOf(principal);
    const owner = principal.restrictions.length === 0 ? data.scope?.split(" ", 1)[0] : data.scope;
    if (owner === own) return data.at; // not `data.user`, which a later user can have as its name
    throw access.denial(principal, "use the held snapshot", "it belongs to another user, or to another token");
  };
  const quota = new UserQuota(HOLDS_MAX);
  /** Timestamps approximate microseconds. */
  const ageMsOf = (at: number, now: number): number => Math.floor((now - at) / 1_000);
  /** held-snapshot/bounded-age */
  const requireRecent = async (principal: Principal, at: number, operation: string): Promise<void> => {
    if (access.isAdministrator(principal) || ageMsOf(at, await newSnapshot(keyspace.service)) <= ageMsMax) return;
    throw access.denial(principal, operation, `it is older than timings.snapshotHoldMs (${ageMsMax} ms)`);
  };
  return {
    list: async () => {
      const [{ sessions }, now] = [await rows.scan(), await newSnapshot(keyspace.service)];
      const holds = sessions.map(({ id: hold, data: { at, user = null } }) => ({ id: hold, user, at }));
      return { holds: holds.map((one) => ({ ...one, ageMs: ageMsOf(one.at, now) })).sort((a, b) => a.at - b.at) };
    },
    hold: async ({ principal, signal, input: { id: hold, input, at: given } }) => {
      const operation = "hold a snapshot";
      const resource = rowInput(input);
      await access.whenCurrent(principal, access.allow(principal, "read", resource));
      access.require(principal, "read", resource, operation);
      const known = await requireOwn(principal, hold);
      if (known !== undefined) return { at: known }; // a retry
      const { user } = principal;
      if (given !== undefined) await requireRecent(principal, given, operation);
      else await jobSql?.prepareInput({ principal, signal }, input);
      const stored = async () => (await rows.scan()).sessions.filter(({ data }) => data.user === user).length;
      const at = await quota.within({ user, stored, operation, next: "retry when other jobs have ended" }, async () => {
        const snapshot = given === undefined ? await newSnapshot(keyspace.service) : timestamp(given);
        await rows.create(hold, { at: snapshot, user, scope: access.sessionOwnerOf(principal) });
        return snapshot;
      });
      access.record(principal, {
        category: "admin",
        action: "snapshot.hold",
        outcome: "success",
        target: hold,
        details: { at },
      });
      return { at };
    },
    heartbeat: async ({ principal, input: { id: hold, beat } }) => {
      const at = await requireOwn(principal, hold);
      if (at !== undefined) await requireRecent(principal, at, "renew the held snapshot");
      await rows.heartbeat(hold, beat);
    },
    release: async ({ principal, input: { id: hold } }) => {
      if ((await requireOwn(principal, hold)) !== undefined) await rows.end(hold);
    },
    // Tablet boundaries are keys, so the response has only those within rows that the principal may read.
    parts: async ({ principal, input: { at, ...range } }) => {
      const operation = "split the input";
      const isTable = containsRange(SQL_ROWS, range);
      const isDropped = isTable && (await tables.require(principal, range, timestamp(at))) === "snapshot-only";
      if (!isTable) access.require(principal, "read", { type: "keyspace", ...range }, operation);
      const readable = isTable ? [range] : partsIn("application", range);
      const parts = (await keyspace.admin.tablets()).flatMap((tablet) => {
        const inside = readable.flatMap((part) => intersectRanges(part, tablet.range) ?? []);
        const [from, to] = [inside[0]?.from, inside.at(-1)?.to];
        if (from === undefined || to === undefined) return [];
        return { from: from.toBase64(), to: to.toBase64(), bytes: tablet.leading?.sizeBytes ?? 0 };
      });
      const [first, last] = [parts[0], parts.at(-1)];
      if (!isDropped || first === undefined || last === undefined) return { parts };
      // The boundaries are current, so they may be keys of rows that were added under a policy after `at`.
      const bytes = parts.reduce((sum, part) => sum + part.bytes, 0);
      return { parts: [{ from: first.from, to: last.to, bytes }] };
    },
  };
}
