/**
 * Real processes execute sagas and are killed, and the journal's server is restarted. What can happen at each single write, the simulator tries:
 * `test/sim/sagas.test.ts`. `ALTHING_LONG=1` has 1,000 runs in flight, on both journals.
 */
import { execFile } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer, type Server } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { Prng } from "../../../src/base/prng.ts";
import { connect } from "../../../src/client.ts";
import { PostgresServer, postgresBinDirectory } from "../../../src/host/postgres/testing/postgres-server.ts";
import { whenInstalled } from "../../../src/host/postgres/testing/when-installed.ts";
import { openEngine, type SagaEngine } from "../../../src/saga.ts";
import { althingSpec } from "../lib/althing-spec.ts";
import { Cluster } from "../lib/cluster.ts";
import { isLong, whenLong } from "../lib/faults/needs.ts";
import { freePorts } from "../lib/free-ports.ts";
import { NodeProcess } from "../lib/node-process.ts";
import { orderSteps, orderWith } from "../lib/saga-order.ts";
import { sleep, until } from "../lib/until.ts";

const RUNS = isLong ? 1_000 : 50;
/** Deaths of each kind, one after the other. */
const DEATHS = isLong ? 10 : 1;
const WORKERS = 2;
const STARTS = 32;

/** Does what a key asks for once, however often it is asked, and rejects what was undone. */
class Service {
  readonly done = new Map<string, string>();
  readonly #server: Server;
  url = "";

  constructor() {
    this.#server = createServer((request, response) => {
      const key = String(request.headers["idempotency-key"]);
      if (!this.done.has(key) && !this.done.has(`${key}/undo`)) this.done.set(key, (request.url ?? "").slice(1));
      response.end();
    });
  }

  async listen(): Promise<void> {
    const [port = 0] = await freePorts(1);
    await new Promise<void>((resolve) => void this.#server.listen(port, "127.0.0.1", resolve));
    this.url = `http://127.0.0.1:${port}`;
  }

  close(): void {
    this.#server.close();
    this.#server.closeAllConnections();
  }
}

const service = new Service();
let folder = "";

beforeAll(async () => {
  folder = mkdtempSync(join(tmpdir(), "althing-sagas-"));
  await service.listen();
});

afterAll(() => {
  service.close();
  rmSync(folder, { recursive: true, force: true });
});

/** Starts the runs, has processes die, and checks what every run has done. */
async function survive(
  name: string,
  journal: string,
  engine: SagaEngine,
  restartServer: (prng: Prng) => Promise<void>,
): Promise<void> {
  const file = fileURLToPath(new URL("../lib/saga-worker.ts", import.meta.url));
  const workers = Array.from({ length: WORKERS }, (_, i) => {
    const command = { file: process.execPath, args: [file, journal, service.url] };
    return new NodeProcess(command, join(folder, `${name}-${i}.log`));
  });
  const prng = new Prng(1);
  const order = orderWith(() => Promise.reject(new Error("this process executes nothing")));
  try {
    for (const worker of workers) worker.start();
    const ids = Array.from({ length: RUNS }, (_, i) => `${name}-${i}`);
    const isRefused = (id: string): boolean => Number(id.split("-")[1]) % 3 === 0;
    const waiting = [...ids];
    const start = async (): Promise<void> => {
      for (let id = waiting.pop(); id !== undefined; id = waiting.pop()) {
        await engine.start(order, { isRefused: isRefused(id), waitMs: isLong ? 3_000 : 300 }, { id });
      }
    };
    await Promise.all(Array.from({ length: STARTS }, start));
    const ends = Promise.all(
      ids.map((id) =>
        engine
          .run(id)
          .result()
          .catch((error: unknown) => error),
      ),
    );
    await until("the first effects", 240_000, () => (service.done.size > RUNS / 2 ? true : undefined));
    for (let death = 0; death < DEATHS; death++) {
      const victim = prng.pick(workers);
      await victim.kill();
      victim.start();
      await restartServer(prng);
      if (isLong) await sleep(prng.below(3_000));
    }
    for (const [index, end] of (await ends).entries()) {
      const id = ids[index] ?? "";
      if (isRefused(id)) expect(end).toMatchObject({ code: "SAGA_ABORTED" });
      else expect(end).toBe("shipped");
      const effects = [...service.done].filter(([key]) => key.startsWith(`${id}/`)).map(([, what]) => what);
      const undone = isRefused(id) ? orderSteps.toReversed().map((what) => `undo-${what}`) : [];
      expect(effects, id).toEqual([...orderSteps, ...undone]);
    }
  } finally {
    await Promise.all(workers.map((worker) => worker.kill()));
  }
}

whenInstalled(postgresBinDirectory !== undefined, "sagas on PostgreSQL (PostgreSQL 17)", () => {
  describe("sagas on PostgreSQL", () => {
    it("end as they should although processes are killed and the server restarts", async () => {
      const server = await PostgresServer.start();
      await using engine = await openEngine(server.url);
      await survive("pg", server.url, engine, async (prng) => {
        await server.stop(prng.chance(0.5) ? "INT" : "QUIT");
        await server.start();
      });
      await engine.close();
      await server.close();
    }, 600_000);
  });
});

it("the example has each effect once, although its process is killed while the bank works", async () => {
  const example = fileURLToPath(new URL("../../../examples/order-saga.ts", import.meta.url));
  const { stdout } = await promisify(execFile)(process.execPath, [example, "--crash"]); // it fails if the exit code is not 0
  expect(stdout).toContain("(asked again, done before)");
}, 120_000);

whenLong(() => {
  it("end as they should although processes and nodes are killed", async () => {
    const cluster = await Cluster.start(althingSpec(), { ports: await freePorts(6), folder });
    const address = cluster.endpoints.join(",");
    const client = await connect(cluster.endpoints);
    await using engine = await openEngine(client);
    await survive("nodes", address, engine, async (prng) => {
      const node = prng.pick(cluster.nodes);
      await node.process.kill();
      node.process.start();
    });
    await engine.close();
    await client.close();
    await cluster.close();
  }, 1_200_000);
});
