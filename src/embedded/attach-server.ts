/**
 * Serves the calls of `open("file:…")`, from this process and others, on a port of 127.0.0.1 that the owner file names.
 * An attached process has all permissions, like the application itself: it could open the directory's files too.
 * Leaves  the other side to `attachment.ts`.
 *
 * The port is not a Unix socket, because a socket in a project's directory breaks copies and file watchers, its path
 * has at most 104 bytes, and some mounts cannot hold one.
 *
 * attach/loss-releases. When a connection closes, its transactions are rolled back, and its sessions and streams end.
 * attach/orderly-handover. A node that closes first lets each attached process finish its calls and transactions, for
 *     up to `HANDOVER_MS`.
 */
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { rmSync } from "node:fs";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { join } from "node:path";
import { messageOf } from "../base/errors.ts";
import { OWNER_FILE, readOwnerFile, type Ticket, writeOwnerFile } from "../client/owner-file.ts";
import type { Server, ServerOptions } from "../server/server.ts";
import { clientUrlOf } from "../wire/address.ts";
import { CallServer } from "./call-port.ts";
import { encodeData } from "./error-wire.ts";
import { nodeCallNames } from "./node-calls.ts";
import { openedNodeOf, serveCalls } from "./node-handlers.ts";
import { buildOf, receivesSecret, SECRET_BYTES, SocketPort } from "./socket-port.ts";

export const HANDOVER_MS = 5_000;
/** A further connection replaces the oldest one that has not sent the key. */
const STRANGERS_MAX = 64;

export interface AttachServer {
  readonly ticket: Ticket;
  close(): Promise<void>;
}

export async function openAttachServer(server: Server, dir: string, options: ServerOptions): Promise<AttachServer> {
  const { observer, insecure, certsDir, publicCertFile } = options;
  const key = randomBytes(SECRET_BYTES).toString("hex");
  const proof = randomBytes(SECRET_BYTES).toString("hex");
  const strangers = new Set<Socket>();
  const attached = new Map<Socket, { readonly port: SocketPort; readonly ended: Promise<void> }>();
  const warn = (error: unknown): void =>
    observer.observe({ type: "client-accept-failed", level: "warn", message: messageOf(error) });

  const admit = async (socket: Socket): Promise<void> => {
    socket.on("error", () => undefined); // `close` follows
    if (strangers.size >= STRANGERS_MAX) strangers.values().next().value?.destroy();
    strangers.add(socket);
    const hasKey = await receivesSecret(socket, key); // attach/both-prove
    strangers.delete(socket);
    if (!hasKey || socket.destroyed) return void socket.destroy();
    socket.write(Buffer.from(proof, "hex"));
    const port = new SocketPort(socket);
    const served = serveCalls(server, observer);
    const calls = new CallServer(port, nodeCallNames, {
      ...served.handlers,
      open: (_, call) => call.respond(encodeData(openedNodeOf(server))),
    });
    const release = async (): Promise<void> => {
      await new Promise((resolve) => socket.once("close", resolve));
      calls.abandon();
      await served.abandon(); // attach/loss-releases
      attached.delete(socket);
    };
    attached.set(socket, { port, ended: release() });
  };

  const listener = createServer({ noDelay: true }, (socket) => void admit(socket));
  await once(listener.listen({ host: "127.0.0.1", port: 0, exclusive: true }), "listening");
  listener.on("error", warn);
  const ticket: Ticket = {
    ...{ build: buildOf(options.version), pid: process.pid, key, proof },
    port: (listener.address() as AddressInfo).port, // it listens on TCP
    address: server.address,
    endpoint: clientUrlOf(server.address, { insecure }),
    hasLocalCa: (certsDir ?? publicCertFile) === undefined,
  };
  try {
    writeOwnerFile(dir, ticket);
  } catch (error) {
    warn(error); // on a full disk, the node's own process must still be able to delete data
  }

  const close = async (): Promise<void> => {
    try {
      // The directory may have been replaced by that of another node.
      if (readOwnerFile(dir)?.key === key) rmSync(join(dir, OWNER_FILE), { force: true });
    } catch (error) {
      warn(error);
    }
    listener.close();
    for (const socket of strangers) socket.destroy();
    for (const { port } of attached.values()) port.announceLeaving(); // attach/orderly-handover
    const timer = setTimeout(() => attached.forEach((_, socket) => void socket.destroy()), HANDOVER_MS);
    await Promise.all([...attached.values()].map(({ ended }) => ended));
    clearTimeout(timer);
  };
  return { ticket, close };
}
