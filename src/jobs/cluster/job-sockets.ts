/**
 * The Unix sockets through which a node's job worker and its tasks reach the HTTP API. A confined task has no network,
 * and the public port may require TLS. A connection has no address, so it needs a token and is never a guest.
 *
 * job-sockets/one-per-job. The worker and each job have a socket of their own, with its own limit of connections. So a
 *     task can take only the connections of its own job.
 */
import { once } from "node:events";
import { mkdtemp, rm } from "node:fs/promises";
import { createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";

/** `sun_path` has 104 bytes on macOS, and 108 on Linux. */
const PATH_BYTES_MAX = 100;
const LONGEST_NAME = "99999999.sock";
const CONNECTIONS_MAX = 1_024;

export class JobSockets {
  readonly #base: string;
  readonly #isTemporary: boolean;
  readonly #take: (socket: Socket) => void;
  readonly #connectionsMax: number;
  /** For each path, the function that closes its server and its connections. */
  readonly #open = new Map<string, () => void>();
  #count = 0;

  /** The sockets are in `directory`, or in a private temporary directory if that path is too long. */
  static async in(
    directory: string,
    take: (socket: Socket) => void,
    connectionsMax: number = CONNECTIONS_MAX,
  ): Promise<JobSockets> {
    const fits = Buffer.byteLength(join(directory, LONGEST_NAME)) <= PATH_BYTES_MAX;
    const base = fits ? directory : await mkdtemp(join(tmpdir(), "althing-sockets-"));
    return new JobSockets(base, !fits, take, connectionsMax);
  }

  private constructor(base: string, isTemporary: boolean, take: (socket: Socket) => void, connectionsMax: number) {
    this.#base = base;
    this.#isTemporary = isTemporary;
    this.#take = take;
    this.#connectionsMax = connectionsMax;
  }

  /** Creates a socket, and returns its path. Fails with the errors of `net.Server.listen`. */
  async listen(): Promise<string> {
    const path = join(this.#base, `${this.#count++}.sock`);
    const sockets = new Set<Socket>();
    const server = createServer({ allowHalfOpen: true }, (socket) => {
      sockets.add(socket.on("error", () => undefined).on("close", () => sockets.delete(socket)));
      this.#take(socket);
    });
    server.maxConnections = this.#connectionsMax;
    this.#open.set(path, () => {
      server.close();
      for (const socket of sockets) socket.destroy();
    });
    await once(server.listen(path), "listening");
    server.on("error", () => undefined); // a failed accept loses only that connection
    return path;
  }

  /** Closes one socket and its connections. */
  release(path: string): void {
    this.#open.get(path)?.();
    this.#open.delete(path);
  }

  async close(): Promise<void> {
    for (const path of this.#open.keys()) this.release(path);
    if (this.#isTemporary) await rm(this.#base, { recursive: true, force: true });
  }
}
