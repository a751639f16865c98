/**
 * One process of `npm run bench tx`: a node embedded in an application, with clients in the same process. It gets
 * requests from its parent, and responds to each.
 */
import { existsSync } from "node:fs";
import type { InitialMember } from "../../src/config/node-config.ts";
import { encodeKey, type Key } from "../../src/database/database-key.ts";
import type { TxnJob, TxnMeasure, TxnRequest } from "./txn-jobs.ts";

/** The package's bundle if it is built, because that is what applications run. */
const built = new URL("../../dist/bundle/althing.js", import.meta.url);
const { start } = (await import(
  existsSync(built) ? built.href : "../../src/althing.ts"
)) as typeof import("../../src/althing.ts");

const KEY_BYTES_MAX = 1_024;
const VALUE = "é".repeat(127); // 256 bytes with its quotes

const [id = "1", dir = "", members = "[]"] = process.argv.slice(2);
const list = JSON.parse(members) as readonly InitialMember[]; // from the parent process
const peerListen = list.find((member) => member.id === Number(id))?.address ?? "";
const node = await start({ dir, cluster: { id: Number(id), peerListen, members: list } });

const firstPart = (tablet: number): string => `t${tablet}`;

/** What a client does in its `i`th transaction, counted over all clients. */
function transactionOf(job: TxnJob): (i: number) => Promise<unknown> {
  const { db } = node;
  const key = (tablet: number, i: number): Key => [firstPart(tablet), i % job.keys];
  const tablets = Array.from({ length: job.tablets }, (_, tablet) => tablet);
  switch (job.type) {
    case "write":
      if (job.tablets === 1) return (i) => db.put(key(0, i), VALUE);
      return (i) =>
        db.transaction((tx) => {
          for (const tablet of tablets) tx.put(key(tablet, i), VALUE);
        });
    case "adjacent":
      return (i) =>
        db.transaction((tx) => {
          for (const k of tablets) tx.put([firstPart(0), k, i % job.keys], VALUE);
        });
    case "snapshot":
      return (i) => {
        const keys = Array.from({ length: 10 }, (_, k) => key(k % job.tablets, i * 10 + k));
        return db.snapshot((snapshot) => snapshot.getMany(keys));
      };
    case "counter":
      return () =>
        db.transaction(async (tx) => {
          tx.put("counter", ((await tx.get<number>("counter")) ?? 0) + 1);
        });
    case "locked-counter":
      return () =>
        db.transaction(async (tx) => {
          tx.put("counter", ((await tx.get<number>("counter", { lock: "update" })) ?? 0) + 1);
        });
    case "updated-counter":
      return () => db.update<number>("counter", (count = 0) => count + 1);
  }
}

async function measure(job: TxnJob): Promise<TxnMeasure> {
  const latenciesMs: number[] = [];
  const transaction = transactionOf(job);
  const beganMs = performance.now();
  const endMs = beganMs + job.seconds * 1_000;
  let next = 0;
  const client = async (): Promise<void> => {
    for (let nowMs = performance.now(); nowMs < endMs;) {
      await transaction(next++);
      const doneMs = performance.now();
      latenciesMs.push(doneMs - nowMs);
      nowMs = doneMs;
    }
  };
  await Promise.all(Array.from({ length: job.clients }, client));
  const seconds = (performance.now() - beganMs) / 1_000;
  latenciesMs.sort((a, b) => a - b);
  const at = (share: number): number => latenciesMs[Math.floor(share * (latenciesMs.length - 1))] ?? 0;
  return { count: latenciesMs.length, perSecond: latenciesMs.length / seconds, p50Ms: at(0.5), p99Ms: at(0.99) };
}

/** Creates a tablet for each first part of the keys. */
async function prepare(tablets: number): Promise<number> {
  for (let tablet = 0; tablet < tablets; tablet++) {
    await node.db.put([firstPart(tablet), 0], VALUE);
    const last = (await node.keyspace.tablets()).at(-1);
    if (tablet === 0 || last === undefined) continue;
    await node.keyspace.split(last.tablet, encodeKey("split", [firstPart(tablet)], KEY_BYTES_MAX));
  }
  return (await node.keyspace.tablets()).length;
}

async function handle(request: TxnRequest): Promise<unknown> {
  switch (request.type) {
    case "prepare":
      return await prepare(request.tablets);
    case "leaders":
      return (await node.keyspace.tablets()).map(({ leading }) => leading?.node ?? 0);
    case "count":
      return (await node.db.get("counter")) ?? 0;
    case "stop":
      return await node.close();
    case "write":
    case "adjacent":
    case "snapshot":
    case "counter":
    case "locked-counter":
    case "updated-counter":
      return await measure(request);
  }
}

process.on("message", (request: TxnRequest) => {
  handle(request).then(
    (result) => {
      process.send?.({ result });
      if (request.type === "stop") process.disconnect?.(); // nothing else keeps the process alive
    },
    (error: unknown) => process.send?.({ error: error instanceof Error ? error.message : String(error) }),
  );
});
process.on("disconnect", () => process.exit(0)); // the parent has ended
process.send?.({ result: "ready" });
