/**
 * Every public function that takes options rejects an unknown one. The list of functions comes from the package's types,
 * so a new function fails here until it has a probe. Needs `npm run build` first.
 */
// @slow
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import * as althing from "../../src/althing.ts";
import * as client from "../../src/client.ts";
import * as mapreduce from "../../src/mapreduce.ts";
import * as paxos from "../../src/paxos.ts";
import * as raft from "../../src/raft.ts";
import * as ring from "../../src/ring.ts";
import * as saga from "../../src/saga.ts";
import * as participant from "../../src/saga-participant.ts";
import * as sagaTesting from "../../src/saga-testing.ts";
import * as sim from "../../src/sim.ts";
import * as testing from "../../src/testing.ts";
import * as twoPhase from "../../src/two-phase-commit.ts";
import * as txParticipant from "../../src/two-phase-commit-participant.ts";
import { functionsWithOptions } from "./lib/public-functions.ts";

const unknown = { noSuchOption: 1 };
const bytes = new Uint8Array(1);
const nothing = (): undefined => undefined;

const directory = mkdtempSync(join(tmpdir(), "althing-options-"));
const node = await althing.start({ memory: true });
const machine = {
  results: { encode: () => bytes, decode: nothing },
  apply: nothing,
  query: nothing,
  snapshot: () => ({ async *chunks() {}, close: nothing }),
  restore: () => Promise.resolve(),
};
const member = { id: 1, dir: directory, peers: [{ id: 1, address: "127.0.0.1:0" }], machine };
const replica = await raft.replicate(member);
const waiting = saga.saga("waiting", (ctx) => ctx.signal("never"));
const engine = await saga.openEngine(node, { sagas: [waiting] });
const run = await engine.start(waiting, null);
const manager = await twoPhase.openTransactionManager({ log: node, resources: {} });
await node.files.createBucket("handles");
const handle = await node.files.open("handles/a", "w+");

afterAll(async () => {
  await handle.close();
  await engine.close();
  await manager.close();
  await replica.close();
  await node.close();
  rmSync(directory, { recursive: true });
});

type Probes = Readonly<Record<string, () => unknown>>;

/** Runs a probe on a value that exists only inside a callback, such as a transaction. */
type Scope = (probe: (target: object) => Promise<unknown>) => Promise<unknown>;

/** Calls a function, method or constructor of `target` past its types, and reads the first item of an iterator. */
async function call(target: object, name: string, args: readonly unknown[]): Promise<unknown> {
  const member = Reflect.get(target, name) as new (...given: unknown[]) => unknown;
  const result: unknown = /^[A-Z]/.test(name) ? new member(...args) : await Reflect.apply(member, target, args);
  if (typeof result === "object" && result !== null && Symbol.asyncIterator in result)
    for await (const item of result as AsyncIterable<unknown>) return item;
  return result;
}

/** One probe for each name in `calls`: the names, separated by spaces, and their arguments. */
function probesOf(prefix: string, calls: Readonly<Record<string, readonly unknown[]>>, using: object | Scope): Probes {
  return Object.fromEntries(
    Object.entries(calls).flatMap(([names, args]) =>
      names.split(" ").map((name) => {
        const probe = (target: object): Promise<unknown> => call(target, name, args);
        return [prefix + name, () => (typeof using === "function" ? (using as Scope)(probe) : probe(using))];
      }),
    ),
  );
}

/** A wrong call inside a saga parks its run; the probe throws the reason. */
async function inSaga(probe: (ctx: saga.SagaContext) => Promise<unknown>): Promise<void> {
  const end = await sagaTesting.rehearse(saga.saga("probe", probe), null);
  if (end.status !== "completed") throw new Error(JSON.stringify(end));
}

async function inSimulation(probe: (client: object) => Promise<unknown>): Promise<void> {
  const plan = { ...sim.replicatedGroup({ nodes: 1, machine: () => machine }), durationMs: 100, clients: 1 };
  const client = async (target: object): Promise<void> => {
    await probe(target);
  };
  await sim.simulate(() => ({ ...plan, faults: "none", client }), { seed: 1, shrink: false });
}

const nodes = [{ id: "a" }];
const placement = new ring.Ring({ nodes });
const placements = ["Anchor", "Jump", "Ketama", "Maglev", "MultiProbe", "Rendezvous", "Ring", "SlotTable"] as const;
const getN = { getN: ["key", 1, unknown] };
const scan = { scan: [unknown] };
const { coordination } = node;
const request = [{}, unknown];
const forward = {
  "step sql": ["a", nothing, unknown],
  atomic: ["a", {}, nothing, unknown],
  map: [[], nothing, unknown],
  http: ["a", "https://a.example", unknown],
};

const probes: Probes = {
  ...probesOf("althing ", { start: [{ memory: true, ...unknown }], open: ["memory:", unknown] }, althing),
  ...probesOf("althing/client ", { connect: [node.address, unknown] }, client),
  ...probesOf("althing/mapreduce ", { "join broadcastJoin": [unknown], iterate: [nothing, unknown] }, mapreduce),
  ...probesOf(
    "althing/mapreduce ",
    { "jsonl lines parquet parquetBatches parquetOutput": ["file", unknown] },
    mapreduce,
  ),
  ...probesOf("althing/raft ", { replicate: [{ ...member, ...unknown }] }, raft),
  ...probesOf("althing/paxos ", { replicate: [{ ...member, ...unknown }] }, paxos),
  ...probesOf("althing/mapreduce ", { "csv byteCsv run": ["file", unknown], job: [unknown] }, mapreduce),

  ...probesOf(
    "Sql.",
    { transaction: [nothing, unknown], query: ["", [], unknown], exec: ["", unknown], "changes with": [unknown] },
    { ...node.sql },
  ),
  ...probesOf("Sql.", { "listen copyFrom": ["a", nothing, unknown], copyTo: ["", unknown] }, { ...node.sql }),
  ...probesOf("KeyValue.", { "get delete list watch": ["a", unknown], put: ["a", "b", unknown] }, node.kv),
  ...probesOf(
    "Database.",
    {
      "snapshot transaction": [nothing, unknown],
      "get getMany delete": [["a"], unknown],
      "put update": ["a", nothing, unknown],
      ...scan,
    },
    node.db,
  ),
  ...probesOf("Reader.", scan, (probe) => node.db.snapshot(probe)),
  ...probesOf("DatabaseTransaction.", { "get getMany": [["a"], unknown], scan: [unknown] }, (probe) =>
    node.db.transaction(probe),
  ),
  ...probesOf(
    "Client.files.",
    {
      "buckets health": [unknown],
      "blockLocations bytes createBucket emptyTrash exists folderQuotas json list objectLock quota remove": [
        "a/b",
        unknown,
      ],
      "presign removeBucket restore snapshots stat stream text trash trashDays usage": ["a/b", unknown],
      "append copy removeSnapshot rename snapshot write": ["a/b", "a/c", unknown],
      "cors erasureCoding": ["a", unknown],
      setCors: ["a", [], unknown],
      "enableObjectLock setErasureCoding": ["a", null, unknown],
      "setTrashDays splits truncate": ["a/b", 1, unknown],
      open: ["a/b", "r", 0o644, unknown],
      setQuota: ["a/b", {}, unknown],
    },
    node.files,
  ),
  ...probesOf(
    "FileHandle.",
    { "pread pwrite": [bytes, 0, unknown], appendFile: [bytes, unknown], truncate: [0, unknown], stat: [unknown] },
    handle,
  ),
  ...probesOf(
    "KeyspaceServices.",
    {
      "nodes tablets transactions": [unknown],
      "merge resolve tabletPage transaction": [1, unknown],
      "drain move place split": [1, undefined, unknown],
    },
    node.keyspace,
  ),
  ...probesOf("CoordinationServices.kv.", { "compact deleteRange put range txn": request }, coordination.kv),
  ...probesOf("CoordinationServices.locks.", { "lock unlock": request }, coordination.locks),
  ...probesOf("CoordinationServices.cluster.", { "add list promote remove update": request }, coordination.cluster),
  ...probesOf(
    "CoordinationServices.leases.",
    { "grant keepAlive revoke timeToLive": request, list: [unknown] },
    coordination.leases,
  ),
  ...probesOf(
    "CoordinationServices.elections.",
    { "campaign leader observe proclaim resign": request },
    coordination.elections,
  ),
  ...probesOf(
    "CoordinationServices.maintenance.",
    { "alarm hashKv moveLeader": request, "hash snapshot": [unknown] },
    coordination.maintenance,
  ),

  ...probesOf(
    "ReplicatedGroup.",
    {
      "callLeader changeMembers propose read transferLeader": [bytes, unknown],
      "call submit whenReadable": [1, nothing, unknown],
    },
    replica.group,
  ),
  ...probesOf("ReplicatedNode.", { "addLearner addMember": [unknown], removeMember: [2, unknown] }, replica),

  ...probesOf(
    "althing/ring ",
    {
      [placements.join(" ")]: [{ nodes, ...unknown }],
      "BoundedLoads analyze": [placement, unknown],
      assignBounded: [placement, [], unknown],
    },
    ring,
  ),
  ...Object.fromEntries(
    ["Ketama", "Ring", "SlotTable"].flatMap((name) => {
      const options = { nodes, ...(name === "SlotTable" && { replicas: 1 }) };
      const scope: Scope = async (probe) => probe((await call(ring, name, [options])) as object);
      return Object.entries(probesOf(name === "Ring" ? "SeededPlacement." : `${name}.`, getN, scope));
    }),
  ),
  ...probesOf("BoundedLoads.", getN, new ring.BoundedLoads(placement)),
  ...probesOf("Placement.", getN, ring.restorePlacement(placement.snapshot())),

  ...probesOf("althing/saga ", { openEngine: [node, { sagas: [], ...unknown }], saga: ["a", unknown, nothing] }, saga),
  ...probesOf("althing/testing ", { globalSeed: [nothing, unknown], nodeFixtures: [unknown] }, testing),
  ...probesOf("althing/saga/testing ", { rehearse: [waiting, null, unknown] }, sagaTesting),
  ...probesOf(
    "althing/saga/participant ",
    { participant: [unknown, {}], "mysqlBarrier pgBarrier": [{}, unknown] },
    participant,
  ),
  ...probesOf(
    "althing/two-phase-commit/participant ",
    { participant: [unknown, {}], "databaseStore postgresStore": [{}, unknown] },
    txParticipant,
  ),
  ...probesOf("althing/two-phase-commit ", { httpResource: ["https://a.example", unknown] }, twoPhase),
  ...probesOf("HttpResource.", { status: ["", unknown] }, twoPhase.httpResource("https://a.example")),
  ...probesOf("SagaEngine.", { start: [waiting, null, unknown], list: [unknown], fork: [run.id, unknown] }, engine),
  ...probesOf(
    "Schedules.",
    {
      create: [{ id: "s", cron: "0 8 * * *", saga: waiting }, unknown],
      update: ["s", {}, unknown],
      "trigger pause resume delete get": ["s", unknown],
      list: [unknown],
    },
    engine.schedules,
  ),
  ...probesOf(
    "Run.",
    {
      "approve reject cancel pause skip": ["a", unknown],
      signal: ["a", null, unknown],
      "result retry resume state status stream entries timeline": [unknown],
    },
    run,
  ),
  ...probesOf("althing/two-phase-commit ", { openTransactionManager: [{ resources: {}, ...unknown }] }, twoPhase),
  ...probesOf(
    "althing/two-phase-commit ",
    { "althingResource mysqlResource postgresResource": [{}, unknown] },
    twoPhase,
  ),
  ...probesOf(
    "TransactionManager.",
    {
      run: [nothing, unknown],
      "outcome settle forget": ["a", unknown],
      "inDoubt scan": [unknown],
      resolve: ["a", "abort", unknown],
    },
    manager,
  ),
  ...probesOf("CommonContext.", { "approve signal": ["a", unknown] }, inSaga),
  ...probesOf(
    "SagaContext.",
    {
      ...forward,
      pivot: ["a", nothing, unknown],
      lock: ["a", unknown],
      job: ["a", "job.ts", unknown],
      child: ["a", waiting, null, unknown],
      tx: ["a", nothing, unknown],
    },
    inSaga,
  ),
  ...probesOf("ForwardContext.", { ...forward, tx: ["a", nothing, unknown] }, (probe) =>
    inSaga(async (ctx) => probe(await ctx.pivot("pivot", nothing))),
  ),

  ...probesOf(
    "althing/sim ",
    {
      "SteeredRun TxnWorkload lockModel replicatedGroup": [unknown, {}],
      "checkListAppend checkRwRegister killAtEveryWrite sequenceDiagram simulate": [[], unknown],
      "checkLinearizability executeListAppend executeRwRegister": [sim.registerModel, [], unknown],
    },
    sim,
  ),
  "althing/sim simulationTests()": () => call({ test: sim.simulationTests(nothing) }, "test", ["a", nothing, unknown]),
  ...probesOf("Branches.", { "create open": ["other", unknown], list: [unknown] }, node.branches),
  ...probesOf("Branches.", { diff: ["main", "other", unknown] }, node.branches),
  ...probesOf("Branch.", { "credentials delete reset": [unknown] }, await node.branches.create("probed")),
  ...probesOf("SimClient.", { call: [1, nothing, unknown] }, inSimulation),
};

/** Calls whose counterparts in other libraries take a TTL, a prefix, a lock or a timeout. */
const withoutOptions: Probes = {
  ...probesOf("DatabaseTransaction.", { delete: ["a", unknown], "put insert": ["a", 1, unknown] }, (probe) =>
    node.db.transaction(probe),
  ),
  ...probesOf("EmbeddedNode.", { "pgConfig image": [unknown] }, node),
  ...probesOf("Client.", { pgConfig: [unknown] }, async (probe) => {
    await using connected = await client.connect(node.address);
    return await probe(connected);
  }),
};

/** Parameters that look like options and are not a user's choice. */
const exempt: Readonly<Record<string, string>> = {
  "althing AlthingError": "the cause and details of an error, as in the constructor of Error",
  "althing EtcdError": "the cause of an error",
  "althing SqlError": "the fields of an error",
  "althing/saga SagaAbort": "the code and cause of an error",
  "althing/two-phase-commit TransactionAborted": "the resource and cause of an error",
  "SqlError.with": "the fields of an error",
  ...Object.fromEntries(
    "begin commit commitOnePhase identify isReadOnly prepare prune recover rollback"
      .split(" ")
      .map((name) => [`Resource.${name}`, "the manager calls it"]),
  ),
  "Format.open": "the engine calls it",
  "Slice.eachWord": "the parameter is a function",
};

test("each public function with options has a probe", () => {
  expect([probes, withoutOptions, exempt].flatMap(Object.keys).sort()).toEqual(functionsWithOptions());
});

test.each(Object.entries(probes))("%s rejects an unknown option", async (_, probe) => {
  await expect(async () => await probe()).rejects.toThrow(/no option .{0,2}noSuchOption/);
});

test("a scenario, an inline run and a savepoint reject unknown options", async () => {
  const plan = { ...sim.replicatedGroup({ machine: () => machine }), durationMs: 1, ...unknown };
  await expect(sim.simulate(() => plan, { seed: 1 })).rejects.toThrow("no option noSuchOption");
  const job = mapreduce.job({ input: mapreduce.lines(), map: nothing });
  await expect(mapreduce.run(job, { inline: true, ...unknown })).rejects.toThrow("no option noSuchOption");
  const inner = node.sql.transaction((sql) => sql.transaction(() => Promise.resolve(), { readOnly: true }));
  await expect(inner).rejects.toThrow("has no option readOnly");
});

const committed = (operations: readonly object[]) => [
  { process: 1, outcome: "committed", begin: 0, end: 1, operations },
];

test.each<[name: string, target: object, args: readonly unknown[], text: string]>([
  ["write", node.files, ["handles/b", "", { createNew: 1 }], "createNew must be true or false"],
  ["write", node.files, ["handles/b", "", { metadata: { size: 5 } }], "metadata must be an object of strings"],
  ["write", node.files, ["handles/b", "", { metadata: new Map() }], "metadata must be an object of strings"],
  ["remove", node.files, ["handles/", { recursive: "false" }], "recursive must be true or false"],
  ["transaction", node.db, [nothing, { readOnly: "true" }], "readOnly must be true or false"],
  ["grant", coordination.leases, [{}, { timeoutMs: "1s" }], "timeoutMs must be a non-negative number"],
  ["csv", mapreduce, ["file", { header: "false" }], "header must be true or false"],
  ["run", mapreduce, ["file", { where: "local" }], 'where must be "auto" or "here" or "nodes"'],
  ["getN", placement, ["key", 1, { spread: "zones" }], 'spread must be "zone" or "none"'],
  ["Ketama", ring, [{ nodes, compatibility: "hashring" }], "compatibility must be"],
  ["simulate", sim, [nothing, { seed: 1, twice: 1 }], "twice must be true or false"],
  ["replicatedGroup", sim, [{ consensus: "Paxos" }], "consensus must be"],
  ["checkListAppend", sim, [[], { level: "repeatable-read" }], 'level must be "read-uncommitted" or'],
  ["checkListAppend", sim, [committed([{ type: "write" }])], "T0 has an operation of type write"],
  ["checkRwRegister", sim, [[{ ...committed([])[0], outcome: "ok" }]], "T0 has the outcome ok"],
  ["checkRwRegister", sim, [[], { sources: { linearisableKeys: true } }], "did you mean linearizableKeys"],
  ["end", new sim.History(), [0, undefined], "Cannot record undefined as a response"],
])("%s rejects a value that it would misread (%#)", async (name, target, args, text) => {
  await expect(call(target, name, args)).rejects.toThrow(text);
});

test("the option twice of a simulation test is a count", () => {
  const names: string[] = [];
  sim.simulationTests((name) => names.push(name))("counts", nothing as never, { seeds: 5, twice: 3 }); // never run
  expect(names).toEqual(["counts"]);
});

test.each(Object.entries(withoutOptions))("%s rejects all options", async (_, probe) => {
  await expect(async () => await probe()).rejects.toThrow("this call takes no options");
});

test("options or an address in place of a connection name the right call", async () => {
  for (const endpoints of [{ endpoints: [node.address] }, 7400, [7400], null])
    await expect(call(client, "connect", [endpoints])).rejects.toThrow("must be a string or an array of strings");
  for (const address of [node.address, `http://${node.address}`])
    await expect(saga.openEngine(address, {})).rejects.toThrow("await connect(endpoints)");
});
