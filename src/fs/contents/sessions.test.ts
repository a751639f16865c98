/** Sessions in a database in memory. */
import { beforeEach, describe, expect, it } from "vitest";
import { hasCode } from "../../base/errors.ts";
import { MemoryCluster } from "../../database/testing/memory-database.ts";
import { fakeRandom } from "../../sim/testing/fake-ports.ts";
import { BlobIds, SESSION_MS } from "./blob-ids.ts";
import { FIRST_RUN, RUN_BLOBS } from "./content-blobs.ts";
import {
  beginSession,
  endJoinedSessions,
  joinSession,
  liveSessions,
  requireSession,
  sessionCount,
} from "./sessions.ts";

let cluster: MemoryCluster;
let nowMs: number;
let random: ReturnType<typeof fakeRandom>;

beforeEach(() => {
  cluster = new MemoryCluster();
  nowMs = 0;
  random = fakeRandom();
});

const begin = (node: number): Promise<number> =>
  cluster.until(beginSession(cluster.db, random, { node, except: undefined }));
const live = (members = [1, 2]): Promise<ReadonlySet<number>> =>
  cluster.until(liveSessions(cluster.db, (node) => members.includes(node))).then((found) => new Set(found.keys()));
const idsOf = (node: number): BlobIds =>
  new BlobIds({ db: cluster.db, clock: { monotonicMs: () => nowMs }, random, node });

describe("sessions", () => {
  it("blob-session/ends-earlier: a new process of a node ends the earlier sessions of that node, and no others", async () => {
    const [a, b] = [await begin(1), await begin(2)];
    const next = await begin(1);
    expect(await live()).toEqual(new Set([b, next]));
    expect(a).not.toBe(next);
    expect(await cluster.until(sessionCount(cluster.db))).toBe(3);
  });

  it("blob-session/joined: a branch commits blobs of a live session, and none after an audit has found it ended", async () => {
    const branch = new MemoryCluster();
    const both = async <T>(work: Promise<T>): Promise<T> =>
      (await Promise.all([cluster.until(work), branch.until(work)]))[0];
    const commit = (session: number): Promise<void> =>
      both(branch.db.transaction((tx) => requireSession(tx, [session])));
    const [joined, late] = [await begin(1), await begin(2)];
    await both(joinSession(branch.db, cluster.db, joined));
    await both(endJoinedSessions(branch.db, cluster.db));
    await commit(joined);
    for (const node of [1, 2]) await begin(node);
    await both(endJoinedSessions(branch.db, cluster.db));
    await expect(commit(joined)).rejects.toMatchObject({ code: "SESSION_EXPIRED" });
    await expect(both(joinSession(branch.db, cluster.db, late))).rejects.toMatchObject({ code: "SESSION_EXPIRED" });
  });

  it("blob-session/read-by-commit: a transaction that names blobs of an ended session fails, also if it has begun before the end", async () => {
    const session = await begin(1);
    let run = 0;
    const work = cluster.db.transaction(async (tx) => {
      run++;
      await requireSession(tx, [session, session]);
      if (run === 1) await beginSession(cluster.db, random, { node: 1, except: undefined });
      tx.put("file", "named");
    });
    const error = await cluster.failureOf(work);
    expect(hasCode(error, "SESSION_EXPIRED")).toBe(true);
    expect(await cluster.until(cluster.db.get("file"))).toBeUndefined();
  });

  it("ends the sessions of nodes that are gone", async () => {
    const [a, b] = [await begin(1), await begin(2)];
    expect(await live([1])).toEqual(new Set([a]));
    expect(await live([1, 2])).toEqual(new Set([a]));
    expect(b).not.toBe(a);
  });
});

describe("BlobIds", () => {
  it("blob-id/unique, blob-session/unique: gives out every id once, with runs for large contents", async () => {
    const ids = idsOf(1);
    const given = await cluster.until(
      Promise.all((["single", "large", "single", "large"] as const).map((size) => ids.newId(size))),
    );
    expect(given.map(({ counter }) => counter)).toEqual([0, FIRST_RUN, 1, FIRST_RUN + RUN_BLOBS]);
    const other = await cluster.until(idsOf(1).newId("single"));
    expect(other.session).not.toBe(given[0]?.session);
  });

  it("blob-id/daily-session: takes a new session after a day, and ends the one before the last", async () => {
    const ids = idsOf(1);
    const sessions: number[] = [];
    for (let day = 0; day < 3; day++) {
      sessions.push((await cluster.until(ids.newId("single"))).session);
      nowMs += SESSION_MS + 1;
    }
    expect(new Set(sessions).size).toBe(3);
    expect(await live()).toEqual(new Set(sessions.slice(1)));
  });

  it("blob-id/daily-session: ends old sessions without a write", async () => {
    await begin(1); // of an earlier process
    const ids = idsOf(1);
    await cluster.until(ids.renew());
    const { session } = await cluster.until(ids.newId("single"));
    for (let day = 0; day < 2; day++) {
      await cluster.until(ids.renew());
      expect([...(await live())].sort((a, b) => a - b)[0]).toBe(session);
      nowMs += SESSION_MS + 1;
    }
    await cluster.until(ids.renew());
    expect(await live()).not.toContain(session);
  });

  it("blob-id/open-runs: a run is open until it is settled, also one that follows another in the same extent", async () => {
    const ids = idsOf(1);
    const sizes = ["single", "single", "large", "large", "large"] as const;
    const [{ session } = { session: 0 }] = await cluster.until(Promise.all(sizes.map((size) => ids.newId(size))));
    ids.settle({ session, first: 0, count: 1 }, "certain");
    ids.settle({ session: session + 1, first: 1, count: 1 }, "certain");
    ids.settle({ session, first: FIRST_RUN + 5, count: 2 * RUN_BLOBS - 5 }, "certain");
    const last = FIRST_RUN + 2 * RUN_BLOBS;
    expect(ids.progress()).toEqual([{ session, nextSingle: 2, nextRun: last + RUN_BLOBS, open: [1, last] }]);
  });

  it("blob-id/in-doubt-run, blob-session/fence: a run with an unknown outcome is closed only when its transaction can no longer commit", async () => {
    const ids = idsOf(1);
    const { session, counter } = await cluster.until(ids.newId("single"));
    const before = await cluster.until(sessionCount(cluster.db));
    let runs = 0;
    await cluster.until(
      cluster.db.transaction(async (tx) => {
        await requireSession(tx, [session]);
        tx.put("file", "named");
        if (++runs > 1) return;
        ids.settle({ session, first: counter, count: 1 }, "unknown");
        expect(ids.progress()[0]?.open).toEqual([counter]);
        await ids.renew();
        expect([ids.progress()[0]?.open, await cluster.db.get("file")]).toEqual([[], undefined]);
      }),
    );
    expect(runs).toBe(2); // the first commit was rejected
    await cluster.until(ids.renew());
    expect(await cluster.until(sessionCount(cluster.db))).toBe(before + 1); // one audit was announced
  });

  it("blob-id/ended-session: makes a new session when another process has ended it", async () => {
    const ids = idsOf(1);
    const { session } = await cluster.until(ids.newId("single"));
    await live([2]);
    nowMs += 6_000;
    await cluster.until(ids.newId("single"));
    await cluster.pass(100);
    expect((await cluster.until(ids.newId("single"))).session).not.toBe(session);
  });
});
