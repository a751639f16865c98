/**
 * Locks, fencing and exactly-once changes on whole nodes under faults.
 *
 * Each client locks one file, reads its size, and appends a record with that size. Every record must be at the offset
 * that it names. It would not be if two clients held the lock, if a retry appended again, or if a client wrote after
 * it had lost its session or released the lock. Clients are suspended beyond the TTL while they hold the lock, lose
 * responses, and give up on writes that a node executes later.
 */
import { expect, test } from "vitest";
import { assert } from "../../src/base/assert.ts";
import { fromUtf8, utf8 } from "../../src/base/bytes.ts";
import { AlthingError, hasCode } from "../../src/base/errors.ts";
import { Prng } from "../../src/base/prng.ts";
import { collected } from "../../src/database/testing/memory-database.ts";
import {
  type FileLock,
  type InodeRef,
  type InodeService,
  isFinalRejection,
  isSessionEnded,
} from "../../src/fs/inodes/inode-service.ts";
import { ClientSession, ClientSessions } from "../../src/fs/sessions/client-session.ts";
import type { Clock } from "../../src/ports/clock.ts";
import { drawFaults, type FaultKind } from "../../src/sim/faults/faults.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import { nodeSimHost } from "../../src/sim/testing/sim-host.ts";
import { type FilesNode, startNode } from "./lib/files-scenario.ts";
import { testSeeds } from "./lib/seeds.ts";
import { isFaultFree, runSeeded } from "./lib/stalls.ts";

const bucket = "bucket";
const NODES = 3;
const CLIENTS = 3;
const DURATION_MS = 6_000;
const TTL_MS = 4_000;
const ROUNDS_MIN = 5;
const RECORD_BYTES = 16;
const kinds: readonly FaultKind[] = [
  "crash",
  "pause",
  "partition",
  "reset-partition",
  "reset",
  "clog",
  "kill-at-write",
];

/** `test-lock` waits for the lock. */
const TEST_LOCK_MS = 7_000;

/** Like `HttpInodes`, it sends each request to random nodes until one of them decides it. */
class Link implements InodeService {
  /** No request leaves, as if the client's process were suspended. */
  isSuspended = false;
  isClosed = false;
  readonly #client: SimClient<FilesNode>;

  constructor(client: SimClient<FilesNode>) {
    this.#client = client;
  }

  readonly call: InodeService["call"] = (name, request) =>
    this.send(({ files }) => files.inodes.call(name, request), name === "test-lock" ? TEST_LOCK_MS : 2_000);

  readonly read: InodeService["read"] = () => expect.unreachable();

  readonly write: InodeService["write"] = async (request, bytes) => {
    const attempt = (): ReturnType<InodeService["write"]> =>
      this.send(({ files }) => files.inodes.write(request, bytes));
    const { random } = this.#client;
    if (random.below(5) === 0) {
      // The request is delayed on its way, and the client gives up.
      const late = this.#unlessClosed(({ files }) => files.inodes.write(request, bytes));
      void this.#client.sleep(random.below(600)).then(() => this.#client.call(this.#client.anyNode(), late));
      throw new AlthingError("TIMEOUT", "Cannot write: no response");
    }
    if (random.below(3) === 0) await attempt(); // the response is lost
    return await attempt();
  };

  /** A write or a heartbeat may arrive after the client has closed its session. That is no expiry (sim/no-stall). */
  #unlessClosed<T>(run: (node: FilesNode) => Promise<T>): typeof run {
    return (node) =>
      run(node).catch((error: unknown) => {
        throw this.isClosed && isSessionEnded(error)
          ? new AlthingError("REQUEST_INVALID", "Cannot use a closed session")
          : error;
      });
  }

  async send<T>(run: (node: FilesNode) => Promise<T>, timeoutMs = 2_000): Promise<T> {
    const client = this.#client;
    for (let attempt = 0; ; attempt++, await client.sleep(50)) {
      while (this.isSuspended) await client.sleep(100);
      const call = await client.call(client.anyNode(), this.#unlessClosed(run), {
        timeoutMs: timeoutMs + 200 * attempt,
      });
      if (call.type === "response") return call.value;
      if (call.type !== "error") continue;
      const { error } = call;
      const isFinal = isSessionEnded(error) || isFinalRejection(error) || hasCode(error, "REQUEST_INVALID");
      if (isFinal || hasCode(error, "DISK_FULL") || !(error instanceof AlthingError)) throw error;
    }
  }
}

/** Sessions use only these two methods. */
const clockOf = (client: SimClient<FilesNode>): Clock =>
  ({
    monotonicMs: () => client.nowMs,
    timer: (delayMs, fire) => {
      let isCancelled = false;
      void client.sleep(delayMs).then(() => isCancelled || fire());
      return {
        cancel: () => {
          isCancelled = true;
        },
      };
    },
  }) as Clock;

function createLog(link: Link): Promise<InodeRef> {
  return link.send(async ({ objects, files }) => {
    await objects.createBucket(bucket, { owner: "" }).catch((error: unknown) => {
      if (!hasCode(error, "ALREADY_EXISTS")) throw error;
    });
    const empty = { content: { type: "inline", bytes: new Uint8Array(0) }, etag: "", tags: {} } as const;
    const object = { bucket, key: "log", headers: {}, metadata: {}, ...empty };
    await objects.put({ ...object, conditions: { ifNoneMatch: "*" } }).catch((error: unknown) => {
      if (!hasCode(error, "CHECK_FAILED")) throw error;
    });
    const { path, attributes } = await files.inodes.call("resolve", { bucket, path: "log" });
    return { path, inode: attributes.inode };
  });
}

testSeeds("appends under a lock are exclusive, fenced and applied once", { usual: 2, long: 200 }, async (seed) => {
  const plan = { meanGapMs: 900, electionMs: 1_000, directories: [], nodes: NODES, durationMs: DURATION_MS, kinds };
  const faults = drawFaults(new Prng(seed), { ...plan, rotPrefix: "blobs/", swarm: false });
  const range = { kind: seed % 2 === 0 ? "flock" : "posix", owner: "1", from: 0 } as const;
  const lock: FileLock = { ...range, type: "write", pid: 1 };
  const acknowledged: string[] = [];
  let [working, suspended, fenced] = [CLIENTS, 0, 0];

  const client = async (c: SimClient<FilesNode>): Promise<void> => {
    const link = new Link(c);
    const file = await createLog(link);
    const sessions = new ClientSessions({ service: link, bucket, client: `client ${c.number}`, clock: clockOf(c) });
    const isOpen = ({ id }: ClientSession): Promise<boolean> =>
      new Link(c).send(async ({ files }) => (await files.inodes.sessions.list()).some((open) => open.id === id));
    const append = async (session: ClientSession, round: number): Promise<void> => {
      await session.lock(file, lock, { wait: true });
      const { size } = (await link.call("getattr", { bucket, file })).attributes;
      if (round >= 2 && suspended < 2 && !isFaultFree(seed)) {
        suspended++;
        link.isSuspended = true;
        while (await isOpen(session)) await c.sleep(500);
        await c.sleep(c.random.below(1_000)); // another client may take the lock meanwhile
        link.isSuspended = false;
        // Directly, because the session may know of its loss by now.
        const late = { bucket, session: session.id, slot: 1, sequence: 1e6, file, size: 0 };
        const error = await link.call("setattr", late).catch((failure: unknown) => failure);
        assert(isSessionEnded(error), "replay/fenced: a client that has lost its session cannot write", { error });
        fenced++;
      }
      const record = `${size} ${c.number} ${round}`.padEnd(RECORD_BYTES);
      await session.write({ file, ranges: [{ offset: "end", byteCount: RECORD_BYTES }] }, utf8(record)).then(
        () => acknowledged.push(record),
        (error: unknown) => {
          if (!hasCode(error, "TIMEOUT")) throw error;
        },
      );
      await session.change("unlock", { file, lock: range });
      c.progress();
    };
    for (let round = 0; !c.stopping || round < ROUNDS_MIN; round++) {
      await append(await sessions.current(), round).catch((error: unknown) => {
        if (!isSessionEnded(error)) throw error;
      });
      await c.sleep(c.random.below(300));
    }
    link.isClosed = true;
    await sessions.close();
    if (--working > 0) return;

    const log = await link.send(async ({ files }) => {
      let text = "";
      for await (const bytes of (await files.inodes.read({ bucket, file, from: 0, to: 1e9 })).bytes)
        text += fromUtf8(bytes);
      return text;
    });
    const records = log.match(/.{16}/g) ?? [];
    expect(records.map((record) => Number.parseInt(record, 10))).toEqual(records.map((_, i) => i * RECORD_BYTES));
    expect(records).toEqual(expect.arrayContaining(acknowledged));
    // session-table/everything-freed. A retry of `open-session` may have left a session, which expires.
    const countRows = async ({ database, files }: FilesNode): Promise<number> => {
      files.inodes.sessions.watch();
      return (await collected(database.scan({ prefix: ["fs", "client"] }))).length;
    };
    while ((await link.send(countRows)) > 0) await c.sleep(1_000);
  };

  const tuning = { sessions: { ttlMs: TTL_MS, heartbeatMs: 500 } };
  await runSeeded<FilesNode>(
    {
      ...{ seed, nodes: NODES, durationMs: DURATION_MS, clients: CLIENTS, client, faults, host: nodeSimHost },
      factory: { start: (ports, id) => startNode(ports, id, NODES, { consensus: "raft" }, tuning) },
      isReady: (running) => running.some(({ node }) => node.group.isReadyLeader),
      healWithinMs: 120_000,
      clientsEndWithinMs: 180_000,
    },
    TEST_LOCK_MS,
  );
  expect(fenced).toBe(suspended);
  expect(fenced > 0).toBe(!isFaultFree(seed));
  expect(acknowledged.length).toBeGreaterThan(2);
});

test("on a full disk a client opens a session, locks and deletes, and cannot add anything", async () => {
  const FULL_AT_MS = 3_000;
  const durationMs = 10_000;
  let isDone = false;
  const client = async (c: SimClient<FilesNode>): Promise<void> => {
    const link = new Link(c);
    const file = await createLog(link);
    const parent = { path: "", inode: (await link.call("resolve", { bucket, path: "" })).attributes.inode };
    const options = { service: link, bucket, client: "test", clock: clockOf(c) };
    const before = await ClientSession.open(options);
    await before.change("create", { parent, name: "file", type: "file" });
    await before.change("create", { parent, name: "directory", type: "directory" });
    const isFull = ({ database }: FilesNode): Promise<boolean> =>
      database.put("probe", 1).then(
        () => false,
        (error: unknown) => hasCode(error, "DISK_FULL"),
      );
    while (!(await link.send(isFull))) await c.sleep(200);

    await before.end();
    const session = await ClientSession.open(options);
    expect(await session.lock(file, { kind: "flock", type: "write", owner: "1", from: 0, pid: 1 })).toBeUndefined();
    const FULL = { code: "DISK_FULL" };
    await expect(session.change("create", { parent, name: "new", type: "file" })).rejects.toMatchObject(FULL);
    await expect(session.change("setattr", { file, size: 1 })).rejects.toMatchObject(FULL);
    for (const name of ["log", "file"]) await session.change("unlink", { parent, name });
    await session.change("rmdir", { parent, name: "directory" });
    expect(await link.call("readdir", { bucket, directory: parent, limit: 9 })).toEqual({ entries: [] });
    await session.end();
    expect(await link.send(({ files }) => files.inodes.sessions.list())).toEqual([]);
    isDone = await link.send(isFull);
    for (; !c.stopping; await c.sleep(500)) c.progress();
  };
  await runSeeded<FilesNode>({
    ...{ seed: 1, nodes: 1, durationMs, clients: 1, client, host: nodeSimHost },
    faults: [{ type: "full-disk", atMs: FULL_AT_MS, node: 1, freeBytes: 220 * 1024, forMs: durationMs - FULL_AT_MS }],
    factory: { start: (ports, id) => startNode(ports, id, 1, { consensus: "raft" }) },
    isReady: (running) => running.some(({ node }) => node.group.isReadyLeader),
  });
  expect(isDone).toBe(true);
});
