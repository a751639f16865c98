/** The races between an audit and the branches. `test/sim/branch-files.test.ts` has whole nodes. */
import { beforeEach, expect, test } from "vitest";
import { AlthingError } from "../../base/errors.ts";
import { MemoryCluster } from "../../database/testing/memory-database.ts";
import { beginSession, joinSession, requireSession } from "../../fs/contents/sessions.ts";
import { newTimestamp } from "../../fs/upkeep/file-history.ts";
import { fakeRandom } from "../../sim/testing/fake-ports.ts";
import type { Branch, BranchKeyspace } from "../branches/branch.ts";
import { BranchBlobs, fileRows } from "./branch-blobs.ts";

let main: MemoryCluster;
let other: MemoryCluster;
/** In the directory, and as this node knows it. */
let listed: Branch[];
let known: readonly Branch[];
let isReadable: boolean;
let onHolds: () => void;
let blobs: BranchBlobs;

/** It has only the fields that `BranchBlobs` reads. */
const branchOf = (id: number, parent: string, at: number): Branch => ({ id, parent, at }) as Branch;
const until = async <T>(work: Promise<T>): Promise<T> => (await Promise.all([main.until(work), other.until(work)]))[0];
const scan = (): Promise<unknown> => until(Array.fromAsync(blobs.references()));

beforeEach(() => {
  [main, other, listed, known, isReadable] = [new MemoryCluster(), new MemoryCluster(), [], [], true];
  onHolds = () => undefined;
  blobs = new BranchBlobs({
    branches: {
      list: () => known,
      byId: (id) => known.find((branch) => branch.id === id),
      refresh: () => Promise.resolve(void (known = [...listed])),
      onChange: () => () => undefined,
      keyspaceOf: () => {
        if (!isReadable) throw new AlthingError("GROUP_NO_LEADER", "Cannot read");
        return { database: other.db } as BranchKeyspace;
      },
    },
    history: { raise: () => Promise.resolve() },
    holds: async () => {
      await Promise.resolve();
      onHolds();
      return [];
    },
    database: fileRows({ database: main.db }),
    ports: { clock: main.link.clock, random: fakeRandom() },
    blobBytes: 4,
  });
});

test("branch-blob/every-keyspace: a scan fails if a branch is unreadable", async () => {
  listed.push(branchOf(1, "main", 1));
  isReadable = false;
  await expect(scan()).rejects.toMatchObject({ code: "GROUP_NO_LEADER" });
});

test("branch-blob/listed-after-holds: a branch whose hold has just ended is known before a deletion", async () => {
  onHolds = () => void listed.push(branchOf(1, "main", 1));
  await blobs.holdsBeforeDeletion(0);
  expect(blobs.hasBranches).toBe(true);
});

test.each([
  ["main, after its scan", "main", 1, true],
  ["main, before its scan", "main", -1, false],
  ["another branch", "a", 1, false],
])("branch-blob/revival: a new branch of %s", async (_, parent, when, isCurrent) => {
  const before = await until(newTimestamp(main.db));
  await scan();
  listed.push(branchOf(1, parent, when < 0 ? before : await until(newTimestamp(main.db))));
  await blobs.holdsBeforeDeletion(0);
  expect(blobs.isScanCurrent).toBe(isCurrent);
  await scan();
  expect(blobs.isScanCurrent).toBe(true);
});

test.each([
  ["blob-session/fence: the fence of its session", (session: number) => blobs.fence(session), 2],
  [
    "blob-session/joined: a scan after the end of its session",
    () =>
      beginSession(main.db, fakeRandom(2), { node: 1, except: undefined }).then(() =>
        Array.fromAsync(blobs.references()),
      ),
    "SESSION_EXPIRED",
  ],
])("%s stops a commit that is in flight in a branch", async (_, stop, outcome) => {
  listed.push(branchOf(1, "main", 1));
  await scan();
  const session = await until(beginSession(main.db, fakeRandom(), { node: 1, except: undefined }));
  await until(joinSession(other.db, main.db, session));
  const commit = other.db.transaction(async (tx) => {
    await requireSession(tx, [session]);
    if (tx.attempt === 1) await stop(session);
    tx.put("file", "named");
    return tx.attempt;
  });
  expect(await until(commit.catch((error: AlthingError) => error.code))).toBe(outcome);
});
