/** What a node sends for a blob, over a network that delivers immediately. */
import { expect, test } from "vitest";
import { incarnation, nodeId } from "../../base/ids.ts";
import { Semaphore } from "../../base/semaphore.ts";
import { PeerCalls } from "../../group/peers/node-calls.ts";
import { Peers } from "../../group/peers/peers.ts";
import { StreamKind } from "../../group/streams/peer-streams.ts";
import { enrolled } from "../../group/testing/test-enrolment.ts";
import { FakeNetwork, FakeObserver, fakeKernels, fakeRandom } from "../../sim/testing/fake-ports.ts";
import { ManualClock } from "../../sim/testing/manual-clock.ts";
import { BLOCK_BYTES } from "../../storage/blobs/blob-format.ts";
import { streamHeader } from "./blob-wire.ts";
import type { LocalBlobs } from "./local-blobs.ts";
import { PeerBlobs, type PeerBlobsOptions } from "./peer-blobs.ts";

test("a streamed blob carries its checksums", async () => {
  const clock = new ManualClock();
  const network = new FakeNetwork();
  const start = async (id: number) => {
    const peers = new Peers(
      { clock, network, observer: new FakeObserver(), kernels: fakeKernels, random: fakeRandom(id) },
      {
        clusterId: 9,
        nodeId: nodeId(id),
        incarnation: incarnation(100 * id),
        consensus: "raft",
        enrolment: enrolled,
      },
    );
    await peers.listen(`n${id}`);
    return { peers, calls: new PeerCalls({ peers, clock, nodeId: nodeId(id), callTimeoutMs: 1_000 }) };
  };
  const one = await start(1);
  const others = [
    { id: nodeId(2), ...(await start(2)) },
    { id: nodeId(3), ...(await start(3)) },
  ];
  one.peers.setPeers([1, 2, 3].map((id) => ({ id: nodeId(id), address: `n${id}`, incarnation: 0 })));
  await clock.advance(100);
  const checksums: (readonly number[] | undefined)[] = [];
  const blobs = new PeerBlobs({
    self: nodeId(1),
    local: {} as LocalBlobs, // only others get blobs here
    calls: one.calls,
    features: { isActive: () => true },
    isConnected: (node) => one.peers.isConnected(node),
    services: () => {
      throw new Error("not called");
    },
  });
  const page = new Uint8Array(64 * 1024);
  const blob = { id: { session: 1, counter: 1 }, slot: 0, parts: [page, page], checksums: [7, 7] };
  for (const { id, calls } of others) {
    calls.onStream(StreamKind.blobs, (_, reader) => {
      checksums.push(streamHeader.decode(reader.header).checksums);
      reader.abort("DISK_FULL it was only asked");
    });
    const put = blobs.put(id, blob, new AbortController().signal).catch((error: unknown) => String(error));
    await clock.advance(10);
    expect(await put).toContain("it was only asked");
  }
  expect(checksums).toEqual([
    [7, 7],
    [7, 7],
  ]);
});

test("blob-write/slow-node a put that is queued for this node's stalled disk can be aborted", async () => {
  const disk = Promise.withResolvers<void>();
  const started: number[] = [];
  const write: LocalBlobs["put"] = ({ id }) => {
    started.push(id.counter);
    return disk.promise;
  };
  const self = nodeId(1);
  const local = { memory: new Semaphore(10 * BLOCK_BYTES), put: write } as LocalBlobs;
  const blobs = new PeerBlobs({ self, local } as PeerBlobsOptions); // no other node is called
  const controller = new AbortController();
  const put = (counter: number, pages: number, signal = controller.signal): Promise<void> =>
    blobs.put(self, { id: { session: 1, counter }, slot: 0, parts: [new Uint8Array(pages * BLOCK_BYTES)] }, signal);
  const [writing, queued, next] = [put(1, 8), put(2, 8), put(3, 2, new AbortController().signal)];
  controller.abort();
  await expect(queued).rejects.toMatchObject({ code: "ABORTED" });
  await expect(put(4, 8)).rejects.toMatchObject({ code: "ABORTED" });
  expect(started).toEqual([1, 3]);
  disk.resolve();
  await Promise.all([writing, next]);
  expect(local.memory.acquire(10 * BLOCK_BYTES)).toBeUndefined();
});

test("blob-write/slow-node small blobs that wait for this node's disk count as the pages that they keep", async () => {
  const self = nodeId(1);
  const write: LocalBlobs["put"] = () => new Promise(() => undefined);
  const local = { memory: new Semaphore(BLOCK_BYTES), put: write } as LocalBlobs;
  const blobs = new PeerBlobs({ self, local } as PeerBlobsOptions); // no other node is called
  const blob = { id: { session: 1, counter: 1 }, slot: 0, parts: [new Uint8Array(5_000)] };
  void blobs.put(self, blob, new AbortController().signal);
  await expect(blobs.put(self, blob, AbortSignal.abort())).rejects.toMatchObject({ code: "ABORTED" });
});
