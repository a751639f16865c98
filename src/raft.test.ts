/** What `replicate()` does with the mistakes of an application. Its options: `althing.test.ts`. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test } from "vitest";
import { nodeId } from "./base/ids.ts";
import { checkedMachine } from "./node/checked-machine.ts";
import { fromUtf8, type MachineSnapshot, replicate, type StateMachine, utf8 } from "./raft.ts";

/** Keeps the very arrays that it is given. */
class List implements StateMachine<number, undefined, string[]> {
  items: Uint8Array[] = [];
  results = { encode: (length: number) => Uint8Array.of(length), decode: (bytes: Uint8Array) => bytes[0] ?? 0 };

  apply(command: Uint8Array): number {
    return this.items.push(command);
  }

  query(): string[] {
    return this.items.map((item) => fromUtf8(item));
  }

  snapshot(): MachineSnapshot {
    return snapshotOf([...this.items]);
  }

  async restore(chunks: AsyncIterable<Uint8Array>): Promise<void> {
    this.items = [];
    for await (const chunk of chunks) this.items.push(chunk);
  }
}

function snapshotOf(chunks: Iterable<Uint8Array>): MachineSnapshot {
  return {
    async *chunks() {
      yield* chunks;
    },
    close: () => undefined,
  };
}

let dir = "";
beforeEach(() => {
  dir = mkdtempSync(join(tmpdir(), "althing-replicate-"));
});
afterEach(() => rmSync(dir, { recursive: true, force: true }));

/** `changes` replaces members of the machine, with anything that JavaScript allows. */
const open = (changes: object = {}) =>
  replicate({
    id: 1,
    dir,
    peers: [{ id: 1, address: "127.0.0.1:0" }],
    machine: Object.assign(new List(), changes),
    timings: { callTimeoutMs: 60_000 },
  });
const linearizable = { level: "linearizable" } as const;
const wrong = (value: unknown): never => value as never; // as JavaScript would pass it
const boom = (): never => {
  throw new Error("boom");
};

async function stateAfterRestart(): Promise<string[]> {
  await using node = await open();
  return await node.group.read(undefined, linearizable);
}

test("rejects arguments of the wrong type, and changes nothing", async () => {
  await using node = await open();
  const { group } = node;
  const calls: readonly [() => unknown, string][] = [
    [() => group.propose(wrong("text")), "the command must be a Uint8Array, but has the type string"],
    [() => group.propose(wrong(new Uint16Array(1))), "but has the type Uint16Array"],
    [() => group.propose(wrong(null)), "but has the type null"],
    [() => group.propose(utf8("a"), { timeoutMs: Number.NaN }), "timeoutMs must be a non-negative number"],
    [() => group.submit(wrong([1]), boom), "but has the type Array"],
    [() => group.submit(utf8("a"), wrong(undefined)), "done must be a function"],
    [() => group.read(undefined, wrong(undefined)), "and is missing"],
    [() => group.read(undefined, { level: wrong("strong") }), 'not "strong"'],
    [() => group.callLeader(wrong("text")), "the request must be a Uint8Array"],
    [() => group.transferLeader(wrong("1")), "the node id must be an integer"],
    [() => node.addMember({ id: 0, address: "127.0.0.1:1" }), "id must be an integer of at least 1"],
    [() => node.addMember({ id: 2, address: "host" }), "address must be host:port"],
    [() => node.removeMember(wrong("1")), "the id must be an integer"],
  ];
  for (const [call, text] of calls) {
    const expected = { code: "REQUEST_INVALID", message: expect.stringContaining(text) };
    await expect(Promise.resolve().then(call)).rejects.toMatchObject(expected);
  }
  expect(await group.read(undefined, linearizable)).toEqual([]);
  expect(group.members).toHaveLength(1);
});

test("does not execute a call whose signal is already aborted", async () => {
  await using node = await open();
  const { group } = node;
  await group.propose(utf8("a"));
  group.onCall((request) => Promise.resolve(request));
  const options = { signal: AbortSignal.abort() };
  const [outcome, error] = [{ type: "unknown", reason: "aborted" }, { code: "ABORTED" }];
  expect(await group.propose(utf8("b"), options)).toEqual(outcome);
  expect(await new Promise((done) => group.submit(utf8("c"), done, options))).toEqual(outcome);
  expect(await new Promise((ready) => group.whenReadable("linearizable", ready, options))).toMatchObject(error);
  await expect(group.read(undefined, { ...linearizable, ...options })).rejects.toMatchObject(error);
  await expect(group.callLeader(utf8("d"), options)).rejects.toMatchObject(error);
  await expect(group.call(nodeId(1), utf8("e"), options)).rejects.toMatchObject(error);
  expect(await group.read(undefined, linearizable)).toEqual(["a"]);
});

test("rejects the id of a node that is not a member", async () => {
  await using node = await open();
  await expect(node.removeMember(2)).rejects.toThrow("Cannot remove a member: there is no member 2");
  await expect(node.group.transferLeader(nodeId(2))).rejects.toThrow("node 2 is not a voter that may lead");
});

test("rejects the address of another member", async () => {
  await using node = await open();
  await node.addLearner({ id: 2, address: "127.0.0.1:1" });
  await expect(node.addMember({ id: 3, address: "127.0.0.1:1" })).rejects.toThrow("member 2 has the address");
});

test("a call to the node itself ends at its timeout or its signal", async () => {
  await using node = await open();
  await node.group.propose(utf8("a")); // it leads now
  node.group.onCall(() => new Promise(() => undefined));
  await expect(node.group.callLeader(utf8("a"), { timeoutMs: 1 })).rejects.toMatchObject({ code: "TIMEOUT" });
  const call = node.group.call(nodeId(1), utf8("a"), { signal: AbortSignal.timeout(50) });
  await expect(call).rejects.toMatchObject({ code: "ABORTED" });
});

test("a listener that subscribes during a change is not called for that change", async () => {
  await using node = await open();
  let calls = 0;
  const listenOnce = (): void => {
    const stop = node.group.onChange(() => {
      stop();
      if (++calls < 1_000) listenOnce();
    });
  };
  listenOnce();
  await node.addMember({ id: 2, address: "127.0.0.1:1" });
  expect(calls).toBeGreaterThan(0);
  expect(calls).toBeLessThan(10);
});

test("the caller may reuse the buffer of a command", async () => {
  await using node = await open();
  const buffer = Buffer.alloc(1);
  await Promise.all(["a", "b", "c"].map((letter) => node.group.propose(buffer.fill(letter))));
  expect(node.group.query(undefined)).toEqual(["a", "b", "c"]);
});

test("a snapshot may reuse the buffer of its chunks", async () => {
  const buffer = Buffer.alloc(1);
  function* reusing(): Iterable<Uint8Array> {
    for (const letter of "abc") yield buffer.fill(letter);
  }
  await using node = await open({ snapshot: () => snapshotOf(reusing()) });
  const copy = new List();
  await copy.restore(node.group.exportSnapshot().chunks);
  expect(copy.query()).toEqual(["a", "b", "c"]);
});

test("restore() receives the chunks of the snapshot, also empty ones", async () => {
  const items = ["", "a", "", "\0althing chunk\0", "\0althing chunk\0b", ""];
  const node = await open();
  await Promise.all(items.map((item) => node.group.propose(utf8(item))));
  const copy = new List();
  await copy.restore(node.group.exportSnapshot().chunks);
  expect(copy.query()).toEqual(items);
  await node.group.checkpoint();
  await node.close();
  expect(await stateAfterRestart()).toEqual(items);
});

test("checkpoint() in the callback of submit() includes the other commands of the entry", async () => {
  const node = await open();
  const written = new Promise((resolve) => node.group.submit(utf8("a"), () => resolve(node.group.checkpoint())));
  await Promise.all([written, node.group.propose(utf8("b"))]);
  await node.close();
  expect(await stateAfterRestart()).toEqual(["a", "b"]);
});

test("checkpoint() covers what was applied after the start of one that is in progress", async () => {
  const released = Promise.withResolvers<void>();
  await using node = await open({
    snapshot: () => ({
      async *chunks() {
        yield await released.promise.then(() => utf8("state"));
      },
      close: () => undefined,
    }),
  });
  await node.group.propose(utf8("a"));
  const first = node.group.checkpoint();
  await node.group.propose(utf8("b"));
  const second = node.group.checkpoint();
  released.resolve();
  await Promise.all([first, second]);
  expect(node.group.status().checkpoint).toBe(node.group.applied);
});

test("exportSnapshot() rejects a partially applied entry", async () => {
  const exported = Promise.withResolvers<unknown>();
  const exporting = async (): Promise<unknown> => node.group.exportSnapshot();
  await using node = await open({
    *applyInSlices() {
      queueMicrotask(() => exported.resolve(exporting()));
      yield;
      return 0;
    },
  });
  await expect(Promise.all([exported.promise, node.group.propose(utf8("a"))])).rejects.toThrow("partially applied");
});

test("exportSnapshot() in the callback of submit() includes the other commands of the entry", async () => {
  await using node = await open();
  const copy = new List();
  const copying = async (): Promise<void> => await copy.restore(node.group.exportSnapshot().chunks);
  const copied = new Promise((resolve) => node.group.submit(utf8("a"), () => resolve(copying())));
  await Promise.all([copied, node.group.propose(utf8("b"))]);
  expect(copy.query()).toEqual(["a", "b"]);
});

test("a state that is being restored cannot be read or exported", async () => {
  const machine = checkedMachine(new List());
  const restored = machine.restore(snapshotOf([utf8("a")]).chunks());
  expect(() => machine.query(undefined)).toThrow("Cannot read: a snapshot is being installed");
  expect(() => machine.snapshot()).toThrow("Cannot export the state: a snapshot is being installed");
  await restored;
  expect(machine.query(undefined)).toEqual(["a"]);
});

test("an exception of query() fails only that read", async () => {
  await using node = await open({ query: boom });
  await expect(node.group.read(undefined, linearizable)).rejects.toThrow("boom");
  expect(await node.group.propose(utf8("a"))).toMatchObject({ type: "committed" });
});

test("a response that is not a Uint8Array fails the call", async () => {
  await using node = await open();
  node.group.onCall(() => Promise.resolve(wrong("text")));
  await expect(node.group.call(nodeId(1), utf8("a"))).rejects.toThrow("the response must be a Uint8Array");
});

test.each<[name: string, changes: object, text: string]>([
  [
    "an exception of apply()",
    {
      apply(this: List) {
        this.items.push(utf8("half"));
        boom();
      },
    },
    "boom",
  ],
  ["an async apply()", { apply: () => Promise.resolve(1) }, "must not be async"],
  [
    "an exception in a slice",
    {
      *applyInSlices() {
        yield;
        boom();
      },
    },
    "boom",
  ],
])("%s stops the node, and a correct machine applies the command after a restart", async (_, changes, text) => {
  const node = await open(changes);
  expect(await node.group.propose(utf8("a"))).toMatchObject({ type: "unknown", reason: "closed" });
  expect(String(await node.failed)).toMatch(new RegExp(`Cannot apply log entry \\d+: .*${text}`));
  const closed = { code: "CLOSED", message: expect.stringContaining(text) };
  await expect(node.group.propose(utf8("b"))).rejects.toMatchObject(closed);
  await expect(node.group.read(undefined, { level: "stale" })).rejects.toMatchObject(closed);
  await node.close();
  expect(await stateAfterRestart()).toEqual(["a"]);
});

test.each<[name: string, changes: object, text: string]>([
  ["a result", { results: { encode: String, decode: Number } }, "results.encode() must be a Uint8Array"],
  ["a chunk", { snapshot: () => snapshotOf([wrong("text")]) }, "a chunk must be a Uint8Array"],
  ["a large chunk", { snapshot: () => snapshotOf([new Uint8Array(2 ** 25 + 1)]) }, "a chunk has 33554433 bytes"],
])("%s that cannot be restored is not written to a checkpoint", async (_, changes, text) => {
  const node = await open(changes);
  await node.group.propose(utf8("a"));
  await expect(node.group.checkpoint()).rejects.toThrow(text);
  await node.close();
  expect(await stateAfterRestart()).toEqual(["a"]);
});
