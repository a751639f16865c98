/**
 * `npm run bench <name> [flags]`: the benchmarks. They give numbers to compare. They are not tests:
 * none fails because it is slow.
 */
import { mkdirSync } from "node:fs";

const benches: Readonly<Record<string, (args: readonly string[]) => Promise<void>>> = {
  kv: async (args) => {
    const { benchKv } = await import("./kv.ts");
    await benchKv(args);
  },
  fs: async (args) => {
    const { benchFs } = await import("./fs.ts");
    await benchFs(args);
  },
  compare: async (args) => {
    const { benchCompare } = await import("./compare.ts");
    await benchCompare(args);
  },
  steadiness: async (args) => {
    const { benchSteadiness } = await import("./steadiness.ts");
    await benchSteadiness(args);
  },
  interfaces: async (args) => {
    const { benchInterfaces } = await import("./interfaces.ts");
    await benchInterfaces(args);
  },
  idle: async (args) => {
    const { benchIdle } = await import("./idle.ts");
    await benchIdle(args);
  },
  connections: async (args) => {
    const { benchConnections } = await import("./connections.ts");
    await benchConnections(args);
  },
  backup: async (args) => {
    const { benchBackup } = await import("./backup.ts");
    await benchBackup(args);
  },
  snapshot: async (args) => {
    const { benchSnapshot } = await import("./snapshot.ts");
    await benchSnapshot(args);
  },
  consensus: async (args) => {
    const { benchConsensus } = await import("./consensus.ts");
    await benchConsensus(args);
  },
  ring: async (args) => {
    const { benchRing } = await import("./ring.ts");
    await benchRing(args);
  },
  tx: async (args) => {
    const { benchTxn } = await import("./txn.ts");
    await benchTxn(args);
  },
  tm: async (args) => {
    const { benchTm } = await import("./tm.ts");
    await benchTm(args);
  },
  events: async (args) => {
    const { benchEvents } = await import("./events.ts");
    await benchEvents(args);
  },
  embedded: async (args) => {
    const { benchEmbedded } = await import("./embedded.ts");
    await benchEmbedded(args);
  },
  start: async (args) => {
    const { benchStart } = await import("./start.ts");
    await benchStart(args);
  },
  branches: async (args) => {
    const { benchBranches } = await import("./branches.ts");
    await benchBranches(args);
  },
  import: async (args) => {
    const { benchImport } = await import("./import.ts");
    await benchImport(args);
  },
  images: async (args) => {
    const { benchImages } = await import("./images.ts");
    await benchImages(args);
  },
  vectors: async (args) => {
    const { benchVectors } = await import("./vectors.ts");
    await benchVectors(args);
  },
  mapreduce: async (args) => {
    const { benchMapreduce } = await import("./mapreduce.ts");
    await benchMapreduce(args);
  },
  saga: async (args) => {
    const { benchSaga } = await import("./saga.ts");
    await benchSaga(args);
  },
  "saga-sql": async (args) => {
    const { benchSagaSql } = await import("./saga-sql.ts");
    await benchSagaSql(args);
  },
  sleepers: async (args) => {
    const { benchSleepers } = await import("./sleepers.ts");
    await benchSleepers(args);
  },
  sql: async (args) => {
    const { benchSql } = await import("./sql.ts");
    await benchSql(args);
  },
  feed: async (args) => {
    const { benchFeed } = await import("./feed.ts");
    await benchFeed(args);
  },
  console: async (args) => {
    const { benchConsole } = await import("./console.ts");
    await benchConsole(args);
  },
  tls: async (args) => {
    const { benchTls } = await import("./tls.ts");
    await benchTls(args);
  },
  scale: async (args) => {
    const { benchScale } = await import("./scale.ts");
    await benchScale(args);
  },
  sim: async (args) => {
    const { benchSim } = await import("./sim.ts");
    await benchSim(args);
  },
};

// `althing dev` offers TLS, which psql and pgbench would prefer. Only the benchmark `tls` measures it.
process.env["PGSSLMODE"] = "disable";

const [name = "", ...args] = process.argv.slice(2);
const bench = benches[name];
if (bench === undefined) {
  process.stderr.write(
    `Cannot run bench "${name}": there is ${Object.keys(benches).join(", ")}. See bench/README.md\n`,
  );
  process.exitCode = 2;
} else {
  try {
    mkdirSync(new URL("results", import.meta.url), { recursive: true });
    await bench(args);
  } catch (error) {
    process.stderr.write(`${error instanceof Error ? error.message : String(error)}\n`);
    process.exitCode = 1;
  }
}
