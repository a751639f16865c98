/** The scenarios on stored files: the file system itself, placement by consistent hashing, and MapReduce. */

import { createHash } from "node:crypto";
import { writeFile } from "node:fs/promises";
import path from "node:path";
import { tabletRoutes } from "../../api/tablets.ts";
import { hasCode } from "../../base/errors.ts";
import type { Files } from "../../fs/files/files.ts";
import { runJobFile } from "../../jobs/run-job.ts";
import { OPEN_BYTES } from "../../mapreduce/master/plan-splits.ts";
import { withFiles } from "../files/connection.ts";
import { showBytes } from "../show.ts";
import { countWords, type InputFile } from "./input.ts";
import {
  adminClient,
  count,
  differences,
  runWorkload,
  type ScenarioOutcome,
  type Stage,
  until,
  withRetry,
} from "./scenario.ts";

const OBJECTS = 60;
/** Above the size up to which a file is stored in its metadata row, and so has no placement of its own. */
const OBJECT_LENGTH = 8_192;
const MAP_TASKS = 12;
const WORD_COUNT = `import { job, lines, sum, words } from "althing/mapreduce";
export default job({
  name: "word count",
  input: lines(),
  map(line, emit) {
    for (const word of words(line)) emit(word, 1);
  },
  reduce: sum(),
});
`;

export function fileSystem(stage: Stage): Promise<ScenarioOutcome> {
  const { files: input, bytes } = stage.input;
  return withBucket(stage, "files", async (files) => {
    await upload(stage, files, "files", input, () => stage.kill(1, "the node that receives the uploads"));
    return {
      verified: `${input.length} files (${showBytes(bytes)}) read back with a node down; SHA-256 digests match`,
      problems: await verifyContents(stage, files, "files", input),
    };
  });
}

/**
 * Stores objects while the last node is drained, and then adds that node to the ring. With consistent hashing, replicas
 * move only to the new node. With "hash modulo node count", most of them would also move between the old nodes.
 */
export function consistentHashing(stage: Stage): Promise<ScenarioOutcome> {
  const text = stage.input.files.map((file) => file.text).join("");
  const repeated = text.repeat(Math.ceil((OBJECTS * OBJECT_LENGTH) / text.length));
  const objects = Array.from({ length: OBJECTS }, (_, index) => ({
    name: `part-${index}`,
    text: repeated.slice(index * OBJECT_LENGTH, (index + 1) * OBJECT_LENGTH).toWellFormed(),
  }));
  const added = stage.endpoints.length;
  return withBucket(stage, "ring", async (files) => {
    const api = adminClient(stage);
    const placement = (): Promise<(readonly number[])[]> =>
      Promise.all(objects.map(async ({ name }) => (await files.blockLocations(`ring/${name}`))[0]?.nodes ?? []));
    const setDrained = (drained: boolean): Promise<unknown> =>
      withRetry(stage, () => api.call(tabletRoutes.drain, { node: added, drained }));
    const awaitPlacement = async (hasAdded: boolean): Promise<(readonly number[])[]> => {
      const pending = `node ${added} is ${hasAdded ? "not" : "still"} on the ring`;
      await until(stage, pending, async () => (await placement()).flat().includes(added) === hasAdded);
      return await withRetry(stage, placement); // the table may have changed in the middle of the last poll
    };
    await setDrained(true);
    await upload(stage, files, "ring", objects);
    const before = await awaitPlacement(false);
    await setDrained(false);
    const after = await awaitPlacement(true);
    await stage.kill(2, `while replicas move to node ${added}`);
    const moves = after.flatMap((nodes, index) => nodes.filter((node) => before[index]?.includes(node) !== true));
    const total = after.flat().length;
    return {
      verified: `adding node ${added} moved ${moves.length} of ${total} replicas, all to it; every object is intact`,
      problems: [
        ...moves.filter((node) => node !== added).map((node) => `a replica moved to node ${node}`),
        ...(await verifyContents(stage, files, "ring", objects)),
      ],
    };
  });
}

/** The split size that gives about `MAP_TASKS` tasks. The planner adds `OPEN_BYTES` for each further file of a task. */
export const splitBytesFor = (bytes: number, files: number): number =>
  Math.ceil((bytes + (files - 1) * OPEN_BYTES) / MAP_TASKS);

export function mapReduce(stage: Stage): Promise<ScenarioOutcome> {
  const { input, admin, context } = stage;
  return withBucket(stage, "jobs", async (files) => {
    // One numbered file for each input file: a job would skip names that begin with `_` or `.`.
    const numbered = input.files.map(({ text }, index) => ({ name: `${index}.txt`, text }));
    await upload(stage, files, "jobs/input", numbered);
    if (stage.corrupt) await withRetry(stage, () => files.write("jobs/input/0.txt", "corrupt"));
    const program = path.join(stage.cluster.plan.directory, "word-count.mjs");
    await writeFile(program, WORD_COUNT);
    let killing: Promise<void> | undefined;
    await runJobFile(program, {
      input: "jobs/input",
      output: "jobs/counts",
      ...admin,
      where: "nodes",
      partitions: 2,
      splitMb: splitBytesFor(input.bytes, input.files.length) / 2 ** 20,
      signal: context.signal,
      onEvent: (event) => {
        if (event.type !== "progress") return;
        const { map, reduce } = event;
        stage.progress(map.done + reduce.done, map.total + reduce.total, "tasks");
        if (reduce.done < reduce.total) killing ??= stage.kill(1, "a MapReduce worker");
      },
    });
    await killing;
    const actual = new Map<string, number>();
    for (const part of ["part-00000", "part-00001"]) {
      const text = await withRetry(stage, () => files.text(`jobs/counts/${part}`));
      for (const [, word = "", n] of text.matchAll(/^(.+)\t(\d+)$/gm))
        actual.set(word, (actual.get(word) ?? 0) + Number(n));
    }
    const expected = countWords(input.files);
    return {
      verified: `the counts of ${count(expected.size)} different words match a local count`,
      problems: differences(expected, actual),
    };
  });
}

async function withBucket(
  stage: Stage,
  bucket: string,
  work: (files: Files) => Promise<ScenarioOutcome>,
): Promise<ScenarioOutcome> {
  return await withFiles(stage.context, { endpoints: stage.endpoints.join() }, async ({ files }) => {
    await withRetry(stage, () =>
      files.createBucket(bucket).catch((error: unknown) => {
        if (!hasCode(error, "ALREADY_EXISTS")) throw error;
      }),
    );
    return await work(files);
  });
}

function upload(
  stage: Stage,
  files: Files,
  folder: string,
  items: readonly InputFile[],
  midway: () => Promise<void> = () => Promise.resolve(),
): Promise<void> {
  const run = ({ name, text }: InputFile): Promise<unknown> => files.write(`${folder}/${name}`, text);
  return runWorkload(stage, { items, unit: "uploads", concurrency: 8, run, midway });
}

async function verifyContents(
  stage: Stage,
  files: Files,
  bucket: string,
  items: readonly InputFile[],
): Promise<readonly string[]> {
  if (stage.corrupt) await withRetry(stage, () => files.write(`${bucket}/${items[0]?.name}`, "corrupt"));
  const digest = (data: string | Uint8Array): string => createHash("sha256").update(data).digest("hex");
  const actual = new Map<string, string>();
  await runWorkload(stage, {
    items,
    unit: "downloads",
    concurrency: 8,
    run: async ({ name }) => actual.set(name, digest(await files.bytes(`${bucket}/${name}`))),
  });
  return differences(new Map(items.map(({ name, text }) => [name, digest(text)])), actual);
}
