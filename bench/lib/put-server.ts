/** A stand-alone server for `etcdserverpb.KV/Put`, with the listener and the gRPC server of a node, and nothing else. */
import { Ledger } from "../../src/base/ledger.ts";
import { NodeClock } from "../../src/host/node-clock.ts";
import { noopObserver } from "../../src/ports/observer.ts";
import { GrpcServer } from "../../src/protocols/grpc/grpc-server.ts";
import { Listener } from "../../src/protocols/listener.ts";
import { testBudget } from "../../src/protocols/testing/test-budget.ts";
import { FRAME_HEADROOM } from "../../src/wire/grpc.ts";

/** As long as the PutResponse of a cluster: a header with cluster id, member id, revision and term. */
const answer = Buffer.concat([Buffer.alloc(FRAME_HEADROOM), Buffer.alloc(22, 0x08)]);

/** `request` is valid only during the call of `put`. */
export async function servePuts(port: number, put: (request: Uint8Array, reply: () => void) => void): Promise<void> {
  const server = new GrpcServer({
    services: {
      "etcdserverpb.KV": {
        Put: { type: "unary", handle: (request, call) => put(request, () => call.replyFramed(answer)) },
      },
    },
    observer: noopObserver,
    messageBytesMax: 2_097_152,
    streamsPerConnectionMax: 1_000,
    ...testBudget(),
  });
  await Listener.open({
    address: `127.0.0.1:${port}`,
    connectionsMax: 1_000,
    ledger: new Ledger(new NodeClock()),
    observer: noopObserver,
    http1: (socket) => socket.destroy(),
    http2: (socket) => server.take(socket),
  });
}
