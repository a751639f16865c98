/**
 * A cluster with many nodes and tablets under faults. It starts from restored data directories, in which each tablet
 * holds one list. Clients append a new number to two random lists in one transaction, and run the loads of
 * `keyspace-loads.ts` too. An operator splits tablets. After the faults this must hold:
 *
 * - every list can be read, so every tablet has a leader;
 * - each acknowledged number is in both of its lists, each rejected one in none, and every other in both or none;
 * - the checks of the other loads pass;
 * - the meta group has five voters, and never had more.
 */
import { createCluster } from "../../../src/backup/restored-node.ts";
import { assert } from "../../../src/base/assert.ts";
import { compareBytes, EMPTY_BYTES } from "../../../src/base/bytes.ts";
import { Deferred } from "../../../src/base/deferred.ts";
import { AlthingError } from "../../../src/base/errors.ts";
import { META_GROUP } from "../../../src/base/ids.ts";
import { META_VOTERS_MAX } from "../../../src/consensus/contract/learners.ts";
import { snapshotFile } from "../../../src/coordination/snapshot-file.ts";
import { Store } from "../../../src/coordination/store/store.ts";
import { encodeKey } from "../../../src/database/database-key.ts";
import { jsonValues } from "../../../src/database/value-codec.ts";
import { containsKey } from "../../../src/keyspace/key-range.ts";
import type { ObservedEvent } from "../../../src/ports/observer.ts";
import type { Ports } from "../../../src/ports/ports.ts";
import type { Fault } from "../../../src/sim/faults/faults.ts";
import { memoryEngineOpener } from "../../../src/storage/engine/memory-engine.ts";
import { type End, loadNames, makeLoad } from "./keyspace-loads.ts";
import { at, type LargeClient, type LargeClusterOptions, largeConfig, runLargeCluster } from "./large-cluster.ts";

export interface FaultRunOptions extends Pick<LargeClusterOptions, "nodes" | "consensus" | "seed"> {
  readonly tablets: number;
  readonly clients: number;
  readonly onProgress?: (text: string) => void;
}

export interface FaultRun extends Record<End, number> {
  readonly faults: number;
  splits: number;
  votersReplaced: number;
  /** The longest time in which no transaction committed. */
  longestPauseMs: number;
}

/** The faults begin when the restored tablets have elected their leaders. */
const FAULTS_FROM_MS = 4_000;
const DURATION_MS = 24_000;
const READ_BATCH = 50;

const nameOf = (list: number): string => `scale/${String(list).padStart(6, "0")}`;
const keyOf = (name: string): Uint8Array => encodeKey("split", name, 1_000);

/** Two of the first voters fail for long enough to be replaced. Meanwhile other nodes fail in every other way. */
function faultsFor(nodes: number): readonly Fault[] {
  const all = Array.from({ length: nodes }, (_, i) => i + 1);
  const cutOff = (side: readonly number[]): (readonly [number, number])[] =>
    side.flatMap((a) => all.filter((b) => !side.includes(b)).flatMap((b) => [[a, b] as const, [b, a] as const]));
  const faults: readonly Fault[] = [
    { atMs: 0, type: "crash", mode: "power", node: 1, downMs: 16_000 },
    { atMs: 1_000, type: "crash", mode: "process", node: 2, downMs: 16_000 },
    { atMs: 3_000, type: "pause", node: nodes, forMs: 2_500 },
    { atMs: 5_000, type: "slow-disk", node: nodes - 1, factor: 50, forMs: 3_000 },
    { atMs: 6_000, type: "crash", mode: "power", node: nodes - 2, downMs: 2_000 },
    { atMs: 8_000, type: "clock-jump", node: 3, byMs: 60_000 },
    { atMs: 9_000, type: "partition", shape: "halves", cuts: cutOff(all.slice(-Math.ceil(nodes / 10))), forMs: 3_000 },
    { atMs: 13_000, type: "reset", a: 3, b: 4 },
    { atMs: 15_000, type: "partition", shape: "isolate", cuts: cutOff([4]), forMs: 2_000 },
    { atMs: 18_000, type: "wipe", node: nodes - 1, downMs: 500 },
  ];
  return faults.map((fault) => ({ ...fault, atMs: FAULTS_FROM_MS + fault.atMs }));
}

/** Throws `SimulationFailure` if a check fails. */
export function runUnderFaults(options: FaultRunOptions): Promise<FaultRun> {
  const { nodes, seed = 1, onProgress } = options;
  const plan = faultsFor(nodes);
  const counts = { committed: 0, aborted: 0, unknown: 0, splits: 0, votersReplaced: 0, longestPauseMs: 0 };
  const run: FaultRun = { ...counts, faults: plan.length };
  const observe = (_node: number, event: ObservedEvent): void => {
    if (event.type === "voter-replaced") run.votersReplaced++;
    const voters = event.type === "configuration" && event["group"] === META_GROUP ? event["voters"] : undefined;
    assert(!Array.isArray(voters) || voters.length <= META_VOTERS_MAX, "learners/voter-limit: five voters", event);
  };
  const faults = { plan, durationMs: DURATION_MS };
  return runLargeCluster({ ...options, faults, observe, prepare: restorer(options) }, async (client) => {
    const loads = loadNames.map((name) => makeLoad(name, { seed, level: "serializable", repeatChance: 0 }));
    const appends: Append[] = [];
    let committedMs = client.nowMs + FAULTS_FROM_MS;
    const work = async (step: () => Promise<End>): Promise<void> => {
      while (!client.stopping) {
        await client.sleep(client.random.below(100));
        const end = await step();
        run[end]++;
        if (end !== "committed") continue;
        run.longestPauseMs = Math.max(run.longestPauseMs, client.nowMs - committedMs);
        committedMs = Math.max(committedMs, client.nowMs);
      }
    };
    const operate = async (): Promise<void> => {
      for (const beganMs = client.nowMs; !client.stopping; await client.sleep(1_000)) {
        onProgress?.(`${Math.round((client.nowMs - beganMs) / 1_000)} of ${DURATION_MS / 1_000} s`);
        if (await split(client, options.tablets)) run.splits++;
      }
    };
    await Promise.all([
      ...Array.from({ length: options.clients }, () => work(() => append(client, options.tablets, appends))),
      ...loads.map((load) => work(() => load.step(client))),
      operate(),
    ]);
    onProgress?.("reading every tablet");
    checkLists(await readLists(client, options.tablets), appends);
    for (const load of loads) {
      while (!(await load.last(client))) await client.sleep(200);
      load.check();
    }
    const voters = await at(client, nodes, ({ node }) => node.group.members.filter(({ role }) => role === "voter"));
    assert(voters.length === META_VOTERS_MAX, "all seats are taken", { voters });
    return run;
  });
}

interface Append {
  readonly lists: readonly number[];
  end: End;
}

async function append(client: LargeClient, tablets: number, appends: Append[]): Promise<End> {
  const first = client.random.below(tablets);
  const entry: Append = { lists: [first, (first + client.random.between(1, tablets - 1)) % tablets], end: "unknown" };
  const number = appends.push(entry) - 1;
  const call = await client.call(client.anyNode(), ({ database }) =>
    database.transaction(
      async (tx) => {
        for (const name of entry.lists.map(nameOf)) tx.put(name, [...((await tx.get<number[]>(name)) ?? []), number]);
      },
      { timeoutMs: 3_000 },
    ),
  );
  if (call.type === "error") assert(call.error instanceof AlthingError, "a transaction fails with a code", call);
  const isUnknown = call.type === "error" && call.error instanceof AlthingError && call.error.retry !== "safe";
  entry.end = call.type === "response" ? "committed" : call.type === "unknown" || isUnknown ? "unknown" : "aborted";
  return entry.end;
}

async function split(client: LargeClient, tablets: number): Promise<boolean> {
  const key = keyOf(`${nameOf(client.random.below(tablets))}/`);
  const call = await client.call(client.anyNode(), async ({ keyspace: { admin, descriptors } }) => {
    const holder = descriptors.find(({ range }) => containsKey(range, key));
    return holder && (await admin.split(holder.tablet, key));
  });
  return call.type === "response" && call.value !== undefined;
}

async function readLists(client: LargeClient, tablets: number): Promise<readonly (readonly number[] | undefined)[]> {
  const lists: (readonly number[] | undefined)[] = [];
  while (lists.length < tablets) {
    const names = Array.from({ length: Math.min(READ_BATCH, tablets - lists.length) }, (_, i) =>
      nameOf(lists.length + i),
    );
    const read = names.map((name) =>
      at(client, client.anyNode(), ({ database }) => database.transaction((tx) => tx.get<number[]>(name))),
    );
    lists.push(...(await Promise.all(read)));
  }
  return lists;
}

function checkLists(lists: readonly (readonly number[] | undefined)[], appends: readonly Append[]): void {
  assert(!lists.includes(undefined), "every restored row exists", { list: lists.indexOf(undefined) });
  let expected = 0;
  for (const [number, { lists: own, end }] of appends.entries()) {
    const copies = own.filter((list) => lists[list]?.includes(number) === true).length;
    const isAllowed = (copies === 2 && end !== "aborted") || (copies === 0 && end !== "committed");
    assert(isAllowed, "a transaction is atomic, and has the outcome that its client saw", { number, own, end, copies });
    expected += copies;
  }
  assert(lists.flat().length === expected, "no number is there twice, or in another list");
}

/** Holds the first start of every node until all data directories have been written. */
function restorer(options: FaultRunOptions): (ports: Ports, node: number) => Promise<void> {
  const sites = new Map<string, Ports>();
  const restored = new Deferred<void>();
  return async (ports, node) => {
    if (sites.size === options.nodes) return;
    sites.set(String(node), ports);
    if (sites.size === options.nodes) await restore(options, sites).then(() => restored.resolve());
    await restored.promise;
  };
}

async function restore(options: FaultRunOptions, sites: ReadonlyMap<string, Ports>): Promise<void> {
  const { cluster, consensus, initialMembers = [] } = largeConfig(1, options);
  const open = async (directory: string) => {
    const ports = sites.get(directory);
    assert(ports !== undefined, "every node has started");
    return { ports, engines: memoryEngineOpener(ports) };
  };
  const { ports, engines } = await open("1");
  const { kernels, clock } = ports;
  const engine = await engines.open("empty");
  const store = new Store({ engine, kernels, clock });
  const rows = Array.from({ length: options.tablets }, (_, i) => ({
    key: keyOf(nameOf(i)),
    value: jsonValues.encode([]),
  }));
  // The keys of the other loads sort before the lists. They get tablets of their own.
  const cuts = [...["account/06", "list/k3"].map(keyOf), ...rows.map(({ key }) => key)].sort(compareBytes);
  await createCluster({
    ...{ cluster, consensus, open, digest: EMPTY_BYTES, keyspace: { keys: rows.length, cuts } },
    members: initialMembers.map((member) => ({ ...member, directory: String(member.id) })),
    onProgress: ({ id }, keys) => {
      if (keys === 0) options.onProgress?.(`restoring the data directory of node ${id}`);
    },
    content: {
      snapshot: () => snapshotFile(store.snapshot().chunks(), kernels),
      rows: async function* (visitor) {
        for (const { key, value } of rows) {
          visitor(key, key.length, value, 0, value.length);
          yield;
        }
      },
    },
  });
  await engine.close();
}
