/**
 * The application's side of a node in a worker thread. An application that blocks its event loop does not delay the
 * node's heartbeats, so the cluster does not replace a healthy leader.
 * Owns    the thread, and the errors that the application gets when it ends.
 * Leaves  the other side to `served-node.ts`.
 *
 * node-thread/exit-fails-calls. When the thread ends without `close`, every open call fails, and `failed` resolves with
 *     the reason.
 * node-thread/close-waits-for-exit. `close` resolves when the node has closed its files and the thread has exited.
 */
import type { Worker } from "node:worker_threads";
import { EMPTY_BYTES } from "../base/bytes.ts";
import { Deferred } from "../base/deferred.ts";
import { AlthingError, hasCode, messageOf } from "../base/errors.ts";
import { Files } from "../fs/files/files.ts";
import { attemptScope } from "../host/attempt-scope.ts";
import { closeWriteGate, type WriteGate } from "../host/lmdb/write-gate.ts";
import { NodeClock } from "../host/node-clock.ts";
import { nodeKernels } from "../host/node-kernels.ts";
import { NodeRandom } from "../host/node-random.ts";
import type { AlthingNodeStatus } from "../node/node.ts";
import type { Observer } from "../ports/observer.ts";
import type { TransactionService } from "../txn/transaction-service.ts";
import { BranchPort } from "./branch-calls.ts";
import { type DataOptions, databaseOver } from "./called-database.ts";
import { CallClient, type PortCaller } from "./call-port.ts";
import { decodeData, encodeData } from "./error-wire.ts";
import { etcdClient } from "./etcd-calls.ts";
import { forwardEvents } from "./event-calls.ts";
import { fileClient } from "./file-calls.ts";
import { embeddedHandles, inodeClient } from "./inode-calls.ts";
import { type NodeCallName, nodeCallNames } from "./node-calls.ts";
import type { OpenedNode } from "./node-handlers.ts";
import type { NodeWorker } from "./node-worker.ts";
import { pgClient } from "./pg-calls.ts";
import type { CoordinationServices, EmbeddedData, NodeServices } from "./services.ts";
import { sqlClient } from "./sql-calls.ts";
import { StartGate } from "./start-gate.ts";
import { StreamClient } from "./stream-calls.ts";
import { WatchClient } from "./watch-calls.ts";

/** `observer` is called in this thread. Fails as `openServer` does. */
export async function openNodeThread(started: NodeWorker, observer: Observer | undefined): Promise<NodeServices> {
  const thread = new NodeThread(started, observer);
  try {
    return thread.services(decodeData<OpenedNode>(await thread.port.call("open", EMPTY_BYTES)));
  } catch (error) {
    await thread.end();
    throw exitReasonOf(error);
  }
}

class NodeThread {
  readonly port: CallClient<NodeCallName>;
  readonly #streams: StreamClient;
  readonly #gate: StartGate;
  readonly #id: number;
  readonly #worker: Worker;
  readonly #observer: Observer | undefined;
  readonly #writes: WriteGate;
  readonly #eventsForwarded: Promise<void>;
  readonly #failed = new Deferred<unknown>();
  readonly #exited = new Deferred<void>();
  #state: "running" | "closing" | "ended" = "running";

  constructor({ worker, options, failed, exited }: NodeWorker, observer: Observer | undefined) {
    this.#id = options.server.node.id;
    this.#gate = new StartGate(options.server.node);
    this.#writes = options.writes;
    this.#observer = observer;
    this.#worker = worker;
    this.port = new CallClient(this.#worker, nodeCallNames);
    this.#streams = new StreamClient(this.port);
    void failed.then((error) => this.#onExit(error));
    void exited.then((code) => {
      this.#onExit(new Error(`it has exited with code ${code}`));
      this.#exited.resolve();
    });
    this.#eventsForwarded = observer === undefined ? Promise.resolve() : forwardEvents(this.port, observer);
  }

  services({ address, guestPassword, limits, ticket }: OpenedNode): NodeServices {
    this.port.call("failed", EMPTY_BYTES).catch((reason: unknown) => {
      if (this.#state === "running") this.#failed.resolve(reason);
    });
    return this.#gate.services({
      address,
      guestPassword,
      ticket,
      failed: this.#failed.promise,
      coordination: this.#coordination(),
      ...dataOver(this.port, this.#streams, limits, { gate: this.#gate }),
      branchAdmin: async (call) => decodeData(await this.port.call("branchAdmin", encodeData(call))),
      branch: (identity) => {
        const port = new BranchPort<NodeCallName>(this.port, identity);
        return {
          ...dataOver(port, new StreamClient(port), limits, { branch: identity.name }),
          close: () => port.close(),
        };
      },
      keyspace: async (call) => decodeData(await this.port.call("keyspace", encodeData(call))),
      image: async () => (await this.port.call("image", EMPTY_BYTES)).slice(), // a part of a batch
      status: async () => decodeData<AlthingNodeStatus>(await this.port.call("status", EMPTY_BYTES)),
      close: () => this.#close(),
    });
  }

  /** node-thread/close-waits-for-exit. The node has closed its files, or has not opened them. */
  async end(): Promise<void> {
    await this.#eventsForwarded;
    this.#state = "ended";
    const closed = new AlthingError("CLOSED", "Cannot call the node: it was closed");
    this.port.close(outcomeUnknown(closed), closed);
    await closeWriteGate(this.#writes);
    await this.#worker.terminate();
    await this.#exited.promise;
  }

  async #close(): Promise<void> {
    if (this.#state === "running") {
      this.#state = "closing";
      try {
        await this.port.call("close", EMPTY_BYTES);
      } catch (error) {
        throw exitReasonOf(error);
      } finally {
        await this.end();
      }
    }
  }

  /** node-thread/exit-fails-calls */
  #onExit(cause: unknown): void {
    if (this.#state === "ended") return;
    const reason = new AlthingError("CLOSED", `Cannot continue: the node's thread has exited: ${messageOf(cause)}`, {
      cause,
    });
    this.#state = "ended";
    this.port.close(outcomeUnknown(reason), reason);
    this.#observer?.observe({
      type: "node-failed",
      level: "error",
      node: this.#id,
      why: reason.message,
      code: reason.code,
    });
    this.#failed.resolve(reason);
  }

  #coordination(): CoordinationServices {
    const { elections, maintenance, ...others } = etcdClient(this.port);
    const { observe, snapshot } = this.#streams;
    return {
      ...others,
      watches: new WatchClient(this.port),
      elections: { ...elections, observe },
      maintenance: { ...maintenance, snapshot },
    };
  }
}

function dataOver(
  port: PortCaller<NodeCallName>,
  streams: StreamClient,
  limits: TransactionService["limits"],
  options: DataOptions,
): Omit<EmbeddedData, "close"> {
  return {
    db: databaseOver({ nodes: 1, send: (_, call) => port.call("transaction", call) }, limits, options),
    files: filesOver(port, streams, options),
    sql: sqlClient(port),
    pg: pgClient(port),
    subscribe: async (request) => decodeData(await port.call("subscribe", encodeData(request))),
  };
}

export function filesOver(
  port: PortCaller<NodeCallName>,
  streams: Pick<StreamClient, "items">,
  { gate, branch }: DataOptions,
): Files {
  const [files, inodes] = [fileClient(port, streams), inodeClient(port, streams)];
  return new Files(gate?.files(files) ?? files, {
    branch,
    currentRun: attemptScope.current,
    clock: new NodeClock(),
    kernels: nodeKernels,
    random: new NodeRandom(),
    handles: embeddedHandles(gate?.inodes(inodes) ?? inodes),
  });
}

/** The node may have executed the call before it ended. */
function outcomeUnknown(reason: AlthingError): AlthingError {
  const message = `Cannot determine whether the call was executed: ${reason.message}`;
  return new AlthingError("OUTCOME_UNKNOWN", message, { cause: reason });
}

/** Why the thread has ended, for calls whose own outcome does not matter then. */
function exitReasonOf(error: unknown): unknown {
  return hasCode(error, "OUTCOME_UNKNOWN") ? (error.cause ?? error) : error;
}
