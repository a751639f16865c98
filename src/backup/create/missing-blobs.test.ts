import { expect, test } from "vitest";
import { BLOB_BYTES_MAX } from "../../storage/blobs/blob-format.ts";
import { MissingBlobs } from "./missing-blobs.ts";

const idOf = (i: number) => ({ session: 2 ** 40 + (i % 7), counter: 2 ** 33 - i });
const noPause = (): Promise<void> => Promise.resolve();

test("each blob that is not deleted is in one batch, in order, with its longest reference", async () => {
  const missing = new MissingBlobs();
  const numbers = Array.from({ length: 25_000 }, (_, i) => i);
  for (const bytesMin of [2, 3, 1]) for (const i of numbers) missing.add({ ...idOf(i), bytesMin, isShared: false });
  for (const i of numbers) if (i % 5 === 0) missing.delete(idOf(i));
  const batches = await missing.takeBatches(1e9, noPause);
  expect(batches.map(({ bytes }) => bytes)).toEqual(Array.from({ length: 20 }, () => 3_000));
  const expected = numbers.filter((i) => i % 5 !== 0).map((i) => ({ ...idOf(i), bytesMin: 3, isShared: false }));
  expect(batches.flatMap(({ ids }) => missing.blobsOf(ids))).toEqual(expected);
});

test("a shared blob counts with the largest size that it can have", async () => {
  const missing = new MissingBlobs();
  for (let i = 0; i < 5; i++) missing.add({ ...idOf(i), bytesMin: 10, isShared: true });
  const batches = await missing.takeBatches(2 * BLOB_BYTES_MAX, noPause);
  expect(batches.map(({ bytes }) => bytes)).toEqual([20, 20, 10]);
});
