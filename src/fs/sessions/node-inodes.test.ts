/** Sessions, replay slots and locks over a database in memory. Faults: `test/sim/file-locks.test.ts`. */
import { beforeEach, describe, expect, it, vi } from "vitest";
import { utf8 } from "../../base/bytes.ts";
import { AlthingError } from "../../base/errors.ts";
import { collected } from "../../database/testing/memory-database.ts";
import { fakeRandom } from "../../sim/testing/fake-ports.ts";
import { pathIn } from "../inodes/inode-requests.ts";
import { type FileLock, type Found, type InodeRef, type InodeService, SESSION_SLOTS } from "../inodes/inode-service.ts";
import { storedRows } from "../namespace/transaction-rows.ts";
import { InodeWorld } from "../testing/inode-world.ts";
import { ClientSession, ClientSessions } from "./client-session.ts";
import { FILE_LOCKS_MAX, LOCKED_FILES_MAX } from "./file-locks.ts";
import { NodeInodes } from "./node-inodes.ts";
import { encodeRow, heldCountKey, locksKey } from "./session-keys.ts";

const bucket = "photos";
const TTL_MS = 2_000;
const ENDED = { code: "SESSION_EXPIRED" };
const range = { kind: "posix", owner: "1", from: 0 } as const;
const exclusive: FileLock = { ...range, type: "write", pid: 7 };

let world: InodeWorld;
let inodes: NodeInodes;
let root: InodeRef;
let file: InodeRef;

const until = <T>(work: Promise<T>): Promise<T> => world.until(work);
const advance = (ms: number): Promise<void> => world.cluster.link.clock.advance(ms);
const open = (service: InodeService = inodes): Promise<ClientSession> =>
  until(ClientSession.open({ service, bucket, client: "test", clock: world.cluster.link.clock }));
/** A session that sends no heartbeats. */
const openSilent = async (service: InodeService = inodes): Promise<string> =>
  (await until(service.call("open-session", { bucket, client: "silent" }))).session;
const refOf = async (path: string): Promise<InodeRef> => ({
  path,
  inode: (await until(inodes.call("resolve", { bucket, path }))).attributes.inode,
});
const append = (session: string, sequence: number, text: string): Promise<unknown> => {
  const ranges = [{ offset: "end", byteCount: text.length }] as const;
  return until(inodes.write({ bucket, session, slot: 0, sequence, file, ranges }, utf8(text)));
};
const rows = () => world.cluster.db.withValues(storedRows, "reserved");
const sessionRows = (): Promise<readonly unknown[]> => until(collected(rows().scan({ prefix: ["fs", "client"] })));
const checks = (): number => world.observer.of("file-sessions-checked").length;

beforeEach(async () => {
  world = new InodeWorld();
  const ports = { clock: world.cluster.link.clock, observer: world.observer, random: fakeRandom(1) };
  const tuning = { ttlMs: TTL_MS, heartbeatMs: 300, sessionsMax: 4, userSessionsMax: 3, stepFiles: 2 };
  inodes = new NodeInodes({ store: world.inodes, database: world.cluster.db, ports, tuning });
  await world.bucket();
  await until(world.put("log", "a"));
  [root, file] = [await refOf(""), await refOf("log")];
});

describe("fs-write/guessed-reads", () => {
  const create = (session: ClientSession, name: string, parent = root): Promise<Found> =>
    until(session.change("create", { parent, name, type: "file" }));
  /** As `tar` does. Returns the requests to tablets. */
  const unpack = async (
    session: ClientSession,
    name: string,
    parent = root,
    text = "ok",
  ): Promise<readonly string[]> => {
    const { link } = world.cluster;
    link.readsNow = false; // so that reads are sent
    link.sent.length = 0;
    const { path, attributes } = await create(session, name, parent);
    const ranges = [{ offset: 0, byteCount: text.length }];
    await until(session.write({ file: { path, inode: attributes.inode }, ranges }, utf8(text)));
    return link.sent.map(({ type }) => type);
  };
  const warmSession = async (parent = root): Promise<ClientSession> => {
    const session = await open();
    for (let i = 0; i < 3; i++) await unpack(session, `warm ${i}`, parent);
    return session;
  };

  it.each(["", "in/side"])("a new small file in '%s' takes two commits, and no read", async (path) => {
    await until(world.put("in/side/old", "a"));
    const parent = await refOf(path);
    expect(await unpack(await warmSession(parent), "new", parent)).toEqual(["one-phase-commit", "one-phase-commit"]);
    expect(await world.text(pathIn(path, "new"))).toBe("ok");
  });

  it("so do files with blobs, among small ones", async () => {
    const session = await warmSession();
    await unpack(session, "first", root, "too long for a row");
    for (const text of ["a", "b", "also too long", "c"])
      expect(await unpack(session, text, root, text), text).toEqual(["one-phase-commit", "one-phase-commit"]);
    expect(await world.text("also too long")).toBe("also too long");
  });

  it.each(["taken", "taken/below"])("a creation fails if %s exists", async (key) => {
    await until(world.put(key, "a"));
    await expect(create(await warmSession(), "taken")).rejects.toMatchObject({ details: { errno: "EEXIST" } });
    expect(await world.text(key)).toBe("a");
  });

  it("replay/fenced: a creation fails once the session has ended", async () => {
    const session = await warmSession();
    await until(inodes.sessions.end(session.id));
    await expect(create(session, "late")).rejects.toMatchObject(ENDED);
    await expect(refOf("late")).rejects.toMatchObject({ details: { errno: "ENOENT" } });
  });
});

describe("replay slots", () => {
  it("replay/exactly-once, replay/no-stale-request: concurrent and late attempts change nothing", async () => {
    const session = await openSilent();
    const [first, second] = await Promise.all([append(session, 1, "b"), append(session, 1, "b")]);
    expect([second, await append(session, 1, "b")]).toEqual([first, first]);
    await append(session, 2, "c");
    await expect(append(session, 1, "b")).rejects.toMatchObject({ code: "REQUEST_INVALID" });
    expect(await world.text("log")).toBe("abc");
  });

  it("replay/final-rejection: a delayed attempt does not succeed after the client got a rejection", async () => {
    const request = { bucket, session: await openSilent(), slot: 0, sequence: 1, parent: root, name: "log" };
    const create = (): Promise<unknown> => until(inodes.call("create", { ...request, type: "file" }));
    await expect(create()).rejects.toMatchObject({ details: { errno: "EEXIST" } });
    await until(world.store.delete(world.nameOf("log")));
    await expect(create()).rejects.toMatchObject({ code: "ALREADY_EXISTS", details: { errno: "EEXIST" } });
  });

  it("client-session/no-late-change: a write that timed out is not executed after a later change", async () => {
    const held: (() => void)[] = [];
    let late = (): Promise<unknown> => expect.unreachable();
    const session = await open({
      ...inodes.as({ user: "(node)", address: "" }),
      write: (request, bytes) => {
        // The second write stays in flight, so that the next change uses another slot than the first.
        if (request.slot > 0)
          return new Promise<void>((go) => void held.push(go)).then(() => inodes.write(request, bytes));
        late = () => inodes.write(request, bytes);
        return Promise.reject(new AlthingError("TIMEOUT", "Cannot write"));
      },
    });
    const writes = ["b", "c"].map((text) => session.write({ file, ranges: [{ offset: 1, byteCount: 1 }] }, utf8(text)));
    await expect(writes[0]).rejects.toMatchObject({ code: "TIMEOUT" });
    held[0]?.();
    await until(Promise.allSettled(writes));
    await until(session.change("unlock", { file, lock: range }));
    await expect(until(late())).rejects.toMatchObject({ code: "REQUEST_INVALID" });
    expect(await world.text("log")).toBe("ac");
  });

  it("client-session/one-request-per-slot: more changes than slots all complete", async () => {
    const session = await open();
    const ranges = [{ offset: "end", byteCount: 1 }] as const;
    await until(
      Promise.all(Array.from({ length: SESSION_SLOTS + 2 }, () => session.write({ file, ranges }, utf8("b")))),
    );
    expect(await world.text("log")).toHaveLength(SESSION_SLOTS + 3);
  });
});

describe("sessions", () => {
  it("replay/fenced, session-table/everything-freed, file-locks/indexed: a silent session loses everything", async () => {
    const [session, living] = [await openSilent(), await open()];
    let sequence = 0;
    const next = () => ({ bucket, session, slot: sequence % 3, sequence: ++sequence });
    for (const name of ["a", "b", "c", "ü", "log"]) {
      if (name !== "log") await until(inodes.call("create", { ...next(), parent: root, name, type: "file" }));
      await until(inodes.call("lock", { ...next(), file: await refOf(name), lock: exclusive }));
    }
    const keep = [(await refOf("a")).inode];
    const { kept = expect.unreachable() } = await until(
      inodes.call("unlink", { ...next(), parent: root, name: "a", keep }),
    );
    await until(inodes.call("getattr", { bucket, file: kept }));
    expect(await until(living.lock(file, exclusive))).toEqual(exclusive);

    expect(await until(living.lock(file, exclusive, { wait: true }))).toBeUndefined();
    expect(world.observer.of("file-session-expired")).toMatchObject([{ session }]);
    await expect(append(session, 99, "late")).rejects.toMatchObject(ENDED);
    await expect(until(inodes.call("lock", { ...next(), file: root, lock: exclusive }))).rejects.toMatchObject(ENDED);
    await expect(until(inodes.call("heartbeat", { bucket, session, beat: 1 }))).rejects.toMatchObject(ENDED);
    expect(await world.text("log")).toBe("a");
    await until(living.end());
    await advance(TTL_MS);
    await expect(until(inodes.call("getattr", { bucket, file: kept }))).rejects.toMatchObject({ code: "NOT_FOUND" });
    expect(await sessionRows()).toEqual([]);
  });

  it("session-table/quiescent: a node polls only while there are sessions", async () => {
    await advance(TTL_MS);
    expect(checks()).toBe(0);
    const session = await open();
    await advance(2 * TTL_MS);
    expect(world.observer.of("file-sessions-checked").at(-1)).toMatchObject({ sessions: 1 });
    await until(session.end());
    await advance(TTL_MS);
    const count = checks();
    await advance(TTL_MS);
    expect(checks()).toBe(count);
  });

  it("session-table/outage-is-no-silence: a session has a whole TTL after an outage", async () => {
    const session = await openSilent();
    await advance(TTL_MS / 4);
    const { db } = world.cluster;
    const down = (): Promise<never> => Promise.reject(new AlthingError("GROUP_NO_LEADER", "Cannot read"));
    vi.spyOn(Object.getPrototypeOf(db) as typeof db, "transaction").mockImplementation(down);
    await advance(2 * TTL_MS);
    vi.restoreAllMocks();
    await advance(TTL_MS / 2);
    await append(session, 1, "b");
  });

  it("session-table/bounded: a user and the cluster have a maximum", async () => {
    const other = inodes.as({ user: "ada", address: "" });
    const [first] = [await open(), await open(), await open()];
    await expect(open()).rejects.toThrow(/\(node\) has 3 sessions/);
    await open(other);
    await expect(open(other)).rejects.toThrow(/the cluster has 4 sessions/);
    await until(first.end());
    await open(other);
  });

  it("session-table/bounded: the last sessions are for users who have few", async () => {
    const ports = { clock: world.cluster.link.clock, observer: world.observer, random: fakeRandom(2) };
    const tuning = { sessionsMax: 4, reservedSessionsMax: 1 };
    const small = new NodeInodes({ store: world.inodes, database: world.cluster.db, ports, tuning });
    for (let i = 0; i < 3; i++) await openSilent(small);
    await expect(openSilent(small)).rejects.toThrow(/has 3 sessions, the maximum while the cluster has 3/);
    await openSilent(small.as({ user: "ada", address: "" }));
  });

  it("ClientSessions opens another session after a loss", async () => {
    const sessions = new ClientSessions({ service: inodes, bucket, client: "test", clock: world.cluster.link.clock });
    const [first, same] = await until(Promise.all([sessions.current(), sessions.current()]));
    expect(same).toBe(first);
    await until(inodes.sessions.end(first.id));
    await advance(500);
    expect(first.lost.aborted).toBe(true);
    await until((await until(sessions.current())).change("setattr", { file, mode: 0o600 }));
    await until(sessions.close());
    expect(await sessionRows()).toEqual([]);
  });
});

describe("locks", () => {
  it("client-session/wait-without-slot: waiters do not block the unlock, and an aborted one gets no lock", async () => {
    const session = await open();
    await until(session.lock(file, exclusive));
    const abort = new AbortController();
    const shared = (owner: string): FileLock => ({ ...exclusive, type: "read", owner });
    const aborted = session.lock(file, shared("aborted"), { wait: true, signal: abort.signal });
    const waiters = Array.from({ length: SESSION_SLOTS }, (_, i) =>
      session.lock(file, shared(`w${i}`), { wait: true }),
    );
    await advance(10);
    abort.abort();
    await expect(until(aborted)).rejects.toMatchObject({ code: "ABORTED" });
    await until(session.change("unlock", { file, lock: range }));
    await until(Promise.all(waiters));
    expect((await until(inodes.sessions.locks(session.id)))?.locks).toHaveLength(SESSION_SLOTS);
  });

  it.each(["flock", "posix"] as const)("a failed upgrade of a %s lock does what it does on Linux", async (kind) => {
    const [a, b] = [await open(), await open()];
    for (const session of [a, b]) await until(session.lock(file, { ...exclusive, kind, type: "read" }));
    expect(await until(a.lock(file, { ...exclusive, kind }))).toMatchObject({ type: "read" });
    const conflict = await until(b.testLock(file, { ...exclusive, kind }));
    expect(conflict?.type).toBe(kind === "flock" ? undefined : "read");
  });

  it("file-locks/bounded: a file and a session have a maximum", async () => {
    const session = await open();
    const byte = (at: number): FileLock => ({ ...exclusive, from: 4 * at, to: 4 * at + 3 });
    const ENOLCK = { details: { errno: "ENOLCK" } };
    await until(session.lock(file, byte(0)));
    const held = Array.from({ length: FILE_LOCKS_MAX - 1 }, (_, at) => ({ ...byte(at), session: session.id }));
    await until(rows().put(locksKey(bucket, file.inode), encodeRow(held)));
    await until(session.lock(file, byte(FILE_LOCKS_MAX)));
    await expect(until(session.lock(file, byte(FILE_LOCKS_MAX + 1)))).rejects.toMatchObject(ENOLCK);
    const split = session.change("unlock", { file, lock: { ...range, from: 1, to: 2 } });
    await expect(until(split)).rejects.toMatchObject(ENOLCK);

    await until(rows().put(heldCountKey(session.id), encodeRow(LOCKED_FILES_MAX)));
    await expect(until(session.lock(root, exclusive))).rejects.toMatchObject(ENOLCK);
    await until(session.change("unlock", { file, lock: range }));
    expect(await until(session.lock(root, exclusive))).toBeUndefined();
  });
});
