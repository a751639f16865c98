/**
 * The manager's side of the HTTP participant protocol (design/transactions.md#resources).
 * Leaves  connections to `ports/outbound.ts`; deadlines, and retries of the second phase, to the manager.
 *
 * tm-http/explicit-response. Only status 200 with the expected field counts as a vote or a state. Anything else, such
 *     as a redirect or the page of a proxy, is an error: a missing vote, or a second phase that is retried.
 * tm-http/known-calls. A branch is prepared only if the outcome of each of its calls is known, even if the application
 *     has caught the error of one, or has not awaited it. A rejection permits the prepare only if the application has
 *     received it before its function ended. Otherwise a missing `await` would commit a payment without its seat.
 */
import { constantDelay } from "../../base/backoff.ts";
import { utf8 } from "../../base/bytes.ts";
import { AlthingError, type ErrorCode, hasCode, messageOf } from "../../base/errors.ts";
import { checkKnownOptions } from "../../base/known-options.ts";
import { TIMER_MS_MAX } from "../../base/timer-limit.ts";
import { type JsonCompatible, jsonText } from "../../database/value-codec.ts";
import type { Clock } from "../../ports/clock.ts";
import { type WaitOptions, waitOptionNames, withDeadline } from "../../ports/deadline.ts";
import type { Outbound, OutboundResponse } from "../../ports/outbound.ts";
import { retry } from "../../ports/retry.ts";
import type { BeginOptions, BranchState, CallOptions, PreparedBranch, Resource, Vote } from "../resource.ts";
import { parseXid, type Xid } from "../xid.ts";
import {
  BODY_BYTES_MAX,
  BranchRejected,
  type BranchStatus,
  baseUrlOf,
  branchStatuses,
  CALLS_MAX,
  checkSecret,
  type Fields,
  fieldsOf,
  transactionSignature,
} from "./protocol.ts";

/** The options of `httpResource`. */
export interface HttpResourceOptions {
  /** Signs the requests. Use a different secret for each participant. */
  readonly secret?: string;
  /** Sent with each request, for example `authorization` for a gateway. */
  readonly headers?: Readonly<Record<string, string>>;
}

/** What `tx.use` returns for an HTTP participant. */
export interface HttpBranch {
  /**
   * Calls an operation of the participant, and returns its result. Calls execute in order. If you catch a
   * `BranchRejected`, the transaction may continue; after any other failure it cannot commit. `T` is an unchecked
   * assertion by the caller.
   */
  call<T = unknown>(operation: string, input?: JsonCompatible): Promise<T>;
}

/** An HTTP participant as a resource. */
export interface HttpResource extends Resource<HttpBranch> {
  /** Asks the participant for the state of a branch. */
  status(xid: Xid, options?: WaitOptions): Promise<BranchStatus>;
}

interface OpenBranch {
  readonly stop: AbortController;
  /** Monotonic time. */
  readonly deadlineMs: number;
  /** The numbers of the calls that have succeeded. */
  readonly done: number[];
  count: number;
  /** Settles when all calls so far have. */
  queue: Promise<unknown>;
  /** The calls whose promises the application has not used. */
  readonly unawaited: Set<Promise<unknown>>;
  /** The error of a call whose outcome is unknown, or that was rejected after the function had ended. */
  failure: Error | undefined;
  isClosed: boolean;
}

type Ports = { readonly outbound: Outbound; readonly clock: Pick<Clock, "wallMs" | "monotonicMs" | "timer"> };

const REASON_CHARS_MAX = 500;
const ID_CHARS_MAX = 200;
const STATUS_TIMEOUT_MS = 10_000;
/** One scan lists at most this many branches. Others are found when some of these have ended. */
const LISTED_MAX = 10_000;
/** For a keep-alive connection that the participant has just closed. Every request is idempotent. */
const RESEND = { ...constantDelay(20), maxAttempts: 2 };
const endStates = ["committed", "rolled-back", "mixed", "unknown"] as const;

/** Implements `HttpResource`. */
export class ParticipantClient implements HttpResource {
  readonly kind = "http";
  readonly #ports: Ports;
  readonly #url: string;
  readonly #secret: string | undefined;
  readonly #headers: Readonly<Record<string, string>>;
  readonly #open = new Map<Xid, OpenBranch>();

  /** Throws AlthingError REQUEST_INVALID. */
  constructor(ports: Ports, url: string, options: HttpResourceOptions = {}) {
    const action = "create an HTTP resource";
    checkKnownOptions(action, options, ["secret", "headers"]);
    checkSecret(action, options);
    this.#ports = ports;
    this.#url = baseUrlOf(action, url);
    this.#secret = options.secret;
    // The entries of a `Headers` or a `Map` are not properties, and would be ignored.
    if (Symbol.iterator in Object(options.headers))
      throw new AlthingError("REQUEST_INVALID", `Cannot ${action}: the headers must be a plain object`);
    const headers = Object.entries(options.headers ?? {});
    if (!headers.every(([name, value]) => /^[\w-]+$/.test(name) && typeof value === "string" && /^[ -~]*$/.test(value)))
      throw new AlthingError("REQUEST_INVALID", `Cannot ${action}: the headers must be strings of printable ASCII`);
    this.#headers = Object.fromEntries(headers.map(([name, value]) => [name.toLowerCase(), value]));
  }

  async identify({ signal }: CallOptions): Promise<string> {
    const { id } = await this.#request("identify", "/identity", undefined, signal).catch((cause: unknown) => {
      throw hasCode(cause, "UNAUTHENTICATED") ? new AlthingError("CONFIG_INVALID", cause.message, { cause }) : cause;
    });
    if (typeof id !== "string" || id === "" || id.length > ID_CHARS_MAX) throw this.#malformed("identify", "id");
    return id;
  }

  begin(xid: Xid, { timeoutMs }: BeginOptions): HttpBranch {
    const branch: OpenBranch = {
      stop: new AbortController(),
      deadlineMs: this.#ports.clock.monotonicMs() + timeoutMs,
      done: [],
      count: 0,
      queue: Promise.resolve(),
      unawaited: new Set(),
      failure: undefined,
      isClosed: false,
    };
    this.#open.set(xid, branch);
    return {
      call: <T>(operation: string, input?: JsonCompatible): Promise<T> => this.#call(xid, branch, operation, input),
    };
  }

  async prepare(xid: Xid, { signal }: CallOptions): Promise<Vote> {
    const branch = this.#open.get(xid);
    if (branch === undefined) throw this.#error("REQUEST_INVALID", "prepare a branch at", "the branch is not open");
    branch.isClosed = true;
    await branch.queue;
    if (branch.failure !== undefined) throw branch.failure; // tm-http/known-calls
    await Promise.all(branch.unawaited);
    this.#open.delete(xid);
    if (branch.done.length === 0) return "read-only";
    const action = "prepare a branch at";
    const { vote } = await this.#request(action, `/branches/${xid}/prepare`, { calls: branch.done }, signal, true);
    if (vote !== "prepared" && vote !== "read-only") throw this.#malformed(action, "vote"); // tm-http/explicit-response
    return vote;
  }

  async commit(xid: Xid, { signal }: CallOptions): Promise<BranchState> {
    return await this.#end("commit a branch at", `/branches/${xid}/commit`, signal);
  }

  async rollback(xid: Xid, { signal }: CallOptions): Promise<BranchState> {
    const branch = this.#open.get(xid);
    if (branch !== undefined) {
      this.#open.delete(xid);
      branch.isClosed = true;
      branch.stop.abort();
      if (branch.count === 0) return "rolled-back";
    }
    return await this.#end("roll back a branch at", `/branches/${xid}/rollback`, signal);
  }

  async status(xid: Xid, options: WaitOptions = {}): Promise<BranchStatus> {
    const action = "read a branch at";
    checkKnownOptions("read a branch", options, waitOptionNames);
    if (parseXid(xid) === undefined) throw this.#error("REQUEST_INVALID", action, "the xid is malformed");
    const wait = { signal: options.signal, timeoutMs: options.timeoutMs ?? STATUS_TIMEOUT_MS };
    const { state } = await withDeadline(this.#ports.clock, `${action} ${this.#url}`, wait, (signal) =>
      this.#request(action, `/branches/${xid}`, undefined, signal ?? new AbortController().signal),
    );
    const status = branchStatuses.find((one) => one === state);
    if (status === undefined) throw this.#malformed(action, "state");
    return status;
  }

  async recover({ signal }: CallOptions): Promise<readonly PreparedBranch[]> {
    const action = "list the branches of";
    const found: PreparedBranch[] = [];
    for (let after = ""; found.length < LISTED_MAX;) {
      const { branches } = await this.#request(action, `/branches?after=${after}`, undefined, signal);
      if (!Array.isArray(branches)) throw this.#malformed(action, "branches");
      if (branches.length === 0) break;
      for (const branch of branches as readonly (Fields | null)[]) {
        const { xid, preparedAtMs } = branch ?? {};
        if (typeof xid !== "string" || parseXid(xid) === undefined || xid <= after)
          throw this.#malformed(action, "xid");
        found.push({ xid, preparedAtMs: typeof preparedAtMs === "number" ? preparedAtMs : undefined });
        after = xid;
      }
    }
    return found;
  }

  #call<T>(xid: Xid, branch: OpenBranch, operation: string, input: JsonCompatible | undefined): Promise<T> {
    const action = `call ${String(operation)} at`;
    const invalid = (reason: string): AlthingError => this.#error("REQUEST_INVALID", action, reason);
    const { isClosed, queue } = branch;
    const call = async (): Promise<T> => {
      if (isClosed) throw invalid("the function of its transaction has ended");
      try {
        if (typeof operation !== "string") throw invalid("the operation must be a string");
        const copy: unknown = input === undefined ? undefined : JSON.parse(this.#textOf(action, input));
        await queue;
        if (branch.failure !== undefined) throw branch.failure;
        branch.stop.signal.throwIfAborted();
        if (branch.count === CALLS_MAX) throw invalid(`a branch has at most ${CALLS_MAX} calls`);
        const number = ++branch.count;
        const timeoutMs = Math.max(1, Math.ceil(branch.deadlineMs - this.#ports.clock.monotonicMs()));
        const body = { operation, input: copy as JsonCompatible, timeoutMs: Math.min(timeoutMs, TIMER_MS_MAX) };
        const fields = await this.#request(action, `/branches/${xid}/calls/${number}`, body, branch.stop.signal, true);
        if (!("result" in fields)) throw this.#malformed(action, "result");
        branch.done.push(number);
        return fields["result"] as T; // the caller's claim
      } catch (error) {
        // tm-http/known-calls
        if (!(error instanceof BranchRejected) || branch.isClosed) branch.failure ??= error as Error;
        throw error;
      }
    };
    const result = call();
    branch.queue = Promise.allSettled([queue, result]);
    branch.unawaited.add(result);
    return watched(result, () => branch.unawaited.delete(result));
  }

  async #end(action: string, path: string, signal: AbortSignal): Promise<BranchState> {
    const { state } = await this.#request(action, path, {}, signal);
    const ended = endStates.find((one) => one === state);
    if (ended === undefined) throw this.#malformed(action, "state"); // tm-http/explicit-response
    return ended;
  }

  async #request(
    action: string,
    path: string,
    body: JsonCompatible | undefined,
    signal: AbortSignal,
    mayReject = false,
  ): Promise<Fields> {
    const response = await this.#send(
      action,
      path,
      body === undefined ? undefined : this.#textOf(action, body),
      signal,
    );
    const { status } = response;
    const fields = fieldsOf(response.body);
    if (status === 200 && fields !== undefined) return fields;
    if (status === 200) throw this.#malformed(action, "JSON object");
    const given = fields?.["reason"];
    const reason = typeof given === "string" ? given.slice(0, REASON_CHARS_MAX).toWellFormed() : undefined;
    if (status === 409 && mayReject && reason !== undefined)
      throw new BranchRejected(reason, fields?.["details"] as JsonCompatible); // it was parsed from JSON
    const [code, next] = meaningOf(status, reason !== undefined);
    throw this.#error(
      code,
      action,
      `it responded with ${status}${reason === undefined ? "" : ` (${reason})`}; ${next}`,
    );
  }

  async #send(action: string, path: string, body: string | undefined, signal: AbortSignal): Promise<OutboundResponse> {
    const { outbound, clock } = this.#ports;
    const method = body === undefined ? "GET" : "POST";
    const url = this.#url + path;
    const bytes = utf8(body ?? "");
    if (bytes.length > BODY_BYTES_MAX)
      throw this.#error("REQUEST_TOO_LARGE", action, `the request has more than ${BODY_BYTES_MAX} bytes`);
    const unsigned = { method, target: url.slice(new URL(url).origin.length), headers: {}, body: bytes };
    const headers = {
      ...this.#headers,
      accept: "application/json",
      ...(body === undefined ? {} : { "content-type": "application/json" }),
      ...(this.#secret === undefined ? {} : transactionSignature.sign(unsigned, this.#secret, clock.wallMs())),
    };
    try {
      return await retry({ clock }, { ...RESEND, signal, retryIf: (error) => !(error instanceof AlthingError) }, () =>
        outbound.send({ method, url, headers, body, signal, responseBytesMax: BODY_BYTES_MAX }),
      );
    } catch (cause) {
      if (hasCode(cause, "REQUEST_TOO_LARGE")) throw this.#malformed(action, `body of at most ${BODY_BYTES_MAX} bytes`);
      const reason = signal.aborted ? "it has not responded in time" : messageOf(cause);
      throw this.#error("UNREACHABLE", action, `${reason}; check that it is running`, cause);
    }
  }

  #textOf(action: string, value: JsonCompatible): string {
    try {
      return jsonText(value);
    } catch (cause) {
      throw this.#error("REQUEST_INVALID", action, `the input is not JSON: ${messageOf(cause)}`, cause);
    }
  }

  #malformed(action: string, expected: string): AlthingError {
    const next = "check that the URL is that of a participant, and that it follows the protocol";
    return this.#error("UNREACHABLE", action, `its response has no valid ${expected}; ${next}`);
  }

  #error(code: ErrorCode, action: string, reason: string, cause?: unknown): AlthingError {
    return new AlthingError(code, `Cannot ${action} the participant ${this.#url}: ${reason}`, { cause });
  }
}

/** Calls `onUse` when the promise is awaited, or gets a handler. */
function watched<T>(promise: Promise<T>, onUse: () => void): Promise<T> {
  const get = (_: unknown, name: PropertyKey): unknown => {
    const member: unknown = Reflect.get(promise, name);
    if (name !== "then" && name !== "catch" && name !== "finally") return member;
    onUse();
    return (member as () => unknown).bind(promise); // a method of promises
  };
  return new Proxy<Promise<T>>(promise, { get });
}

/** `hasReason`: the response is the participant's own, and not that of a proxy. */
function meaningOf(status: number, hasReason: boolean): readonly [code: ErrorCode, next: string] {
  if (status === 401) return ["UNAUTHENTICATED", "check that both sides have the same secret, and their clocks"];
  if (status === 400 && hasReason) return ["REQUEST_INVALID", "correct the call"];
  if (status === 413) return ["REQUEST_TOO_LARGE", "send less data in one transaction"];
  if (status === 410) return ["TXN_RETRY", "retry the transaction"];
  if (status >= 300 && status < 400) return ["UNREACHABLE", "redirects are not followed, so use the final URL"];
  return ["UNREACHABLE", "check its URL and its log"];
}
