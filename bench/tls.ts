/**
 * `npm run bench tls`: the throughput of three loads over TLS, relative to plaintext on the same cluster and port. The
 * rounds alternate, so that other load on the machine affects both alike. See `README.md`.
 */
import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { parseArgs, promisify } from "node:util";
import { connect } from "../src/client.ts";
import { readLocalAuthority } from "../src/host/tls/local-authority.ts";
import { methods, putRequest } from "../test/e2e/lib/etcd-messages.ts";
import { frame } from "../test/e2e/lib/grpc-connection.ts";
import { KvClient } from "../test/e2e/lib/kv-client.ts";
import { runH2load } from "./lib/h2load.ts";
import { VALUE_BYTES } from "./lib/kv-load.ts";
import { startAlthing } from "./lib/sql-servers.ts";
import { cpuMsOfSystem, type System } from "./lib/sql-system.ts";
import { median } from "./lib/stats.ts";

const exec = promisify(execFile);
const MIB = 1024 * 1024;

interface Site {
  readonly system: System;
  readonly caFile: string;
  /** Multiplies the amount of work. */
  readonly size: number;
}

interface Load {
  readonly name: string;
  readonly unit: string;
  /** The lowest acceptable ratio of TLS to plaintext. */
  readonly target: number;
  /** Returns the units of work that were done, and their rate per second. Fails unless all of it was done. */
  run(usesTls: boolean): Promise<{ readonly units: number; readonly rate: number }>;
}

export async function benchTls(args: readonly string[]): Promise<void> {
  const { values } = parseArgs({
    args: [...args],
    options: {
      nodes: { type: "string", default: "3" },
      rounds: { type: "string", default: "5" },
      size: { type: "string", default: "1" },
    },
  });
  const parent = mkdtempSync(join(tmpdir(), "althing-bench-tls-"));
  const system = await startAlthing(Number(values.nodes), parent);
  try {
    const site = { system, caFile: join(parent, "ca.crt"), size: Number(values.size) };
    writeFileSync(site.caFile, readLocalAuthority().certificate.toString());
    print(["Load", "Plaintext", "TLS", "Ratio", "Target", "Server CPU, TLS ÷ plaintext"]);
    print(["---", "--:", "--:", "--:", "--:", "--:"]);
    for (const load of [puts(site), await selects(site), await largeGet(site)])
      await compare(system, load, Number(values.rounds));
  } finally {
    await system.close();
    rmSync(parent, { recursive: true });
  }
}

const print = (cells: readonly string[]): void => void process.stdout.write(`| ${cells.join(" | ")} |\n`);

async function compare(system: System, load: Load, rounds: number): Promise<void> {
  const results: { readonly usesTls: boolean; readonly rate: number; readonly cpu: number }[] = [];
  for (let round = 0; round <= rounds; round++) {
    for (const usesTls of round % 2 === 0 ? [false, true] : [true, false]) {
      const before = cpuMsOfSystem(system);
      const { units, rate } = await load.run(usesTls);
      if (round > 0) results.push({ usesTls, rate, cpu: (cpuMsOfSystem(system) - before) / units }); // after a warm-up
    }
  }
  const of = (usesTls: boolean, field: "rate" | "cpu"): number =>
    median(results.filter((one) => one.usesTls === usesTls).map((one) => one[field]));
  const rates = [false, true].map((usesTls) => `${Math.round(of(usesTls, "rate"))} ${load.unit}/s`);
  const ratio = (field: "rate" | "cpu"): string => (of(true, field) / of(false, field)).toFixed(2);
  print([load.name, ...rates, ratio("rate"), `≥ ${load.target}`, ratio("cpu")]);
}

function puts({ system, size }: Site): Load {
  const endpoint = `127.0.0.1:${system.port}`;
  const requests = Math.ceil(60_000 * size);
  let round = 0;
  return {
    ...{ name: "puts, 8×32", unit: "puts", target: 0.85 },
    async run(usesTls) {
      const key = `tls-${++round}`;
      const body = frame(putRequest(key, Buffer.alloc(VALUE_BYTES)));
      const report = await runH2load({
        endpoint,
        usesTls,
        method: methods.put,
        body,
        clients: 8,
        streams: 32,
        requests,
      });
      const kv = new KvClient(endpoint);
      const stored = await kv.get(key).finally(() => kv.close());
      if (stored.type !== "done" || stored.value?.version !== BigInt(requests))
        throw new Error(`Cannot use the run: ${key} does not have ${requests} versions`);
      return { units: requests, rate: report.requestsPerSecond };
    },
  };
}

async function selects({ system, caFile, size }: Site): Promise<Load> {
  const pgbench = (usesTls: boolean, ...flags: readonly string[]) => {
    const tls = usesTls ? `sslmode=verify-full sslrootcert=${caFile}` : "sslmode=disable";
    return exec("pgbench", [...flags, `host=127.0.0.1 port=${system.port} user=althing dbname=althing ${tls}`]);
  };
  await pgbench(false, "-i", "-q");
  const each = Math.ceil(5_000 * size);
  return {
    ...{ name: "point selects, 8 sessions", unit: "selects", target: 0.65 },
    async run(usesTls) {
      const { stdout } = await pgbench(usesTls, "-n", "-S", "-M", "prepared", "-c", "8", "-t", String(each));
      if (!stdout.includes(`processed: ${8 * each}/${8 * each}`)) throw new Error(`Cannot use the run:\n${stdout}`);
      return { units: 8 * each, rate: Number(/^tps = ([\d.]+)/m.exec(stdout)?.[1]) };
    },
  };
}

async function largeGet({ system, caFile, size }: Site): Promise<Load> {
  await using client = await connect(`127.0.0.1:${system.port}`);
  await client.files.createBucket("bench");
  await client.files.write("bench/large", randomBytes(64 * MIB));
  const times = Math.ceil(8 * size);
  return {
    ...{ name: "GET of 64 MiB", unit: "MiB", target: 0.6 },
    async run(usesTls) {
      const url = `${usesTls ? "https" : "http"}://127.0.0.1:${system.port}/_althing/v1/files/bench/large`;
      const transfers = Array.from({ length: times }, () => ["-o", "/dev/null", url]).flat();
      const { stdout } = await exec("curl", [
        "-sSf",
        "--cacert",
        caFile,
        "-w",
        "%{size_download} %{time_total}\n",
        ...transfers,
      ]);
      const lines = stdout
        .trim()
        .split("\n")
        .map((line) => line.split(" ").map(Number));
      if (lines.some(([bytes]) => bytes !== 64 * MIB)) throw new Error(`Cannot use the run:\n${stdout}`);
      return { units: 64 * times, rate: (64 * times) / lines.reduce((sum, [, seconds = 0]) => sum + seconds, 0) };
    },
  };
}
