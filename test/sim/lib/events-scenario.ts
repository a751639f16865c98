/**
 * Rows, files and their events on whole nodes under faults. Each SQL transaction changes a document's row and its
 * file, and records itself in the table `commits`. Some roll back, wholly or to a savepoint. Every node has a worker.
 *
 * - A document's file is the one that its last committed transaction wrote, and no other file exists.
 * - The runs of both subscriptions correspond one to one with the commits, and execute in order for each document.
 * - A webhook that fails now and then receives every event, in order apart from repetitions.
 * - A webhook that never responds delays none of this.
 * - Soon after the faults no node has a blob that no row references.
 */
import { crc32 } from "node:zlib";
import { assert } from "../../../src/base/assert.ts";
import { AlthingError, hasCode } from "../../../src/base/errors.ts";
import { type NodeEvents, openEvents } from "../../../src/node/events/node-events.ts";
import { sleep } from "../../../src/ports/clock.ts";
import type { Outbound } from "../../../src/ports/outbound.ts";
import type { Ports } from "../../../src/ports/ports.ts";
import { SagaEngine } from "../../../src/saga/engine/saga-engine.ts";
import type { EventSource, FileEvent, TableEvent } from "../../../src/saga/event-source.ts";
import { DatabaseJournal } from "../../../src/saga/journals/database-journal.ts";
import { decodePayload } from "../../../src/saga/payload.ts";
import { type AnySaga, saga } from "../../../src/saga/saga.ts";
import { NodeSqlFiles } from "../../../src/services/sql-files.ts";
import type { Fault } from "../../../src/sim/faults/faults.ts";
import type { SimClient } from "../../../src/sim/sim-client.ts";
import { simKernels } from "../../../src/sim/sim-kernels.ts";
import { simTimeZones } from "../../../src/sim/sim-time-zones.ts";
import type { Scenario } from "../../../src/sim/simulate.ts";
import { nodeSimHost } from "../../../src/sim/testing/sim-host.ts";
import { LocalSqlServer } from "../../../src/sql/session/sql-server.ts";
import { SqlError } from "../../../src/sql/sql-error.ts";
import { type FilesNode, startNode, untidy, wrongCopy } from "./files-scenario.ts";
import { rowsOf } from "./sql-load.ts";

interface EventsNode extends FilesNode {
  readonly events: NodeEvents;
  readonly query: (script: string) => ReturnType<typeof rowsOf>;
}

type Client = SimClient<EventsNode>;

/** What happens to a document: `ID put TAG` or `ID delete`. The file of a put has `SIZE + TAG` bytes. */
type Line = string;

const NODES = 3;
const DOCUMENTS = 4;
const SIZE = 5_000;
const COMMITS_MIN = 8;
const SETTLE_MS = 40_000;
const CALL = { timeoutMs: 20_000 };

const keyOf = (id: number): string => `größe ${id % 2}/${id}`;
const bytesOf = (tag: number): string => `convert_to(rpad('${tag}', ${SIZE + tag}, '.'), 'UTF8')`;
const rowLine = ({ new: row }: TableEvent<{ id: number; tag: number | null }>): Line =>
  `${row?.id} ${row?.tag === null ? "delete" : `put ${row?.tag}`}`;
const fileLine = ({ key, type, size }: Pick<FileEvent, "key" | "type" | "size">): Line =>
  `${key.split("/")[1]} ${type === "created" ? `put ${size - SIZE}` : "delete"}`;
const ofDocuments = (lines: readonly Line[]): string =>
  JSON.stringify(Array.from({ length: DOCUMENTS }, (_, id) => lines.filter((line) => line.startsWith(`${id} `))));

function transactionOf({ random }: Client, tag: number): string {
  const id = random.below(DOCUMENTS);
  const path = `'docs/${keyOf(id)}'`;
  const isPut = random.chance(0.7);
  const inParts = `select althing.put_file(${path}, substr(${bytesOf(tag)}, 1, 9), more => true);
    select althing.put_file_part(${path}, substr(${bytesOf(tag)}, 10))`;
  const put = random.chance(0.5) ? `select althing.put_file(${path}, ${bytesOf(tag)})` : inParts;
  const undone = `savepoint s; update docs set tag = -1 where id = ${id};
    select althing.put_file(${path}, ${bytesOf(0)}), althing.put_file('docs/undone', ${bytesOf(0)}); rollback to s`;
  return [
    `begin isolation level ${random.pick(["read committed", "read committed", "repeatable read", "serializable"])}`,
    `insert into docs values (${id}, 1, ${isPut ? tag : "null"})
       on conflict (id) do update set version = docs.version + 1, tag = excluded.tag`,
    `insert into commits select * from docs where id = ${id}`,
    isPut ? put : `select althing.delete_file(${path})`,
    ...(random.chance(0.3) ? [undone] : []),
    random.chance(0.2) ? "rollback" : "commit",
  ].join(";\n");
}

export function eventsScenario(seed: number, faults: readonly Fault[], durationMs: number): Scenario<EventsNode> {
  /** By run or position, in the order of their first appearance. */
  const seen = { rows: new Map<string, Line>(), files: new Map<string, Line>(), webhook: new Map<string, Line>() };
  const recorder = <E>(name: "rows" | "files", on: EventSource, lineOf: (event: E) => Line): AnySaga =>
    saga(name, { on }, async (ctx, event: E) => {
      await ctx.step("record", ({ key }) => void seen[name].set(key, lineOf(event)));
    });
  const sagas = [recorder("rows", { table: "docs" }, rowLine), recorder("files", { bucket: "docs" }, fileLine)];
  let [tag, committed, working, isSetUp] = [0, 0, 0, false];

  const setUp = async ({ objects, events: { subscriptions }, query }: EventsNode): Promise<void> => {
    await objects.createBucket("docs", { owner: "" }).catch((error: unknown) => {
      if (!hasCode(error, "ALREADY_EXISTS")) throw error;
    });
    await query(`create table if not exists docs (id int primary key, version int, tag int);
      create table if not exists commits (id int, version int, tag int, primary key (id, version))`);
    for (const { name, on: source } of sagas)
      if (source !== undefined) await subscriptions.subscribe({ namespace: "default", saga: name, version: 1, source });
    const notifications = ["flaky", "silent"].map((id) => ({
      ...{ id, webhook: id, element: "", arn: "", events: [], prefix: "", suffix: "" },
      types: ["created", "deleted"] as const,
    }));
    for (const { id } of notifications) await subscriptions.setWebhook({ name: id, url: id });
    await subscriptions.setNotifications("docs", notifications, "");
  };
  const write = async (c: Client): Promise<void> => {
    const script = transactionOf(c, ++tag);
    const call = await c.call(c.anyNode(), ({ query }) => query(script), CALL);
    if (call.type === "error") {
      const { error } = call;
      assert(error instanceof SqlError && /^(40|53|55P03|57|58000)/.test(error.sqlState), "a transient error", {
        error,
      });
    } else if (call.type === "response") {
      if (script.endsWith("commit")) committed++;
      c.progress();
    }
  };
  /** Resolves with what is still missing. */
  const compare = async ({ query, objects, database }: EventsNode): Promise<string | undefined> => {
    const commits = await query("select id, tag from commits order by id, version");
    const rows = commits.map(([id, of]) => `${Number(id)} ${of === null ? "delete" : `put ${Number(of)}`}`);
    // Deleting a missing file has no event.
    const files = rows.filter((line, i) => line.includes("put") || rows[i - 1]?.startsWith(`${line[0]} put`) === true);
    const last = rows.filter((line, i) => line.includes("put") && rows[i + 1]?.[0] !== line[0]);
    const listed = await objects.list({ bucket: "docs", limit: 100 });
    const stored = listed.objects.map(({ key, byteCount: size }) => fileLine({ key, type: "created", size }));
    if (ofDocuments(stored) !== ofDocuments(last) || stored.length !== last.length)
      return `the files are ${stored.join()}, and the rows ${last.join()}`;
    const bytes = listed.objects.reduce((sum, { byteCount }) => sum + byteCount, 0);
    if ((await objects.usage("docs")).bytes !== bytes) return "the usage of the bucket is wrong";
    const runs = await new DatabaseJournal(database).list({ limit: 10_000 });
    for (const [name, lineOf, expected] of [
      ["rows", rowLine, rows],
      ["files", fileLine, files],
    ] as const) {
      const started = runs.filter((run) => run.saga === name).map(({ input }) => lineOf(decodePayload(input)));
      if (started.sort().join() !== expected.toSorted().join())
        return `the runs of ${name} are ${started.join()}, and the commits ${expected.join()}`;
    }
    for (const [name, expected] of [
      ["rows", rows],
      ["files", files],
      ["webhook", files],
    ] as const) {
      const found = ofDocuments([...seen[name].values()]);
      if (found !== ofDocuments(expected)) return `${name} has seen ${found}, and not ${ofDocuments(expected)}`;
    }
    return undefined;
  };
  const check = async (c: Client): Promise<void> => {
    const beganMs = c.nowMs;
    for (;;) {
      const call = await c.call(c.anyNode(), compare, CALL);
      const why = call.type === "response" ? call.value : call.type === "error" ? String(call.error) : call.type;
      const missing = why ?? (await untidy(c)) ?? (await wrongCopy(c));
      if (missing === undefined) return;
      assert(c.nowMs - beganMs < SETTLE_MS, "rows, files, runs and blobs agree soon after the faults", { missing });
      await c.sleep(1_000);
    }
  };
  const client = async (c: Client): Promise<void> => {
    working++;
    while (!isSetUp) {
      const call = c.number === 1 ? await c.call(c.anyNode(), setUp, CALL) : undefined;
      if (call?.type === "response") isSetUp = true;
      else if (call !== undefined) assert(c.nowMs < durationMs + SETTLE_MS, "the subscriptions are created", { call });
      await c.sleep(50);
    }
    while (!c.stopping || committed < COMMITS_MIN) {
      await write(c);
      await c.sleep(1 + c.random.below(200));
    }
    working--;
    while (c.number === 1 && working > 0) await c.sleep(100);
    if (c.number === 1) await check(c);
  };
  return {
    ...{ seed, nodes: NODES, durationMs, clients: 3, client, faults, host: nodeSimHost, healWithinMs: 100_000 },
    kernels: { ...simKernels, crc32: (bytes, start) => crc32(bytes, start) },
    factory: { start: (ports, id) => start(ports, id, seed, sagas, seen.webhook) },
    isReady: (running) => running.some(({ node }) => node.group.isReadyLeader),
    currentVoters: () => [[1, 2, 3]],
  };
}

async function start(ports: Ports, id: number, seed: number, sagas: readonly AnySaga[], received: Map<string, Line>) {
  const own = await startNode(ports, id, NODES, { consensus: seed % 2 === 1 ? "raft" : "paxos" });
  const { node, files, database } = own;
  assert(node.keyspace !== undefined, "a node with a keyspace");
  const { clock, random, kernels, observer } = ports;
  const sqlFiles = new NodeSqlFiles(files.objects, node.access);
  const sql = new LocalSqlServer({
    ...{ transactions: node.keyspace.service, clock, random, kernels, observer, timeZones: simTimeZones, node: id },
    firstDatabase: { name: "althing", owner: "althing" },
    files: () => Promise.resolve(sqlFiles),
  });
  const outbound: Outbound = {
    send: async ({ url, body = "", signal }) => {
      await sleep(clock, url === "silent" ? 3_600_000 : 5, signal);
      const [position = "", line = ""] = body.split("\n");
      const fate = url === "silent" ? 0 : random.unit();
      if (fate > 0.04) received.set(position, line);
      if (fate < 0.08) throw new AlthingError("UNREACHABLE", "the request or its response was lost");
      return { status: 200, headers: {}, body: "", retryAfterMs: undefined };
    },
  };
  const checkOwner = (): Promise<void> => Promise.resolve();
  const events = openEvents({
    node,
    ports,
    sql,
    outbound,
    checkOwner,
    bodyOf: (_, event, at) => `${at.id}\n${fileLine(event)}`,
  });
  const settings = { sagas, maxRuns: 100, retentionMs: 3_600_000, onEvent: () => undefined };
  const engine = new SagaEngine({ journal: new DatabaseJournal(database), clock, random }, settings);
  engine.open().catch((error: unknown) => assert(error instanceof AlthingError, "the node was closed", { error }));
  const query = async (script: string): ReturnType<typeof rowsOf> => {
    const listener = { notice: () => undefined, notification: () => undefined, setting: () => undefined };
    const session = await sql.open({ user: "althing", database: "althing", settings: new Map(), listener });
    try {
      return await rowsOf(session, script);
    } finally {
      await session.close();
    }
  };
  const close = async (): Promise<void> => {
    engine.kill();
    events.close();
    await sql.close();
    await own.close();
  };
  return { ...own, events, query, close };
}
