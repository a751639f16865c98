/**
 * Writer sessions: each node writes blobs under the number of its session, which has a row in the database.
 * Source  fencing tokens: Gray & Cheriton 1989 (leases) for the problem, Chubby (Burrows 2006, section 2.4) for the
 *         solution.
 *
 * blob-session/read-by-commit. A transaction that references new blobs reads the rows of their sessions
 *     (`requireSession`). So once a row is gone, no metadata can start to reference blobs of that session. A blob that
 *     is unreferenced then stays so, and can be deleted.
 * blob-session/ends-earlier. A process that creates its first session ends all earlier ones of its node in the same
 *     transaction.
 * blob-session/unique. A session's number is never reused. Its upper part is a counter; its lower part is random,
 *     because after a restore the counter continues from an earlier value, while blobs of later sessions may still be
 *     on the disks.
 * blob-session/fence. Changing the row of a session fences its transactions: one that has read the old row has either
 *     committed before the change, or never will.
 * blob-session/joined. Sessions are rows of `main`. A transaction of a branch reads a copy of the row instead, which
 *     the writer creates before it checks that the session is live. An audit deletes the copies of ended sessions
 *     before it scans the branch. So either the writer finds the session ended, or the audit finds the copy.
 *
 * Example for blob-session/read-by-commit: node 2 has written blobs for a file, and hangs. It is started again, creates
 * session 9, and so removes session 8. The audit finds unreferenced blobs of session 8 and deletes them. The hung
 * process wakes up and commits: the row of session 8 is gone, so the transaction fails. Without this check there would
 * be a file without contents.
 */
import { AlthingError } from "../../base/errors.ts";
import type { Database } from "../../database/database.ts";
import type { DatabaseTransaction } from "../../database/database-transaction.ts";
import { retryIdempotent } from "../../database/retry-idempotent.ts";
import { byteValues, jsonFields, jsonOf } from "../../database/value-codec.ts";
import type { Tuple } from "../../keyspace/tuple.ts";
import type { Random } from "../../ports/random.ts";

interface SessionRow {
  readonly node: number;
  /** blob-session/fence */
  readonly fence?: number;
}

const SESSIONS = ["fs", "w"] as const;
const COUNT = ["fs", "x"] as const;
const rows = jsonOf<SessionRow>();
const counts = jsonOf<number>();
/** blob-session/unique: 23 bits for the counter, and 30 random bits. */
const COUNTS = 2 ** 23;
const RANDOM = 2 ** 30;

export const writerSessionKey = (session: number): Tuple => [...SESSIONS, session];

/**
 * Fails with SESSION_EXPIRED if one of the sessions has ended: their blobs may already be deleted. Call it in the
 * transaction that first references the blobs.
 */
export async function requireSession(
  tx: Pick<DatabaseTransaction<unknown>, "withValues">,
  sessions: Iterable<number>,
): Promise<void> {
  const required = [...new Set(sessions)];
  if (required.length === 0) return;
  const found = await tx.withValues(rows).getMany(required.map(writerSessionKey));
  const ended = required.find((_, index) => found[index] === undefined);
  if (ended !== undefined) throw sessionEnded(ended);
}

const sessionEnded = (session: number): AlthingError =>
  new AlthingError(
    "SESSION_EXPIRED",
    `Cannot store the file: the node that has written its contents was restarted meanwhile (session ${session}); no file was changed, send it again`,
    { details: { session } },
  );

/** blob-session/joined. Fails with SESSION_EXPIRED, and as transactions do. */
export async function joinSession(branch: Database, main: Database, session: number): Promise<void> {
  const key = [...SESSIONS, session];
  // It reads first, so that a delayed attempt cannot restore a row that an audit has deleted.
  const copy = async (tx: DatabaseTransaction<Partial<SessionRow>>): Promise<void> => {
    if ((await tx.get(key)) === undefined) tx.put(key, {});
  };
  await retryIdempotent(() => branch.withValues(jsonOf<Partial<SessionRow>>()).transaction(copy));
  if (!(await isLive(main, session))) throw sessionEnded(session);
}

/** blob-session/joined. Fails as transactions do. */
export async function endJoinedSessions(branch: Database, main: Database): Promise<void> {
  for await (const [key] of branch.withValues(byteValues).scan({ prefix: [...SESSIONS] }))
    if ((await main.withValues(byteValues).get(key)) === undefined) await branch.delete(key);
}

/** Creates a session, and ends the node's others (blob-session/ends-earlier) except this process's `except`. */
export async function beginSession(
  db: Database,
  random: Pick<Random, "below">,
  { node, except }: { readonly node: number; readonly except: number | undefined },
): Promise<number> {
  return await db.transaction(async (tx) => {
    const sessions = tx.withValues(rows);
    const counter = tx.withValues(counts);
    for await (const [key, stored] of tx.withValues(byteValues).scan({ prefix: [...SESSIONS] })) {
      const row = { node: jsonFields(stored)["node"] };
      if (row.node === node && key.at(-1) !== except) sessions.delete(key);
    }
    const count = ((await counter.get(COUNT)) ?? 0) + 1;
    counter.put(COUNT, count);
    // blob-session/unique. Session 0 is a hole.
    const session = Math.max(1, (count % COUNTS) * RANDOM + random.below(RANDOM));
    await sessions.insert([...SESSIONS, session], { node });
    return session;
  });
}

/** blob-session/fence. Fails as transactions do. */
export async function fenceSession(db: Database, session: number): Promise<void> {
  await db.transaction(async (tx) => {
    const sessions = tx.withValues(rows);
    const row = await sessions.get([...SESSIONS, session]);
    if (row !== undefined) sessions.put([...SESSIONS, session], { ...row, fence: (row.fence ?? 0) + 1 });
  });
}

/** Makes every node audit its disk (blob-upkeep/audit-triggers). Fails as transactions do. */
export async function announceAudit(db: Database): Promise<void> {
  await db.transaction(async (tx) => {
    const counter = tx.withValues(counts);
    counter.put(COUNT, ((await counter.get(COUNT)) ?? 0) + 1);
  });
}

export async function isLive(db: Database, session: number): Promise<boolean> {
  return (await db.get([...SESSIONS, session])) !== undefined;
}

/** The number of sessions ever created plus the number of audits announced. 0: no file has blobs. */
export async function sessionCount(db: Database): Promise<number> {
  return (await db.withValues(counts).get(COUNT)) ?? 0;
}

/**
 * Returns the sessions whose writers can still commit, each with its node. Ends those of nodes that left the cluster,
 * and those with invalid rows. If this node does not know of a new member yet, the only effect is that the member has
 * to create another session.
 */
export async function liveSessions(
  db: Database,
  isMember: (node: number) => boolean,
): Promise<ReadonlyMap<number, number>> {
  const sessions = db.withValues(byteValues);
  const live = new Map<number, number>();
  for await (const [key, stored] of sessions.scan({ prefix: [...SESSIONS] })) {
    const { node } = jsonFields(stored);
    const session = key.length === SESSIONS.length + 1 ? key.at(-1) : undefined;
    if (typeof session === "number" && typeof node === "number" && isMember(node)) live.set(session, node);
    else await sessions.delete(key);
  }
  return live;
}
