/** One fuzz target for each entrance. */
import type { TargetSource } from "./lib/engine.ts";

export const targets: Readonly<Record<string, TargetSource>> = {
  listener: { module: import.meta.resolve("./targets/listener.ts"), name: "listener" },
  "pg-startup": { module: import.meta.resolve("./targets/pg.ts"), name: "startups" },
  "pg-messages": { module: import.meta.resolve("./targets/pg.ts"), name: "messages" },
  "sql-statements": { module: import.meta.resolve("./targets/sql.ts"), name: "statements" },
  "sql-values": { module: import.meta.resolve("./targets/sql.ts"), name: "values" },
  "sql-catalog": { module: import.meta.resolve("./targets/sql-catalog.ts"), name: "catalog" },
  grpc: { module: import.meta.resolve("./targets/etcd.ts"), name: "grpc" },
  "etcd-json": { module: import.meta.resolve("./targets/etcd.ts"), name: "gateway" },
  s3: { module: import.meta.resolve("./targets/s3.ts"), name: "s3" },
  "http-api": { module: import.meta.resolve("./targets/http-api.ts"), name: "api" },
  "client-calls": { module: import.meta.resolve("./targets/http-api.ts"), name: "calls" },
  peers: {
    module: import.meta.resolve("./targets/peers.ts"),
    name: "peers",
    // Consensus does not tolerate Byzantine members. A node stops if one of them contradicts what it knows.
    mayStop: {
      input: /^member: consensus /,
      error: /^uncaught AssertionError: (raft\/(one-vote-per-term|keep-committed)|log matching)/,
    },
  },
  fuse: { module: import.meta.resolve("./targets/fuse.ts"), name: "fuse" },
  "tx-participant": { module: import.meta.resolve("./targets/participants.ts"), name: "twoPhaseCommit" },
  "saga-participant": { module: import.meta.resolve("./targets/participants.ts"), name: "saga" },
  config: { module: import.meta.resolve("./targets/config.ts"), name: "config" },
  backup: { module: import.meta.resolve("./targets/backups.ts"), name: "backup" },
  "etcd-snapshot": { module: import.meta.resolve("./targets/backups.ts"), name: "etcdSnapshot" },
  parquet: { module: import.meta.resolve("./targets/files.ts"), name: "parquet" },
  "csv-jsonl": { module: import.meta.resolve("./targets/files.ts"), name: "text" },
  bzip2: { module: import.meta.resolve("./targets/files.ts"), name: "bzip2" },
};
