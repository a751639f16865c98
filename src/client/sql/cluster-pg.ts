/**
 * The connections of `connect().pgConfig()`: each goes to the first node that accepts it, with the client's TLS
 * settings and credentials. Connections leave a node that hangs or has no quorum.
 * Source  PostgreSQL's documentation, sections 55.2.1 (start-up) and 55.2.10 (SSL).
 *
 * cluster-pg/named-user. A pool that names another user logs in as that user, without the client's token. The node
 *     would prefer the token, and so skip the row-level security of the role that the application has asked for.
 */
import { once } from "node:events";
import { connect, isIP, type Socket } from "node:net";
import { Deferred } from "../../base/deferred.ts";
import { AlthingError } from "../../base/errors.ts";
import { API_PREFIX, LIMITS_NAME } from "../../database/remote/api-path.ts";
import { NodeClock } from "../../host/node-clock.ts";
import { GENERATION_PARAMETER, readStartup, TOKEN_PARAMETER } from "../../wire/pg-startup.ts";
import { type Credentials, tlsOptionsOf, tokenOf } from "../credentials.ts";
import { HangProbe, PROBE_AFTER_MS, PROBE_TIMEOUT_MS } from "../http/hang-probe.ts";
import { HttpTransport } from "../http/transport.ts";
import { reasonOf } from "../socket-error.ts";
import { connectionLost, FailoverSocket, type Line, type PgConfig } from "./failover-socket.ts";
import { CONNECT_MS, Endpoints, type ResolvedLogin } from "./remote-sql.ts";

const SSL_REQUEST = Buffer.from([0, 0, 0, 8, 0x04, 0xd2, 0x16, 0x2f]);
const PROTOCOL_MAJOR = 3;
const KEEP_ALIVE_MS = 10_000;
/** A login's responses are a few hundred bytes. */
const GREETING_BYTES_MAX = 64 * 1024;
const [AUTHENTICATION, ERROR, READY, ACCEPTS_SSL] = Buffer.from("REZS");

export class ClusterPg {
  readonly #login: ResolvedLogin;
  readonly #endpoints: Endpoints;
  readonly #probe: HangProbe;
  /** The node of each open connection. */
  readonly #sockets = new Map<FailoverSocket, string>();
  #isClosed = false;

  constructor(urls: readonly string[], login: ResolvedLogin) {
    this.#login = login;
    this.#endpoints = new Endpoints(urls);
    const transport = new HttpTransport({ credentials: login.credentials });
    const request = { method: "GET", path: `${API_PREFIX}${LIMITS_NAME}`, timeoutMs: PROBE_TIMEOUT_MS };
    this.#probe = new HangProbe(new NodeClock(), PROBE_AFTER_MS, (url) => transport.open(url, request));
  }

  config(): PgConfig {
    const { user, database, password } = this.#login;
    const stream = (): FailoverSocket => new FailoverSocket((...args) => this.#dial(...args));
    return { user, database, password, ssl: false, allowExitOnIdle: true, stream };
  }

  /** Open transactions continue. */
  close(): void {
    this.#isClosed = true;
    for (const socket of this.#sockets.keys()) socket.retire();
  }

  async #dial(startup: Buffer, socket: FailoverSocket, closed: AbortSignal): Promise<Line> {
    if (this.#isClosed) throw new AlthingError("CLOSED", "Cannot connect: close() was called");
    const { credentials, user } = this.#login;
    const urls = this.#endpoints.inOrder();
    let failure: unknown;
    /** The best response so far is that of a node that cannot serve the client now. */
    let refused: Greeted | undefined;
    for (const url of urls) {
      closed.throwIfAborted();
      try {
        const greeted = await greet(url, withToken(startup, user, credentials), credentials, closed);
        refused?.stream.destroy();
        if (!greeted.isUnavailable) {
          this.#endpoints.prefer(url);
          return this.#lineOf(greeted, socket);
        }
        refused = greeted;
      } catch (error) {
        failure = error;
      }
      this.#endpoints.suspect(url);
    }
    if (refused !== undefined) return this.#lineOf(refused, socket);
    const message = `Cannot reach a node at ${urls.join(", ")}: ${reasonOf(failure)}`;
    throw new AlthingError("UNREACHABLE", message, { cause: failure });
  }

  #lineOf({ url, stream }: Greeted, socket: FailoverSocket): Line {
    this.#sockets.set(socket, url);
    stream.once("close", () => this.#sockets.delete(socket));
    if (this.#isClosed) socket.retire();
    let idle: Deferred<void> | undefined;
    const onActivity = (isBusy: boolean): void => {
      if (!isBusy) return idle?.resolve();
      const own = (idle = new Deferred());
      const untilIdle = (hung: AbortSignal): Promise<void> => {
        hung.onabort = own.reject;
        return own.promise;
      };
      this.#probe.unlessHung(url, undefined, untilIdle).catch((cause: unknown) => {
        socket.destroy(connectionLost(cause));
        this.#leave(url);
      });
    };
    return { stream, onActivity, onNoQuorum: () => this.#leave(url) };
  }

  #leave(url: string): void {
    this.#endpoints.suspect(url);
    if (!this.#endpoints.avoids(url)) return;
    for (const [socket, its] of this.#sockets) if (its === url) socket.retire();
  }
}

/** `pg` has no option for parameters of other servers. A CancelRequest has none. */
function withToken(startup: Buffer, user: string, credentials: Credentials): Buffer {
  const read = readStartup(startup);
  if (read.type !== "start") return startup;
  // cluster-pg/named-user
  const token = tokenOf(read.parameters.get("user") === user ? credentials : { branch: credentials.branch });
  if (token === undefined) return startup;
  const { generation } = credentials;
  const added = [TOKEN_PARAMETER, token, ...(generation === undefined ? [] : [GENERATION_PARAMETER, generation])];
  const message = Buffer.concat([startup.subarray(0, -1), Buffer.from(`${added.join("\0")}\0\0`)]);
  message.writeUInt32BE(message.length);
  return message;
}

interface Greeted {
  readonly url: string;
  /** Paused, with the node's response still unread. */
  readonly stream: Socket;
  /** The node is stopping, partitioned or out of connections. Another one would reject any other login too. */
  readonly isUnavailable: boolean;
}

/** Sends the startup message, and waits until the node has accepted it, rejected it, or asked for a password. */
async function greet(url: string, startup: Buffer, credentials: Credentials, closed: AbortSignal): Promise<Greeted> {
  const { hostname, port, protocol } = new URL(url);
  const host = hostname.replace(/^\[|\]$/g, "");
  const isSecure = protocol === "https:";
  let stream = connect({
    ...{ host, port: port === "" ? (isSecure ? 443 : 80) : Number(port) }, // a URL omits the default port
    ...{ noDelay: true, keepAlive: true, keepAliveInitialDelay: KEEP_ALIVE_MS },
  }).on("error", () => undefined); // `nextChunk` reports it
  const abort = (): void => void stream.destroy(new Error(`no response within ${CONNECT_MS} ms`));
  const timer = setTimeout(abort, CONNECT_MS);
  closed.addEventListener("abort", abort);
  try {
    if (isSecure) {
      stream.write(SSL_REQUEST);
      const response = await nextChunk(stream);
      if (response.length !== 1 || response[0] !== ACCEPTS_SSL) throw new Error("the node does not offer TLS");
      const names = isIP(host) === 0 ? { host, servername: host } : { host };
      stream = process.getBuiltinModule("node:tls").connect({ ...tlsOptionsOf(credentials), ...names, socket: stream });
      stream.on("error", () => undefined);
      await once(stream, "secureConnect"); // the token goes only to a verified node
    }
    stream.write(startup);
    if (startup.readUInt16BE(4) !== PROTOCOL_MAJOR) return { url, stream, isUnavailable: false };
    for (let received = Buffer.alloc(0); received.length < GREETING_BYTES_MAX;) {
      received = Buffer.concat([received, await nextChunk(stream)]);
      const last = decisiveMessage(received);
      if (last === undefined) continue;
      stream.unshift(received);
      return {
        url,
        stream,
        isUnavailable: last[0] === ERROR && (last.includes("\0C57P0") || last.includes("\0C53300")),
      };
    }
    throw new Error("its response is not from an Althing node");
  } catch (error) {
    stream.destroy();
    throw error;
  } finally {
    clearTimeout(timer);
    closed.removeEventListener("abort", abort);
  }
}

/** The first message after which the node waits for the client, or closes. */
function decisiveMessage(bytes: Buffer): Buffer | undefined {
  for (let at = 0; at + 5 <= bytes.length;) {
    const end = at + 1 + Math.max(4, bytes.readUInt32BE(at + 1));
    if (end > bytes.length) break;
    const message = bytes.subarray(at, end);
    const isChallenge = message[0] === AUTHENTICATION && message.subarray(5, 9).some((byte) => byte !== 0);
    if (isChallenge || message[0] === ERROR || message[0] === READY) return message;
    at = end;
  }
  return undefined;
}

/** Leaves the stream paused. */
function nextChunk(stream: Socket): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    const onClose = (): void => reject(stream.errored ?? new Error("the connection was closed"));
    if (stream.destroyed) return onClose();
    stream.once("close", onClose).once("data", (chunk: Buffer) => {
      stream.pause().off("close", onClose);
      resolve(chunk);
    });
    stream.resume();
  });
}
