/**
 * One connection to the node that owns a data directory.
 * Leaves  the other side to `attach-server.ts`, and the next connection to `attached-client.ts`.
 *
 * attach/lost-is-unknown. A call that is open when the connection breaks fails with OUTCOME_UNKNOWN, and is not sent
 *     again: the node may have committed it.
 */
import { connect, type Socket } from "node:net";
import { EMPTY_BYTES } from "../base/bytes.ts";
import { Deferred } from "../base/deferred.ts";
import { AlthingError } from "../base/errors.ts";
import type { FailoverSocket } from "../client/sql/failover-socket.ts";
import type { SqlService } from "../client/sql/sql-service.ts";
import { CallClient } from "./call-port.ts";
import { decodeData } from "./error-wire.ts";
import { type NodeCallName, nodeCallNames } from "./node-calls.ts";
import type { OpenedNode } from "./node-handlers.ts";
import type { Ticket } from "../client/owner-file.ts";
import { receivesSecret, SocketPort } from "./socket-port.ts";
import { sqlClient } from "./sql-calls.ts";
import { StreamClient } from "./stream-calls.ts";
import { WatchClient } from "./watch-calls.ts";

/** Another program may have taken the port of a node that has died, and stay silent. */
const HANDSHAKE_MS = 5_000;

export type Work = "call" | "session";

export class Attachment {
  readonly ticket: Ticket;
  readonly port: CallClient<NodeCallName>;
  readonly streams: StreamClient;
  readonly watches: WatchClient;
  readonly sql: SqlService;
  readonly pgSockets: Set<FailoverSocket> = new Set();
  readonly #socket: Socket;
  readonly #left = new Deferred<void>();
  readonly #closed = new Deferred<void>();
  #holds = 0;
  /** The holds of SQL sessions and of busy `pg` connections. */
  #sessionHolds = 0;
  #isLeaving = false;

  /** Undefined: the node of this ticket does not respond. */
  static async open(ticket: Ticket): Promise<readonly [Attachment, OpenedNode] | undefined> {
    const socket = connect({ host: "127.0.0.1", port: ticket.port, noDelay: true }).on("error", () => undefined);
    const timer = setTimeout(() => socket.destroy(), HANDSHAKE_MS);
    socket.write(Buffer.from(ticket.key, "hex"));
    const isOwner = await receivesSecret(socket, ticket.proof); // attach/both-prove
    clearTimeout(timer);
    if (!isOwner || socket.destroyed) return void socket.destroy();
    const attachment = new Attachment(ticket, socket);
    const release = attachment.hold();
    const opened = await attachment.port.call("open", EMPTY_BYTES).catch(() => undefined);
    release();
    return opened === undefined || attachment.isLeaving ? undefined : [attachment, decodeData<OpenedNode>(opened)];
  }

  private constructor(ticket: Ticket, socket: Socket) {
    this.ticket = ticket;
    this.#socket = socket;
    const port = new SocketPort(socket);
    port.onLeaving = () => this.leave();
    this.port = new CallClient(port, nodeCallNames);
    this.streams = new StreamClient(this.port);
    this.watches = new WatchClient(this.port);
    this.sql = sqlClient(this.port);
    socket.on("end", () => this.disconnect()).on("close", () => this.disconnect());
  }

  get isLeaving(): boolean {
    return this.#isLeaving;
  }

  /** A transaction that is finishing may still need other calls, such as the write of a file. */
  accepts(work: Work): boolean {
    return !this.#isLeaving || (work === "call" && this.#sessionHolds > 0 && !this.#socket.destroyed);
  }

  get left(): Promise<void> {
    return this.#left.promise;
  }

  get closed(): Promise<void> {
    return this.#closed.promise;
  }

  /** `leave` waits until the returned function is called. Further calls of it do nothing. */
  hold(work: Work = "call"): () => void {
    let isHeld = true;
    const sessions = Number(work === "session");
    this.#holds++;
    this.#sessionHolds += sessions;
    return () => {
      if (!isHeld) return;
      isHeld = false;
      this.#holds--;
      this.#sessionHolds -= sessions;
      if (this.#isLeaving && this.#holds === 0) this.disconnect();
    };
  }

  /** attach/orderly-handover: disconnects when the calls and transactions in progress have ended. */
  leave(): void {
    const release = this.hold();
    this.#isLeaving = true;
    this.#left.resolve();
    for (const socket of this.pgSockets) socket.retire();
    release();
  }

  disconnect(): void {
    this.#isLeaving = true;
    this.#socket.destroy();
    const why = `the connection to process ${this.ticket.pid}, which has the data directory open, was lost`;
    const lost = new AlthingError("UNREACHABLE", `Cannot call the node: ${why}`);
    const message = `Cannot determine whether the call was executed: ${why}`;
    this.port.close(new AlthingError("OUTCOME_UNKNOWN", message, { cause: lost }), lost); // attach/lost-is-unknown
    this.#left.resolve();
    this.#closed.resolve();
  }
}
