/** What maps have emitted, read from another node over a network that delivers immediately, and can be cut. */
import { beforeEach, expect, test } from "vitest";
import { incarnation, type NodeId, nodeId } from "../../base/ids.ts";
import { PeerCalls } from "../../group/peers/node-calls.ts";
import { Peers } from "../../group/peers/peers.ts";
import { enrolled } from "../../group/testing/test-enrolment.ts";
import { FakeDisk, FakeNetwork, FakeObserver, fakeKernels, fakeRandom } from "../../sim/testing/fake-ports.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { RUNS_DIRECTORY } from "./job-directories.ts";
import { ShuffleService } from "./shuffle-service.ts";

const [ONE, TWO] = [nodeId(1), nodeId(2)];
const MIB = 1024 * 1024;
const run = { job: "3f2a", attempt: "map-00000.0.1.0", file: "run-0" };
const path = `${RUNS_DIRECTORY}/3f2a/map-00000.0.1.0/run-0`;

let clock: ManualClock;
let network: FakeNetwork;
let disk: FakeDisk;
/** Of node 1. The run is on the disk of node 2. */
let runs: ShuffleService;

async function start(
  self: NodeId,
  directory: FakeDisk,
): Promise<{ readonly peers: Peers; readonly runs: ShuffleService }> {
  const ports = { clock, network, observer: new FakeObserver(), kernels: fakeKernels, random: fakeRandom(self) };
  const identity = { clusterId: 9, nodeId: self, incarnation: incarnation(100 * self) };
  const peers = new Peers(ports, { ...identity, consensus: "raft", enrolment: enrolled });
  await peers.listen(`n${self}`);
  const calls = new PeerCalls({ peers, clock, nodeId: self, callTimeoutMs: 1_000 });
  return { peers, runs: new ShuffleService({ self, calls, disk: directory, clock }) };
}

beforeEach(async () => {
  [clock, network, disk] = [new ManualClock(), new FakeNetwork(), new FakeDisk()];
  const { peers, runs: here } = await start(ONE, new FakeDisk());
  await start(TWO, disk);
  peers.setPeers([ONE, TWO].map((id) => ({ id, address: `n${id}`, incarnation: 0 })));
  await clock.advance(100);
  runs = here;
});

/** Resolves with the bytes, or with the code and the reason of the error. */
async function all(pieces: AsyncIterable<Uint8Array>): Promise<Uint8Array | string> {
  const parts: Uint8Array[] = [];
  try {
    for await (const piece of pieces) parts.push(piece);
    return Buffer.concat(parts);
  } catch (error) {
    const { code, details } = error as { readonly code: string; readonly details: { readonly reason?: string } };
    return `${code} ${details.reason ?? ""}`.trim();
  }
}

test("shuffle-service/read-credit, shuffle-service/bytes-or-error: a reader gets its part in order, and a slow one has few pieces under way", async () => {
  const bytes = Uint8Array.from({ length: 5 * MIB }, (_, i) => (i * 7) ^ (i >> 11));
  disk.files.set(path, bytes);
  let reads = 0;
  const open = disk.open.bind(disk);
  disk.open = (name, options) => {
    reads++;
    return open(name, options);
  };
  const pieces = runs.read(TWO, [{ ...run, from: 100, to: 5 * MIB - 100 }]);
  const first = pieces.next();
  await clock.advance(1_000);
  const { value } = await first;
  expect(reads, "shuffle-service/read-credit: the reader has taken one piece").toBeLessThanOrEqual(5);
  const rest = all(pieces);
  await clock.advance(1_000);
  const got = Buffer.concat([value as Uint8Array, (await rest) as Uint8Array]); // a piece; a string would fail below
  expect(got.equals(bytes.subarray(100, 5 * MIB - 100))).toBe(true);
});

test("shuffle-service/bytes-or-error: ranges of several runs come one after the other, wherever a call ends among them", async () => {
  const files = [0, 1, 2].map((file) => Uint8Array.from({ length: MIB }, (_, i) => file + i + (i >> 8)));
  for (const [i, bytes] of files.entries()) disk.files.set(path.replace("run-0", `run-${i}`), bytes);
  const ranges = [7, MIB / 2 - 7, 300_000, 900_000, 1].map((size, i) => ({
    ...run,
    file: `run-${i % 3}`,
    from: i,
    to: i + size,
  }));
  const read = all(runs.read(TWO, ranges));
  await clock.advance(1_000);
  const expected = Buffer.concat(ranges.map(({ from, to }, i) => files[i % 3]?.subarray(from, to) ?? Buffer.of()));
  expect(expected.equals((await read) as Uint8Array)).toBe(true); // a string would throw
});

test("shuffle-service/bytes-or-error: a node that comes back is waited for, and one that does not is away", async () => {
  disk.files.set(path, new Uint8Array(100).fill(7));
  for (const { connection } of network.dialled) connection.close();
  const read = all(runs.read(TWO, [{ ...run, from: 0, to: 100 }]));
  await clock.advance(5_000); // the peers connect again
  expect(await read).toHaveLength(100);

  const away = all(runs.read(nodeId(3), [{ ...run, from: 0, to: 100 }]));
  await clock.advance(9_000);
  expect(await Promise.race([away, Promise.resolve("waiting")])).toBe("waiting");
  await clock.advance(2_000);
  expect(await away).toBe("UNREACHABLE node-unreachable");
});

test("shuffle-service/bytes-or-error, shuffle-service/disk-error: a run that is gone, cut or on a bad disk is not waited for", async () => {
  const read = async (from: number, to: number, name = run): Promise<Uint8Array | string> => {
    const read = all(runs.read(TWO, [{ ...name, from, to }]));
    await clock.advance(1);
    return await Promise.race([read, Promise.resolve("waiting")]);
  };
  expect(await read(0, 1)).toBe("NOT_FOUND");
  disk.files.set(path, new Uint8Array(100));
  expect(await read(0, 100)).toHaveLength(100);
  expect(await read(0, 101)).toBe("NOT_FOUND");
  disk.failsAt = path;
  expect(await read(0, 100)).toBe("NOT_FOUND");
  expect(disk.opened.size, "no file stays open").toBe(0);
  expect(await read(0, 1, { ...run, file: "../../../identity" })).toBe("REQUEST_INVALID");
});
