/**
 * Authenticates and authorizes each RPC of etcd before its method runs, for gRPC and for the JSON gateway.
 *
 * etcd-access/rule-first. Every RPC has a rule, and its method runs only if the rule is true.
 * etcd-access/revocable. A stream, or a call that waits for a lock or an election, ends when its rule becomes false.
 */

import type { Authenticator } from "../../access/authenticator.ts";
import { ANONYMOUS, atAddress, type Principal } from "../../access/principal.ts";
import { hasCode } from "../../base/errors.ts";
import type { Message } from "../../base/protobuf.ts";
import { EtcdError } from "../../coordination/etcd-error.ts";
import type { IndexQuota } from "../../coordination/index-quota.ts";
import type { LeaseService } from "../../coordination/lease-service.ts";
import type { CallOptions } from "../../group/handle.ts";
import type { CallContext, Method, StreamCall, StreamHandler, UnaryCall } from "../grpc/method.ts";
import type { GrpcStatus } from "../grpc/status.ts";
import { EtcdCaller } from "./etcd-caller.ts";
import { statusOf } from "./etcd-status.ts";
import type { AnyMessage } from "./json-gateway.ts";
import { unary } from "./rpc.ts";

/** `request` decodes the request, which a rule avoids if it can. On a bidirectional stream there is none. */
export type Rule<Request> = (caller: EtcdCaller, request: () => Request) => boolean;

export interface RpcOptions<Request> {
  /** Paths in the JSON gateway, without their prefix `/v3`. */
  readonly paths: readonly string[];
  /** `public`: the method runs as the anonymous principal, and credentials are ignored. */
  readonly rule: Rule<Request> | "public";
  /** The request is served from this node's state without a leader, so it is authorized by the same state. */
  readonly isLocal?: (request: () => Request) => boolean;
  /** Runs before a unary request is decoded, and throws if that would take too long. */
  readonly checkSize?: (bytes: Uint8Array) => void;
  /** The call may wait indefinitely (etcd-access/revocable). */
  readonly blocks?: boolean;
  /** The keys that a unary call may put (index-quota/rationed). */
  readonly puts?: (request: Request) => readonly Uint8Array[];
  /** access/current-before-changing. Only for unary calls. */
  readonly changesAccess?: boolean;
}

export interface Rpc extends RpcOptions<unknown> {
  readonly request: AnyMessage;
  readonly response: AnyMessage;
  readonly methodFor: (caller: EtcdCaller) => Method;
}

/** The RPCs of one service, by method name. */
export type Rpcs<Declared = Record<string, unknown>> = Readonly<Record<keyof Declared, Rpc>>;

/** As `api/etcd.ts` declares them. */
interface Messages<Request, RequestIn, Response> {
  readonly request: Message<Request, RequestIn>;
  readonly response: Response;
}

export function rpc<Request, RequestIn>(
  { request, response }: Messages<Request, RequestIn, unknown>,
  options: RpcOptions<Request>,
  method: Method | Rpc["methodFor"],
): Rpc {
  const methodFor = typeof method === "function" ? method : () => method;
  return { ...options, request, response, methodFor } as Rpc; // the types of `options` were checked against `request`
}

/** An RPC with one request and one response. */
export function call<Request, RequestIn, Response, ResponseIn>(
  messages: Messages<Request, RequestIn, Message<Response, ResponseIn>>,
  options: RpcOptions<Request>,
  handle: (request: Request, options: CallOptions, caller: EtcdCaller) => Promise<ResponseIn>,
): Rpc {
  const { request, response } = messages;
  return rpc(messages, options, (caller) => unary(request, response, (q, o) => handle(q, o, caller)));
}

export const isAuthenticated: Rule<unknown> = (caller) => caller.isAuthenticated;

interface AdmittedStream {
  readonly rpc: Rpc;
  /** Undefined on a bidirectional stream. */
  readonly bytes: Uint8Array | undefined;
  readonly caller: EtcdCaller;
  readonly isAllowed: (caller: EtcdCaller) => boolean;
}

const NO_HANDLER: StreamHandler = {
  message: () => undefined,
  halfClose: () => undefined,
  drain: () => undefined,
  cancel: () => undefined,
};

export class RpcGuard {
  readonly #authenticator: Authenticator;
  readonly #leases: Pick<LeaseService, "find">;
  readonly #quota: IndexQuota | undefined;

  constructor(authenticator: Authenticator, leases: Pick<LeaseService, "find">, quota?: IndexQuota) {
    this.#quota = quota;
    this.#authenticator = authenticator;
    this.#leases = leases;
  }

  /** etcd-access/rule-first */
  methodOf(rpc: Rpc): Method {
    const { type } = rpc.methodFor(this.#callerOf(ANONYMOUS));
    if (type === "unary") return { type, handle: (bytes, context) => this.#serveUnary(rpc, bytes, context) };
    if (type === "bidi") return { type, open: (context) => this.#openStream(rpc, undefined, context) };
    return { type, open: (bytes, context) => this.#openStream(rpc, bytes.slice(), context) };
  }

  #callerOf(principal: Principal): EtcdCaller {
    return new EtcdCaller(principal, this.#authenticator.access, this.#leases);
  }

  /** While every client has all permissions, an invalid token is ignored, as by etcd with authentication disabled. */
  #guestInstead(error: unknown, { client }: CallContext): Principal {
    const authenticator = this.#authenticator;
    if (hasCode(error, "UNAUTHENTICATED") && authenticator.guestAccess === "all" && authenticator.admitsGuests)
      return authenticator.guest(client);
    throw error;
  }

  #identify(context: CallContext): Principal | Promise<Principal> {
    try {
      const principal = this.#authenticator.identify(context.client, "etcd");
      if (!(principal instanceof Promise)) return principal;
      return principal.catch((error: unknown) => this.#guestInstead(error, context));
    } catch (error) {
      return this.#guestInstead(error, context);
    }
  }

  #serveUnary(rpc: Rpc, bytes: Uint8Array, context: UnaryCall): void {
    const { rule } = rpc;
    if (rule === "public")
      return run(rpc, this.#callerOf(atAddress(ANONYMOUS, context.client.address)), bytes, context);
    let caller: EtcdCaller;
    try {
      rpc.checkSize?.(bytes);
      const principal = this.#identify(context);
      if (principal instanceof Promise) return void this.#serveLater(rpc, rule, principal, bytes.slice(), context);
      caller = this.#callerOf(principal);
      const request = (): unknown => rpc.request.decode(bytes);
      const isCurrent = this.#authenticator.users?.isCurrent !== false || rpc.isLocal?.(request) === true;
      if (!isCurrent || rpc.blocks === true || rpc.changesAccess === true || !rule(caller, request))
        return void this.#serveLater(rpc, rule, principal, bytes.slice(), context);
      this.#ration(rpc, caller, request);
    } catch (error) {
      return context.fail(statusOf(error));
    }
    run(rpc, caller, bytes, context);
  }

  /** index-quota/rationed. Throws NO_SPACE. */
  #ration({ puts }: Rpc, caller: EtcdCaller, request: () => unknown): void {
    if (puts === undefined || this.#quota?.isRationed !== true || caller.mayUseAll("write")) return;
    if (!this.#quota.tryRation(caller.account, puts(request()))) throw new EtcdError("NO_SPACE");
  }

  /** Decides on current permissions. A failed assertion becomes an unhandled rejection, which stops the node. */
  async #serveLater(
    rpc: Rpc,
    rule: Rule<unknown>,
    principal: Principal | Promise<Principal>,
    bytes: Uint8Array,
    context: UnaryCall,
  ): Promise<void> {
    const request = (): unknown => rpc.request.decode(bytes);
    try {
      const known = await principal;
      const caller = this.#callerOf(rpc.blocks === true ? withoutLoginExpiry(known) : known);
      const isAllowed = rule(caller, request);
      if (isAllowed && rpc.changesAccess === true) await this.#authenticator.users?.refresh();
      else await caller.access.whenCurrent(known, isAllowed);
      caller.hasCaughtUp = true;
      if (!rule(caller, request)) return context.fail(this.#denial(caller));
      if (!context.admit("small")) return; // the client has disconnected meanwhile
      this.#ration(rpc, caller, request);
      if (rpc.blocks !== true) return run(rpc, caller, bytes, context);
      const cancels: (() => void)[] = [];
      const stop = caller.access.watch(
        caller.principal,
        () => rule(caller, request),
        () => {
          context.fail(this.#denial(caller));
          for (const cancel of cancels) cancel();
        },
      );
      context.onCancel(stop);
      run(rpc, caller, bytes, revocableCall(context, cancels, stop));
    } catch (error) {
      context.fail(statusOf(error));
    }
  }

  /**
   * A node that is behind catches up before a denial. It admits a stream without waiting, because it checks the rule
   * again after each change that it applies.
   */
  #openStream(rpc: Rpc, bytes: Uint8Array | undefined, context: StreamCall): StreamHandler {
    const { rule } = rpc;
    const request = (): unknown => rpc.request.decode(bytes ?? new Uint8Array(0));
    const isAllowed = (caller: EtcdCaller): boolean => rule === "public" || rule(caller, request);
    const callerOf = (principal: Principal): EtcdCaller => this.#callerOf(withoutLoginExpiry(principal));
    const start = (caller: EtcdCaller): StreamHandler =>
      isAllowed(caller)
        ? this.#startStream({ rpc, bytes, caller, isAllowed }, context)
        : reject(context, this.#denial(caller));
    const startLater = async (principal: Principal | Promise<Principal>): Promise<() => StreamHandler> => {
      const caller = callerOf(await principal);
      if (!isAllowed(caller)) await caller.catchUp();
      return () => start(caller);
    };
    try {
      const principal = this.#identify(context);
      const caller = principal instanceof Promise ? undefined : callerOf(principal);
      return caller !== undefined && isAllowed(caller) ? start(caller) : deferStream(context, startLater(principal));
    } catch (error) {
      return reject(context, statusOf(error));
    }
  }

  #startStream({ rpc, bytes, caller, isAllowed }: AdmittedStream, context: StreamCall): StreamHandler {
    let handler = NO_HANDLER;
    const stop = caller.access.watch(
      caller.principal,
      () => {
        handler.permissionsChanged?.();
        return isAllowed(caller);
      },
      () => {
        context.end(this.#denial(caller)); // etcd-access/revocable
        handler.cancel();
      },
    );
    context.onCancel(stop);
    const method = rpc.methodFor(caller);
    const call = revocableStream(context, stop);
    if (method.type === "bidi") handler = method.open(call);
    else if (method.type === "server-stream" && bytes !== undefined)
      handler = { ...NO_HANDLER, ...method.open(bytes, call) };
    return handler;
  }

  #denial(caller: EtcdCaller): GrpcStatus {
    const { type } = caller.principal.credential;
    // An acceptor does not know a user's permissions. With this status, the client tries another node.
    if (this.#authenticator.users === undefined && type !== "none" && type !== "guest")
      return statusOf(new EtcdError("UNHEALTHY"));
    const error = caller.denial();
    const isWithoutCredentials = error.code === "UNAUTHENTICATED" && (type === "none" || type === "guest");
    return isWithoutCredentials ? { ...statusOf(new EtcdError("USER_EMPTY")), detail: error.message } : statusOf(error);
  }
}

function run(rpc: Rpc, caller: EtcdCaller, bytes: Uint8Array, context: UnaryCall): void {
  const method = rpc.methodFor(caller);
  if (method.type === "unary") method.handle(bytes, context);
}

function reject(context: StreamCall, status: GrpcStatus): StreamHandler {
  context.end(status);
  return NO_HANDLER;
}

/** Pauses the client's messages until the handler exists. A failed assertion becomes an unhandled rejection. */
function deferStream(context: StreamCall, ready: Promise<() => StreamHandler>): StreamHandler {
  let isCanceled = false;
  const handler: StreamHandler = { ...NO_HANDLER, cancel: () => (isCanceled = true) };
  context.pause();
  ready
    .then((start) => {
      if (isCanceled) return;
      Object.assign(handler, start());
      context.resume();
    })
    .catch((error: unknown) => context.end(statusOf(error)));
  return handler;
}

/**
 * A stream outlives the token of a login (`LOGIN_TTL_MS`), like a SQL session. etcd's clients do not log in again for
 * an open stream, so their watches would end permanently.
 */
function withoutLoginExpiry(principal: Principal): Principal {
  const isLogin = principal.credential.type === "password" && principal.restrictions.length === 0;
  return isLogin ? { ...principal, expiresAtMs: undefined } : principal;
}

/** Collects the handler's cancel callbacks, and calls `onEnd` with the response. */
function revocableCall(context: UnaryCall, cancels: (() => void)[], onEnd: () => void): UnaryCall {
  return {
    timeoutMs: context.timeoutMs,
    client: context.client,
    admit: (size) => context.admit(size),
    onCancel: (cancel) => {
      cancels.push(cancel);
      context.onCancel(cancel);
    },
    reply: (message) => {
      onEnd();
      context.reply(message);
    },
    replyFramed: (framed, more) => {
      onEnd();
      context.replyFramed(framed, more);
    },
    fail: (status) => {
      onEnd();
      context.fail(status);
    },
  };
}

function revocableStream(context: StreamCall, onEnd: () => void): StreamCall {
  return {
    timeoutMs: context.timeoutMs,
    client: context.client,
    onCancel: (cancel) => context.onCancel(cancel),
    send: (message) => context.send(message),
    sendFramed: (framed, more) => context.sendFramed(framed, more),
    hasSpace: (size) => context.hasSpace(size),
    pause: () => context.pause(),
    resume: () => context.resume(),
    end: (status) => {
      onEnd();
      context.end(status);
    },
  };
}
