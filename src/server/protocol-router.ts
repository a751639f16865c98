/** Routes the HTTP/1.1 and PostgreSQL connections of the public port to the protocols that the node serves. */

import type { Socket } from "node:net";
import { assert } from "../base/assert.ts";
import { nodeKernels } from "../host/node-kernels.ts";
import type { ClientBudget } from "../protocols/client-budget.ts";
import type { AccountFinder } from "../protocols/client-identity.ts";
import type { etcdServices } from "../protocols/etcd/services.ts";
import { HttpAccess } from "../protocols/http/http-access.ts";
import { fixedPaths, HttpServer, type HttpServerOptions } from "../protocols/http/http-server.ts";
import { isLoopback, parseAddress } from "../wire/address.ts";
import { TrustedProxies } from "../wire/trusted-proxies.ts";
import type { DrainStage } from "./client-drain.ts";
import type { ProtocolServerOptions } from "./protocol-server-options.ts";

/** The state that all protocols of the port share. */
export interface Port extends ProtocolServerOptions {
  /** etcd's methods, and the size limit of their messages. */
  readonly routes: ReturnType<typeof etcdServices>["routes"];
  readonly messageBytesMax: number;
  readonly budget: ClientBudget;
  readonly findAccount: AccountFinder;
  /** Listeners that are called while the node has had no leader for some time (grpc/require-leader). */
  readonly leaderlessListeners: (() => void)[];
}

interface SocketHandler {
  take(socket: Socket): void;
  /** Closes the socket if it is this handler's and has no request in progress. */
  closeIfIdle(socket: Socket): boolean;
}

/** The fields of `Protocol` that only one protocol may set. */
const exclusiveFields = ["mayRead", "inBranch", "files", "beforeHttp", "postgresql"] as const;

/** The handlers that one protocol registers. */
export interface Protocol
  extends Pick<HttpServerOptions, "nonBrowserPaths" | "uploads" | "mayRead" | "inBranch" | "files"> {
  readonly mounts?: HttpServerOptions["mounts"];
  /** The routes below `mounts`, as `METHOD PATH`, if the protocol has a table of them. */
  readonly routes?: readonly string[];
  /** Gets HTTP/1.1 connections first, and passes to `http` those that it does not serve. */
  readonly beforeHttp?: (http: SocketHandler) => SocketHandler & { endKeepAlive(): void; close(): void };
  readonly postgresql?: SocketHandler;
  /** Called at each stage of a graceful shutdown, before `close`. */
  drain?(stage: DrainStage): void;
  /** The open transactions that outlive a connection, so that their clients need the port. Default 0. */
  openTransactions?(): number;
  close?(): Promise<void> | void;
}

export interface ProtocolRouter {
  /** See `ProtocolServer.routes`. */
  readonly routes: readonly string[];
  http1(socket: Socket): void;
  /** As `HttpServer.takeForApi`. */
  api(socket: Socket): void;
  postgresql(socket: Socket): void;
  closeIfIdle(socket: Socket): boolean;
  drain(stage: DrainStage): void;
  openTransactions(): number;
  close(): Promise<void>;
}

/** See `OriginRules`. */
export const trustsHosts = ({ address }: Port): boolean => !isLoopback(parseAddress(address).host);

export function httpAccessOf({ authenticator, trustedProxies }: Port): HttpAccess {
  return new HttpAccess(authenticator, new TrustedProxies(trustedProxies), nodeKernels);
}

/** In the order in which they are tried: the longest prefix first. */
export const mountsOf = (protocols: readonly Protocol[]): readonly [string, HttpServerOptions["mounts"][string]][] =>
  protocols.flatMap((protocol) => Object.entries(protocol.mounts ?? {})).sort(([a], [b]) => b.length - a.length);

export function routeProtocols(port: Port, protocols: readonly Protocol[]): ProtocolRouter {
  const { health, version, metrics, observer, traffic, timings = {} } = port;
  const mounts = mountsOf(protocols);
  const fields = protocols.flatMap((protocol) => exclusiveFields.filter((field) => protocol[field] !== undefined));
  const claims = [...fields, ...mounts.map(([prefix]) => prefix)];
  assert(new Set(claims).size === claims.length, "only one protocol sets a handler or mounts a prefix", { claims });

  const merged = protocols.reduce((all, protocol) => ({ ...all, ...protocol }), {});
  const { mayRead, inBranch, files, beforeHttp, postgresql } = merged;
  const http = new HttpServer({
    ...{ health, version, metrics, observer, traffic, mayRead, inBranch, files },
    access: httpAccessOf(port),
    trustHosts: trustsHosts(port),
    mounts: Object.fromEntries(mounts),
    uploads: protocols.flatMap((protocol) => protocol.uploads ?? []),
    nonBrowserPaths: protocols.flatMap((protocol) => protocol.nonBrowserPaths ?? []),
    headersMs: timings.headersMs,
  });
  const front = beforeHttp?.(http);
  /** drain/http-is-told */
  let keepsHttp = false;
  return {
    routes: [
      ...[...fixedPaths.keys()].map((path) => `GET ${path}`),
      ...mounts.map(([prefix]) => `MOUNT ${prefix}`),
      ...protocols.flatMap((protocol) => protocol.routes ?? []),
    ],
    http1: (socket) => (front ?? http).take(socket),
    api: (socket) => http.takeForApi(socket),
    postgresql: (socket) => postgresql?.take(socket),
    closeIfIdle: (socket) =>
      (keepsHttp ? [postgresql] : [front, http, postgresql]).some((handler) => handler?.closeIfIdle(socket) === true),
    drain: (stage) => {
      keepsHttp = stage === "port-closed";
      front?.endKeepAlive();
      http.endKeepAlive();
      for (const protocol of protocols) protocol.drain?.(stage);
    },
    openTransactions: () => protocols.reduce((sum, protocol) => sum + (protocol.openTransactions?.() ?? 0), 0),
    close: async () => {
      const closing = protocols.map(async (protocol) => await protocol.close?.());
      front?.close();
      http.close();
      await Promise.all(closing);
    },
  };
}
