/**
 * How steady a leader stays while clients read, list, hash, back up and delete much on it: whether it keeps its term,
 * and how long the worst small read takes meanwhile.
 *
 * The large requests are made by processes of their own (`etcdctl`, `curl`), because this one would be late itself if
 * it had to take 60 MB.
 */
import { spawn } from "node:child_process";
import { readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { Cluster } from "./cluster.ts";
import { methods, putRequest } from "./etcd-messages.ts";
import { GrpcConnection } from "./grpc-connection.ts";
import { KvClient, type Outcome } from "./kv-client.ts";
import { encodeNested } from "./protobuf-lite.ts";
import { sleep, until } from "./until.ts";

const LARGE = "large/";
const MANY = "many/";
/** As many, for a transaction. */
const MANY_IN_TXN = "many-in-txn/";
const SMALL_KEY = "small";
const PUTS_PER_TXN = 100;
const WRITERS = 8;
const PROBE_PAUSE_MS = 5;
const CALL_MS = 30_000;

export interface Stored {
  /** Rows of 1,000 bytes that are read. */
  readonly largeRows: number;
  /** Small keys that are deleted in one request, and again as many for a transaction. */
  readonly manyKeys: number;
}

/** Something large that a client wants of the leader. */
export interface Disturbance {
  readonly name: string;
  readonly command: (endpoint: string) => readonly string[];
}

const etcdctl = (endpoint: string, ...args: readonly string[]): readonly string[] => [
  "etcdctl",
  `--endpoints=${endpoint}`,
  "--command-timeout=30s",
  ...args,
];
const jsonRange = JSON.stringify({
  key: Buffer.from(LARGE).toString("base64"),
  range_end: Buffer.from("large0").toString("base64"), // the first key after the prefix: "0" follows "/"
});

const jsonDeletion = JSON.stringify({
  success: [
    {
      request_delete_range: {
        key: Buffer.from(MANY_IN_TXN).toString("base64"),
        range_end: Buffer.from("many-in-txn0").toString("base64"),
      },
    },
  ],
});

export const disturbances: readonly Disturbance[] = [
  { name: "range", command: (endpoint) => etcdctl(endpoint, "get", LARGE, "--prefix") },
  {
    name: "sorted range",
    command: (endpoint) => etcdctl(endpoint, "get", LARGE, "--prefix", "--sort-by=VALUE", "--order=DESCEND"),
  },
  { name: "hashkv", command: (endpoint) => etcdctl(endpoint, "endpoint", "hashkv") },
  { name: "snapshot", command: (endpoint) => etcdctl(endpoint, "snapshot", "save", snapshotPath) },
  {
    name: "JSON range",
    command: (endpoint) => ["curl", "-sf", "-o", "/dev/null", "-d", jsonRange, `http://${endpoint}/v3/kv/range`],
  },
  { name: "deletion", command: (endpoint) => etcdctl(endpoint, "del", MANY, "--prefix") },
  {
    name: "deletion in a transaction",
    command: (endpoint) => ["curl", "-sf", "-o", "/dev/null", "-d", jsonDeletion, `http://${endpoint}/v3/kv/txn`],
  },
];

const snapshotPath = join(tmpdir(), `althing-steadiness-${process.pid}.db`);

/** What one disturbance did to small requests. */
export interface Disturbed {
  readonly name: string;
  readonly tookMs: number;
  readonly worstReadMs: number;
  readonly worstLinearizableReadMs: number;
  readonly worstWriteMs: number;
  /** CPU time of the process's first thread: in Althing the one that serves all clients. */
  readonly firstThreadMs: number;
}

export interface Steadiness {
  /** How often the term rose. */
  readonly lostTerms: number;
  readonly disturbed: readonly Disturbed[];
}

/** Writes what will be read and deleted. */
export async function fill(cluster: Cluster, { largeRows, manyKeys }: Stored): Promise<void> {
  const { endpoint } = await until("a leader", 30_000, () => cluster.leader());
  const value = Buffer.alloc(1_000, "v");
  await putAll(endpoint, LARGE, largeRows, (i) => Buffer.concat([Buffer.from(String((i * 7_919) % largeRows)), value]));
  for (const prefix of [MANY, MANY_IN_TXN]) await putAll(endpoint, prefix, manyKeys, () => Buffer.from("x"));
  const client = new KvClient(endpoint);
  await client.put(SMALL_KEY, "x");
  client.close();
}

async function putAll(endpoint: string, prefix: string, count: number, value: (i: number) => Buffer): Promise<void> {
  const connection = new GrpcConnection(endpoint);
  let next = 0;
  const write = async (): Promise<void> => {
    while (next < count) {
      const from = next;
      next += PUTS_PER_TXN;
      const puts = Array.from({ length: Math.min(PUTS_PER_TXN, count - from) }, (_, i) => {
        const key = prefix + String(from + i).padStart(8, "0");
        return encodeNested(2, encodeNested(2, putRequest(key, value(from + i))));
      });
      const result = await connection.unary(methods.txn, Buffer.concat(puts), { timeoutMs: CALL_MS });
      if (result.type !== "answered" || result.status !== 0) {
        throw new Error(`Cannot fill the cluster: ${JSON.stringify(result)}`);
      }
    }
  };
  await Promise.all(Array.from({ length: WRITERS }, write));
  connection.close();
}

/** Runs the disturbances one after the other on the node that leads now. */
export async function measureSteadiness(
  cluster: Cluster,
  which: readonly Disturbance[] = disturbances,
): Promise<Steadiness> {
  const leader = await until("a leader", 30_000, () => cluster.leader());
  const before = await until("a status", 30_000, () => leader.status());
  const disturbed: Disturbed[] = [];
  try {
    for (const { name, command } of which) {
      const probes = [
        new Probe(leader.endpoint, (client) => client.get(SMALL_KEY, { serializable: true })),
        new Probe(leader.endpoint, (client) => client.get(SMALL_KEY)),
        new Probe(leader.endpoint, (client) => client.put(SMALL_KEY, "x")),
      ];
      await sleep(100); // connections are dialled
      const sinceMs = performance.now();
      const beforeMs = firstThreadMs(leader.process.pid);
      try {
        await run(command(leader.endpoint));
      } finally {
        const tookMs = performance.now() - sinceMs;
        await sleep(50); // what was late because of the command ends now
        const worst = await Promise.all(probes.map((probe) => probe.stop()));
        const [worstReadMs = 0, worstLinearizableReadMs = 0, worstWriteMs = 0] = worst; // one for each probe
        const usedMs = firstThreadMs(leader.process.pid) - beforeMs;
        disturbed.push({ name, tookMs, worstReadMs, worstLinearizableReadMs, worstWriteMs, firstThreadMs: usedMs });
      }
    }
  } finally {
    rmSync(snapshotPath, { force: true });
  }
  const after = await until("a status", 30_000, () => leader.status());
  return { lostTerms: Number(after.raftTerm - before.raftTerm), disturbed };
}

/** The first number is nanoseconds on a CPU. */
function firstThreadMs(pid: number | undefined): number {
  return Number(readFileSync(`/proc/${pid}/task/${pid}/schedstat`, "utf8").split(" ")[0]) / 1e6;
}

/** Makes one small call again and again. */
class Probe {
  readonly #client: KvClient;
  readonly #done: Promise<number>;
  #isStopping = false;

  constructor(endpoint: string, call: (client: KvClient) => Promise<Outcome<unknown>>) {
    this.#client = new KvClient(endpoint, { timeoutMs: CALL_MS });
    this.#done = this.#run(() => call(this.#client));
    this.#done.catch(() => undefined); // heard of in stop()
  }

  /** The longest that a call took, in milliseconds. */
  async stop(): Promise<number> {
    this.#isStopping = true;
    try {
      return await this.#done;
    } finally {
      this.#client.close();
    }
  }

  async #run(call: () => Promise<Outcome<unknown>>): Promise<number> {
    await call(); // dials
    let worstMs = 0;
    while (!this.#isStopping) {
      const sinceMs = performance.now();
      const outcome = await call();
      if (outcome.type !== "done") throw new Error(`Cannot read or write a small key: ${outcome.reason}`);
      worstMs = Math.max(worstMs, performance.now() - sinceMs);
      await sleep(PROBE_PAUSE_MS);
    }
    return worstMs;
  }
}

async function run([file = "", ...args]: readonly string[]): Promise<void> {
  const child = spawn(file, args, { stdio: ["ignore", "ignore", "pipe"], env: { ...process.env, ETCDCTL_API: "3" } });
  let said = "";
  child.stderr.on("data", (chunk: Buffer) => (said += chunk.toString().slice(0, 1_000)));
  const code = await new Promise<number | null>((resolve, reject) => {
    child.on("error", reject);
    child.on("close", resolve);
  });
  if (code !== 0) throw new Error(`Cannot run ${file} ${args.join(" ")}: it ended with ${code}\n${said}`);
}
