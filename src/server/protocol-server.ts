/**
 * Serves all protocols on a node's public port: gRPC with etcd's services, its JSON gateway, the HTTP API, health and
 * metrics.
 * Owns    the sockets. The services belong to the node.
 * Leaves  all but gRPC to `protocols.ts`.
 */

import { randomUUID } from "node:crypto";
import type { Socket } from "node:net";
import { messageOf } from "../base/errors.ts";
import { LocalPeers } from "../host/network/local-peers.ts";
import { clientBudget } from "../protocols/client-budget.ts";
import { accountFinder } from "../protocols/client-identity.ts";
import { etcdServices } from "../protocols/etcd/services.ts";
import { GrpcServer } from "../protocols/grpc/grpc-server.ts";
import { healthService } from "../protocols/grpc/health-service.ts";
import { Listener } from "../protocols/listener.ts";
import { crossesNetwork } from "../wire/address.ts";
import { drainClients } from "./client-drain.ts";
import type { Port, Protocol, ProtocolRouter } from "./protocol-router.ts";
import type { ProtocolServerOptions } from "./protocol-server-options.ts";

export interface ProtocolServer {
  /** With the port filled in. */
  readonly address: string;
  readonly connections: number;
  /** Every RPC, HTTP route and mounted prefix that is loaded. The access matrix must have a row for each. */
  readonly routes: readonly string[];
  /** Bytes received from and sent to clients since startup. */
  readonly bytes: { readonly received: number; readonly sent: number };
  /** Serves the JSON API on a connection that the caller has accepted, and will close. */
  serveApi(socket: Socket): void;
  /** Begins a graceful shutdown. All clients are still served, but HTTP connections are no longer kept alive. */
  announceShutdown(): void;
  /** Waits up to `graceMs` for the clients to leave (`client-drain.ts`). `close` must follow. */
  drain(graceMs: number): Promise<void>;
  /** Stops accepting, ends the streams, waits up to `graceMs` (default 1 s) for calls, and closes all connections. */
  close(options?: { readonly graceMs?: number }): Promise<void>;
}

/** A message is larger than the request in it. etcd allows the same. */
const MESSAGE_OVERHEAD_BYTES = 512 * 1024;

/** `loadProtocols` imports all protocols but gRPC. Fails with ADDRESS_IN_USE, CONFIG_INVALID. */
export async function openProtocolServer(
  options: ProtocolServerOptions,
  loadProtocols: () => Promise<(port: Port) => readonly Protocol[]>,
): Promise<ProtocolServer> {
  const { address, limits, observer, health, mapStatus, traffic, calls, hasLeader, timings = {} } = options;
  const { services, routes } = etcdServices(options.coordination, options.authenticator, options.limits);
  const isServing = (): boolean => health.livez().length === 0 && health.readyz().length === 0;
  const messageBytesMax = limits.requestBytesMax + MESSAGE_OVERHEAD_BYTES;
  // The largest message must fit into the share of one user.
  const pendingBytesMax = Math.max(limits.pendingBytesMax, Math.ceil(messageBytesMax * 1.25));
  const budget = clientBudget(options.ledger, { ...limits, pendingBytesMax });
  const findAccount = accountFinder(options.authenticator);
  const allServices = {
    ...services,
    "grpc.health.v1.Health": healthService(
      isServing,
      new Set(Object.keys(services)),
      Math.ceil(limits.connectionsMax / 10),
    ),
  };
  const leaderlessListeners: (() => void)[] = [];
  const grpc = new GrpcServer({
    services: allServices,
    observer,
    messageBytesMax,
    streamsPerConnectionMax: limits.streamsPerConnectionMax,
    ...{ budget, findAccount, mapStatus, traffic, calls, hasLeader },
    onLeaderless: () => {
      for (const listener of leaderlessListeners) listener();
    },
    ...timings,
  });
  let router: ProtocolRouter | undefined;
  let announcedMs: number | undefined;
  let closing: Promise<void> | undefined;
  const load = async (): Promise<ProtocolRouter | undefined> => {
    const [{ routeProtocols }, protocolsOf] = await Promise.all([import("./protocol-router.ts"), loadProtocols()]);
    if (closing !== undefined || router !== undefined) return router;
    const port = { ...options, routes, messageBytesMax, budget, findAccount, leaderlessListeners };
    router = routeProtocols(port, protocolsOf(port));
    return router;
  };
  const dispatch = (protocol: "http1" | "api" | "postgresql", socket: Socket): void => {
    if (router !== undefined) return router[protocol](socket);
    load().then(
      (loaded) =>
        loaded === undefined || closing !== undefined || socket.destroyed ? socket.destroy() : loaded[protocol](socket),
      (error: unknown) => {
        observer.observe({ type: "client-accept-failed", level: "warn", message: messageOf(error) });
        socket.destroy();
      },
    );
  };

  const { authenticator } = options;
  const peers = new LocalPeers();
  // guests/owner-only. A node that admits no guests does not ask the kernel.
  const isForeign = async (socket: Socket): Promise<boolean> =>
    !authenticator.admitsGuests || !(await peers.isSameUser(socket));
  let listener: Listener;
  try {
    if (options.loadsOnDemand !== true) await load();
    listener = await Listener.open({
      address,
      connectionsMax: limits.connectionsMax,
      ledger: options.ledger,
      observer,
      ...(timings.detectionMs === undefined ? {} : { detectionMs: timings.detectionMs }),
      tls: options.tls,
      needsTls: (socket) => options.insecure !== true && crossesNetwork(socket),
      isForeign: authenticator.restrictsGuests ? isForeign : undefined,
      http1: (socket) => dispatch("http1", socket),
      http2: (socket) => grpc.take(socket),
      ...(options.servesSql ? { postgresql: (socket) => dispatch("postgresql", socket) } : {}),
      closeIfIdle: (socket) => grpc.closeIfIdle(socket) || router?.closeIfIdle(socket) === true,
    });
  } catch (error) {
    await router?.close();
    await grpc.close(0);
    throw error;
  }

  options.authenticator.instance = `${options.report?.id ?? 0}-${randomUUID()}`;
  const close = async (graceMs: number): Promise<void> => {
    options.authenticator.instance = undefined; // established connections outlive the listener
    listener.stopAccepting();
    await router?.close();
    await Promise.all([grpc.close(graceMs), listener.drain(graceMs)]);
    await listener.close();
  };
  return {
    address: listener.address,
    get routes() {
      const rpcs = Object.entries(allServices).flatMap(([service, methods]) =>
        Object.keys(methods).map((name) => `RPC /${service}/${name}`),
      );
      return [...rpcs, ...(router?.routes ?? [])];
    },
    get connections() {
      return listener.connections;
    },
    get bytes() {
      return listener.bytes;
    },
    serveApi: (socket) => dispatch("api", socket),
    announceShutdown: () => {
      announcedMs = performance.now();
      router?.drain("announced");
    },
    drain: (graceMs) => drainClients({ listener, grpc, announcedMs, router: () => router }, graceMs),
    close: ({ graceMs = 1_000 } = {}) => (closing ??= close(graceMs)),
  };
}
