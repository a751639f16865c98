/**
 * What `althing backup` asks a port about the contents of files, with blobs in memory. With a real node:
 * `backup/saved-files.test.ts`.
 */
import { once } from "node:events";
import { get, type IncomingMessage } from "node:http";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { AlthingError } from "../../base/errors.ts";
import { RequestSigner } from "../../client/request-signer.ts";
import type { BlobExport } from "../../fs/upkeep/holds.ts";
import { callApi } from "../testing/json-client.ts";
import { S3Rig } from "../testing/s3-rig.ts";
import { BLOBS_PATH, HOLD_PATH } from "./blob-copy.ts";

let holds: number;
let lost: AbortController;
let breaksAfter: number;
let rig: S3Rig;

const blobs: BlobExport = {
  hold: async () => {
    holds++;
    return { lost: lost.signal, end: async () => void holds-- };
  },
  readBlob: async function* ({ session }) {
    if (session !== 7) throw new AlthingError("NOT_FOUND", "Cannot read the blob: no node has it");
    for (let i = 0; i < 3; i++) {
      if (i === breaksAfter) throw new AlthingError("DATA_CORRUPT", "Cannot read the blob: it is damaged");
      yield Buffer.alloc(100_000, i);
    }
  },
};

beforeEach(async () => {
  [holds, lost, breaksAfter] = [0, new AbortController(), 3];
  rig = await S3Rig.open({ blobs });
});
afterEach(() => rig.close());

const answerOf = (path: string): Promise<IncomingMessage> =>
  new Promise((resolve, reject) => {
    get(`${rig.endpoint}${path}`, { agent: false }, resolve).on("error", reject);
  });

test("blob-copy/hold-per-connection: a hold is in force at its first byte, and ends with the client", async () => {
  const answer = await answerOf(HOLD_PATH);
  answer.on("error", () => undefined);
  await once(answer, "data");
  expect(holds).toBe(1);
  answer.destroy();
  await vi.waitFor(() => expect(holds).toBe(0), 20_000);
});

test("blob-copy/hold-per-connection: a client is notified when its hold is lost", async () => {
  const answer = await answerOf(HOLD_PATH);
  await once(answer, "data");
  lost.abort();
  await expect(once(answer, "end")).rejects.toMatchObject({ code: "ECONNRESET" });
});

test("blob-copy/abort-on-failure: a blob is whole, or the connection breaks; a missing one has an error", async () => {
  const pieces: Buffer[] = [];
  for await (const piece of await answerOf(`${BLOBS_PATH}7-41`)) pieces.push(piece as Buffer); // no encoding is set
  expect(Buffer.concat(pieces)).toHaveLength(300_000);
  expect(await callApi(rig.server.address, "GET", "blobs/8-1")).toMatchObject({
    status: 404,
    json: { error: { code: "NOT_FOUND" } },
  });
  breaksAfter = 2;
  const broken = await answerOf(`${BLOBS_PATH}7-41`);
  broken.resume();
  await expect(once(broken, "end")).rejects.toMatchObject({ code: "ECONNRESET" });
});

test("blob-copy/backup-only: a user who is not an administrator may not read all files", async () => {
  const user = await rig.addUser({ name: "ben", isAdmin: false, permissions: [] });
  const statusFor = async (key: typeof user): Promise<number> => {
    const request = { method: "GET", path: `${BLOBS_PATH}7-41`, headers: { host: rig.server.address } };
    const headers = new RequestSigner(key).signed(request);
    return (await callApi(rig.server.address, "GET", "blobs/7-41", "", { headers })).status;
  };
  expect([await statusFor(user), await statusFor(rig.admin)]).toEqual([403, 200]);
});
