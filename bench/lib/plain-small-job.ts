/**
 * The lower bound for the small job: a process that was started in advance, and makes only the requests that a durable
 * job needs. It has no worker, sandbox, permissions or polls. It tells when it is ready, and again when it is done.
 */
import type { Client } from "../../src/client.ts";

export interface PlainJob {
  readonly input: string;
  readonly output: string;
  readonly bytes: number;
  readonly maps: number;
}

async function runJob({ db, files }: Client, { input, output, bytes, maps }: PlainJob): Promise<void> {
  const staging = `${output}-staging`;
  const record = (step: string): Promise<void> =>
    db.transaction(async (tx) => {
      await tx.get([output]); // the fence
      tx.put([output], step);
    });
  await Promise.all([files.stat(input), files.write(`${staging}/program`, "program")]);
  await record("submitted");
  await record("claimed");
  await Promise.all([files.text(`${staging}/program`), record("planned")]);
  const pieces: Uint8Array[] = [];
  let logged = Promise.resolve();
  for (let map = 0; map < maps; map++) {
    const [from = 0, to = 0] = [map, map + 1].map((cut) => Math.floor((bytes * cut) / maps));
    pieces.push(await files.bytes(input, { from, to }));
    logged = logged.then(() => record(`map ${map}`));
  }
  await logged;
  const lines = Buffer.concat(pieces).toString().trimEnd().split("\n");
  const groups = Map.groupBy(lines, (line) => line.slice(line.indexOf("\t") + 1));
  const counts = [...groups].map(([key, { length }]) => `${key}\t${length}\n`).sort();
  await files.write(`${staging}/part/part-00000`, counts.join(""));
  await record("publishing");
  await files.rename(`${staging}/part/`, `${output}/`);
  await files.remove(`${staging}/`, { recursive: true });
  await record("done");
}

const published = new URL("../../dist/bundle/client.js", import.meta.url);
const { connect } = (await import(published.href)) as typeof import("../../src/client.ts");
const client = await connect(process.argv.slice(2));
process.once("message", (job: PlainJob) => void runJob(client, job).then(() => process.send?.("done")));
process.send?.("ready");
