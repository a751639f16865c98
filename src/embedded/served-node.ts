/**
 * The thread of a node: opens the node, and serves the calls of the application's thread.
 * Leaves  the other side to `node-thread.ts`, and the node itself to `server/server.ts`.
 */
import { parentPort, workerData } from "node:worker_threads";
import { assert } from "../base/assert.ts";
import { EMPTY_BYTES } from "../base/bytes.ts";
import { useWriteGate, type WriteGate } from "../host/lmdb/write-gate.ts";
import { noopObserver, type Observer } from "../ports/observer.ts";
import { type CallHandler, type CallHandlers, CallServer } from "./call-port.ts";
import { type EmbeddedOptions, type EmbeddedServer, openEmbeddedServer } from "./embedded-server.ts";
import { encodeData } from "./error-wire.ts";
import { EventQueue } from "./event-calls.ts";
import { type NodeCallName, nodeCallNames } from "./node-calls.ts";
import { type OpenedNode, openedNodeOf, serveCalls } from "./node-handlers.ts";

export interface ThreadOptions {
  readonly server: Omit<EmbeddedOptions, "observer">;
  readonly isObserved: boolean;
  readonly writes: WriteGate;
}

export function serveNode(): void {
  const port = parentPort;
  assert(port !== null, "this file runs as a worker thread");
  const { server: options, isObserved, writes } = workerData as ThreadOptions; // set by `node-thread.ts`
  useWriteGate(writes);
  const events = new EventQueue();
  const observer = isObserved ? events : noopObserver;
  const opening = openEmbeddedServer({ ...options, observer });
  opening.catch(() => events.close()); // `open` reports the error
  const handlers: Partial<Record<NodeCallName, CallHandler>> = {
    open: (_, call) => {
      opening.then((opened) => {
        Object.assign(handlers, handlersOf(opened, events, observer)); // the application calls them after this response
        call.respond(encodeData({ ...openedNodeOf(opened.server), ticket: opened.ticket } satisfies OpenedNode));
      }, call.fail);
    },
    events: (_, call) => events.take(call),
  };
  new CallServer(port, nodeCallNames, handlers);
}

function handlersOf(
  { server, image, close }: EmbeddedServer,
  events: EventQueue,
  observer: Observer,
): CallHandlers<Exclude<NodeCallName, "open" | "events">> {
  const served = serveCalls(server, observer);
  return {
    ...served.handlers,
    failed: (_, call) => void server.failed.then(call.fail),
    image: (_, call) => void image().then(call.respond, call.fail),
    close: (_, call) => {
      served
        .end()
        .then(close)
        .finally(() => events.close())
        .then(() => call.respond(EMPTY_BYTES), call.fail);
    },
  };
}
