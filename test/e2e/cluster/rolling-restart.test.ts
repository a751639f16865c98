/**
 * SIGTERM drains a node. Three real processes are restarted one after the other under load, and no request fails for
 * clients that know all hosts. They move to the next host only if a connection is rejected, and retry nothing else
 * (drain/work-completes, drain/quiet-first, drain/http-is-told).
 */
import { execFile } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { createConnection } from "node:net";
import { join } from "node:path";
import { text as readText } from "node:stream/consumers";
import { promisify } from "node:util";
import { CreateBucketCommand, GetObjectCommand, PutObjectCommand, S3Client } from "@aws-sdk/client-s3";
import pg from "pg";
import { expect, test } from "vitest";
import { postgresBinDirectory } from "../../../src/host/postgres/testing/postgres-server.ts";
import { whenInstalled } from "../../../src/host/postgres/testing/when-installed.ts";
import { althingSpec } from "../lib/althing-spec.ts";
import { Cluster, type ClusterNode } from "../lib/cluster.ts";
import { freePorts } from "../lib/free-ports.ts";
import { sleep, until } from "../lib/until.ts";

/** Finds a hang, and says nothing about speed. */
const LIMIT_MS = 120_000;
const psql = join(postgresBinDirectory ?? "", "psql");
const run = promisify(execFile);

const urlOf = (...nodes: readonly ClusterNode[]): string =>
  `postgres://althing@${nodes.map(({ endpoint }) => endpoint).join(",")}/althing`;

const start = async (nodes: number, delayMs: number, graceMs = LIMIT_MS): Promise<Cluster> =>
  await Cluster.start(
    althingSpec({ flags: ["--shutdown-delay-ms", `${delayMs}`, "--shutdown-grace-ms", `${graceMs}`] }),
    {
      ports: await freePorts(2 * nodes),
    },
  );

/** Undefined: the port is closed. */
async function readiness({ endpoint }: ClusterNode, query = ""): Promise<string | undefined> {
  const headers = { connection: "close" };
  const response = await fetch(`http://${endpoint}/readyz${query}`, { headers }).catch(() => undefined);
  return response && `${response.status} ${await response.text()}`;
}

const untilReady = (node: ClusterNode): Promise<unknown> =>
  until("readyz", LIMIT_MS, async () => (await readiness(node))?.startsWith("200") === true || undefined);

/** Starts at `first`, and skips the hosts that reject the connection. */
async function atAnyHost<Host, T>(hosts: readonly Host[], first: number, use: (host: Host) => Promise<T>): Promise<T> {
  for (const host of [...hosts.slice(first % hosts.length), ...hosts]) {
    try {
      return await use(host);
    } catch (error) {
      if (!(error instanceof Error && "code" in error && error.code === "ECONNREFUSED")) throw error;
    }
  }
  throw new Error("every host refuses connections");
}

async function connect(node: ClusterNode): Promise<pg.Client> {
  const client = new pg.Client(urlOf(node));
  client.on("error", () => undefined); // the query fails too
  await client.connect();
  return client;
}

test("an open transaction commits after SIGTERM, and an idle session is ended", { timeout: 3 * LIMIT_MS }, async () => {
  await using cluster = await start(1, 0);
  const node = cluster.node(1);
  await untilReady(node);
  expect(await readiness(node, "?verbose")).toBe("200 [+]node ok\n[+]oracle ok\n[+]tablets ok\n[+]files ok\nready\n");
  const [busy, idle] = [await connect(node), await connect(node)];
  await busy.query("create table seat (v int); insert into seat values (1)");
  await busy.query("begin; update seat set v = 3");
  const probe = `GET /readyz HTTP/1.1\r\nhost: ${node.endpoint}\r\n\r\n`;
  const keptAlive = createConnection(node.plan.clientPort, node.plan.host);
  keptAlive.write(probe);
  await once(keptAlive, "readable");
  const ended = new Promise((resolve) => idle.once("error", resolve));
  const stopped = node.process.stop(2 * LIMIT_MS);
  expect(await ended).toMatchObject({ code: "57P01" });
  keptAlive.write(probe); // it was idle for as long as that session
  expect(await readText(keptAlive)).toMatch(/ 200 OK.* 503 .*connection: close/is);
  expect(await readiness(node)).toBeUndefined();
  expect((await busy.query("commit")).command).toBe("COMMIT");
  await stopped;
});

test("readyz fails during the delay while clients are served, and a second signal ends it", {
  timeout: LIMIT_MS,
}, async () => {
  await using cluster = await start(1, 3_600_000);
  const node = cluster.node(1);
  await untilReady(node);
  const stopped = node.process.stop(2 * LIMIT_MS);
  const isDraining = async (): Promise<true | undefined> =>
    (await readiness(node)) === "503 not ready:\n- this node is shutting down\n" || undefined;
  await until("readyz to fail", LIMIT_MS, isDraining);
  expect((await (await connect(node)).query("select 1 as one")).rows).toEqual([{ one: 1 }]);
  expect((await fetch(`http://${node.endpoint}/livez`)).headers.get("connection")).toBe("close");
  await sleep(400); // signals within 0.3 s count as one
  await Promise.all([node.process.stop(2 * LIMIT_MS), stopped]);
});

test("a session in constant use ends after a transaction, not within one", { timeout: LIMIT_MS }, async () => {
  await using cluster = await start(1, 0, 9_000);
  const node = cluster.node(1);
  await untilReady(node);
  const client = await connect(node);
  const ended = new Promise((resolve) => client.once("error", resolve));
  await client.query("begin");
  const stopped = node.process.stop(LIMIT_MS);
  // The notice arrives with the response to COMMIT, or as the response to the next BEGIN.
  const error = await (async (): Promise<unknown> => {
    for (;;) {
      await client.query("select 1");
      await client.query("commit");
      const failure = await client.query("begin").then(
        () => undefined,
        (cause: unknown) => cause,
      );
      if (failure !== undefined) return failure;
    }
  })();
  expect([error, await ended]).toContainEqual(expect.objectContaining({ code: "57P01" }));
  await stopped;
});

// Takes more than a minute.
if (process.env["ALTHING_LONG"] === "1") {
  whenInstalled(existsSync(psql), "psql, of Debian's postgresql", () => {
    test("a rolling restart under load fails no request", { timeout: 5 * LIMIT_MS }, async () => {
      await using cluster = await start(3, 300);
      const { nodes } = cluster;
      for (const node of nodes) await untilReady(node);
      const pools = nodes.map((node) => {
        const pool = new pg.Pool({ connectionString: urlOf(node), max: 2, maxLifetimeSeconds: 2 });
        return pool.on("error", () => undefined); // an idle connection was closed
      });
      const stores = nodes.map(
        ({ endpoint }) =>
          new S3Client({
            ...{ endpoint: `http://${endpoint}`, region: "us-east-1", forcePathStyle: true, maxAttempts: 1 },
            credentials: { accessKeyId: "guest", secretAccessKey: "guest" },
            signer: { sign: async (request) => request }, // a guest does not sign
          }),
      );
      const sql = (text: string): Promise<pg.QueryResult> => atAnyHost(pools, 0, (pool) => pool.query(text));
      await sql(
        "create table counter (id int primary key, n int); insert into counter select generate_series(0, 3), 0",
      );
      await atAnyHost(stores, 0, (s3) => s3.send(new CreateBucketCommand({ Bucket: "load" })));

      const increment = (id: number): string => `update counter set n = n + 1 where id = ${id}`;
      const transaction = (id: number) => async (): Promise<void> => {
        const client = await atAnyHost(pools, id, (pool) => pool.connect());
        try {
          await client.query("begin");
          await client.query(increment(id));
          await sleep(10); // holds the row lock
          await client.query("commit");
        } finally {
          client.release();
        }
      };
      const object = async (round: number): Promise<void> => {
        const at = { Bucket: "load", Key: "größe" };
        const body = `${round}`.padEnd(round % 2 === 0 ? 100 : 300_000, "x"); // in its row, and as a blob
        await atAnyHost(stores, round, (s3) => s3.send(new PutObjectCommand({ ...at, Body: body })));
        const { Body } = await atAnyHost(stores, round + 1, (s3) => s3.send(new GetObjectCommand(at)));
        if ((await Body?.transformToString()) !== body) throw new Error("the object has other contents");
      };
      const libpq = (): Promise<unknown> => run(psql, ["-X", urlOf(...nodes), "-c", increment(3)]);

      const failures: string[] = [];
      const clients = [transaction(0), transaction(1), transaction(2), libpq, object].map((step) => ({
        step,
        done: 0,
      }));
      let isLoading = true;
      const loads = clients.map(async (client, number) => {
        for (; isLoading; client.done++)
          await client.step(client.done).catch((error: unknown) => failures.push(`client ${number}: ${String(error)}`));
      });
      const progress = async (): Promise<void> => {
        const before = clients.map(({ done }) => done);
        const hasAll = async () => clients.every(({ done }, i) => done > (before[i] ?? 0) + 3) || undefined;
        await until("requests of every client", LIMIT_MS, hasAll);
      };
      try {
        for (const node of nodes) {
          await progress();
          await node.process.stop(2 * LIMIT_MS);
          await progress();
          node.process.start();
          await untilReady(node);
        }
      } finally {
        isLoading = false;
        await Promise.all(loads);
      }
      expect(failures).toEqual([]);
      const { rows } = await sql("select n from counter order by id");
      expect(rows).toEqual(clients.slice(0, 4).map(({ done }) => ({ n: done })));
      await Promise.all(pools.map((pool) => pool.end()));
    });
  });
}
