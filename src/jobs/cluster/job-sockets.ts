/**
 * The Unix sockets through which a node's job worker and its tasks reach the HTTP API. A confined task has no network,
 * and the public port may require TLS. A connection has no address, so it needs a token and is never a guest.
 */
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { createServer, type Server, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";

export interface JobSockets {
  readonly workerSocket: string;
  readonly taskSocket: string;
  close(): Promise<void>;
}

/** `sun_path` has 104 bytes on macOS, and 108 on Linux. */
const PATH_BYTES_MAX = 100;
/** For each socket. They are separate so that a task cannot take the worker's connections. */
const CONNECTIONS_MAX = 1_024;

/** Creates the sockets in `directory`, or in a private temporary directory if that path is too long. */
export async function openJobSockets(directory: string, take: (socket: Socket) => void): Promise<JobSockets> {
  const fits = Buffer.byteLength(join(directory, "worker.sock")) <= PATH_BYTES_MAX;
  const base = fits ? directory : await mkdtemp(join(tmpdir(), "althing-sockets-"));
  const [workerSocket, taskSocket] = [join(base, "worker.sock"), join(base, "tasks.sock")];
  const servers: Server[] = [];
  const sockets = new Set<Socket>();
  const close = async (): Promise<void> => {
    for (const server of servers) server.close();
    for (const socket of sockets) socket.destroy();
    if (!fits) await rm(base, { recursive: true, force: true });
  };
  try {
    for (const path of [workerSocket, taskSocket]) {
      const server = createServer({ allowHalfOpen: true }, (socket) => {
        sockets.add(socket.on("error", () => undefined).on("close", () => sockets.delete(socket)));
        take(socket);
      });
      server.maxConnections = CONNECTIONS_MAX;
      servers.push(server);
      await once(server.listen(path), "listening");
      server.on("error", () => undefined); // a failed accept loses only that connection
    }
  } catch (error) {
    await close();
    throw error;
  }
  return { workerSocket, taskSocket, close };
}
