/**
 * The service's side of the HTTP participant protocol: routes requests, and ends the branches that managers have left.
 * Leaves  the states of a branch to `branches.ts`.
 *
 * tm-participant/signed-only. A request that is not signed with the secret reaches no handler and no store.
 * tm-participant/opaque-errors. The response to an internal error names no table and no file.
 */

import type { SignedRequest } from "../../access/message-signature.ts";
import { AlthingError } from "../../base/errors.ts";
import { checkKnownOptions } from "../../base/known-options.ts";
import { notify } from "../../base/notify.ts";
import { type JsonCompatible, jsonText } from "../../database/value-codec.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Outbound } from "../../ports/outbound.ts";
import type { Random } from "../../ports/random.ts";
import { parseXid, type Xid } from "../xid.ts";
import type { BranchStore } from "./branch-store.ts";
import { Branches, type CallRequest, HttpRejection, type Operations } from "./branches.ts";
import { Inquiry, type InquiryOptions } from "./inquiry.ts";
import { BranchRejected, CALLS_MAX, checkSecret, type Fields, fieldsOf, transactionSignature } from "./protocol.ts";

/** The options of `participant`. */
export interface ParticipantOptions<C> {
  /** `postgresStore(pool)`, `databaseStore(node.db)` or your own. It must be the database that the handlers change. */
  readonly store: BranchStore<C>;
  /** The secret that managers sign their requests with. Without it, requests are not authenticated. */
  readonly secret?: string;
  /** The cluster that has the decision log. It is asked about branches that stay prepared for 10 s. */
  readonly inquiry?: InquiryOptions;
  /** How long branches that have ended are kept. It must exceed any outage of all managers. Default 30 days. */
  readonly retentionMs?: number;
  /** The time limit for the handlers of one request. After it they count as failed. Default 60 s. */
  readonly timeoutMs?: number;
  /** Receives errors that cause status 500, and those of background work. Default: process warnings. */
  readonly onError?: (error: unknown) => void;
}

export interface ParticipantResponse {
  readonly status: number;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string;
}

interface Ports {
  readonly clock: Pick<Clock, "wallMs" | "timer">;
  readonly random: Pick<Random, "bytes">;
  readonly outbound: Outbound;
}

const RETENTION_MS = 30 * 86_400_000;
const INQUIRE_AFTER_MS = 10_000;
const PAGE = 500;
/** The participant may be mounted at any path. */
const ROUTE = /\/(?:(identity|branches)|branches\/([^/]+)(?:\/(prepare|commit|rollback)|\/(calls)\/([1-9]\d{0,3}))?)$/;

export class ParticipantService<C> {
  readonly #ports: Ports;
  readonly #options: ParticipantOptions<C>;
  readonly #branches: Branches<C>;
  readonly #inquiry: Inquiry | undefined;

  /** Throws AlthingError REQUEST_INVALID. */
  constructor(ports: Ports, options: ParticipantOptions<C>, operations: Operations<C>) {
    checkOptions(options, operations);
    this.#ports = ports;
    this.#options = options;
    this.#branches = new Branches(options.store, operations, ports.clock, options.timeoutMs);
    this.#inquiry = options.inquiry === undefined ? undefined : new Inquiry(ports, options.inquiry);
  }

  async respond(request: SignedRequest): Promise<ParticipantResponse> {
    const { secret, onError } = this.#options;
    try {
      const nowMs = this.#ports.clock.wallMs();
      const fault = secret === undefined ? undefined : transactionSignature.fault(request, secret, nowMs);
      if (fault !== undefined) throw new HttpRejection(401, fault); // tm-participant/signed-only
      return json(200, await this.#route(request));
    } catch (error) {
      if (error instanceof HttpRejection) return json(error.status, { reason: error.message, details: error.details });
      notify(() => onError?.(error));
      return json(500, { reason: "the participant has failed" }); // tm-participant/opaque-errors
    }
  }

  /** Rolls back expired branches, asks about prepared ones, and deletes old ones. It reports errors to `onError`. */
  async sweep(signal: AbortSignal): Promise<void> {
    const { store, retentionMs = RETENTION_MS, onError } = this.#options;
    const nowMs = this.#ports.clock.wallMs();
    const report = (error: unknown): void => (signal.aborted ? undefined : notify(() => onError?.(error)));
    const expire = async (): Promise<void> => {
      for await (const xid of this.#older("active", nowMs, signal)) await this.#branches.expire(xid).catch(report);
    };
    const inquire = async (inquiry: Inquiry): Promise<void> => {
      for await (const xid of this.#older("prepared", nowMs - INQUIRE_AFTER_MS, signal)) {
        const decision = await inquiry.decisionOf(xid, signal);
        if (decision === "commit") await this.#branches.commit(xid).catch(report);
        if (decision === "abort") await this.#branches.rollback(xid).catch(report);
      }
    };
    const purge = async (): Promise<void> => {
      while (!signal.aborted && (await store.purge(Math.max(0, Math.floor(nowMs - retentionMs)), PAGE)) === PAGE);
    };
    await expire().catch(report);
    if (this.#inquiry !== undefined) await inquire(this.#inquiry).catch(report);
    await purge().catch(report);
  }

  async *#older(state: "active" | "prepared", beforeMs: number, signal: AbortSignal): AsyncIterable<Xid> {
    for (let after: Xid | undefined = ""; after !== undefined && !signal.aborted;) {
      const page = await this.#options.store.list(state, after, PAGE);
      for (const { xid, atMs } of page) if (atMs <= beforeMs && !signal.aborted) yield xid;
      after = page[PAGE - 1]?.xid;
    }
  }

  async #route({ method, target, body }: SignedRequest): Promise<JsonCompatible> {
    const [path = "", query = ""] = target.split("?");
    const [, list, xid = "", phase, calls, number] = ROUTE.exec(path) ?? [];
    const name = list ?? phase ?? calls ?? "status";
    const isRead = phase === undefined && calls === undefined;
    if (list === undefined && parseXid(xid) === undefined) throw new HttpRejection(404, "there is no such path");
    if (method !== (isRead ? "GET" : "POST"))
      throw new HttpRejection(405, `this path needs ${isRead ? "GET" : "POST"}`);
    switch (name) {
      case "identity":
        return { id: await this.#options.store.identity(this.#ports.random.bytes(16).toHex()) };
      case "branches": {
        const after = /(?:^|&)after=([\w-]{1,64})(?:&|$)/.exec(query)?.[1] ?? "";
        const page = await this.#options.store.list("prepared", after, PAGE);
        return { branches: page.map((branch) => ({ xid: branch.xid, preparedAtMs: branch.atMs })) };
      }
      case "calls":
        return { result: await this.#branches.call(xid, callOf(Number(number), bodyOf(body))).catch(rejected) };
      case "prepare":
        return { vote: await this.#branches.prepare(xid, numbersOf(bodyOf(body))).catch(rejected) };
      case "commit":
      case "rollback":
        return { state: await this.#branches[name](xid) };
      default:
        return { state: await this.#branches.status(xid) };
    }
  }
}

function checkOptions<C>(options: ParticipantOptions<C>, operations: Operations<C>): void {
  const action = "create a participant";
  const invalid = (reason: string): AlthingError => new AlthingError("REQUEST_INVALID", `Cannot ${action}: ${reason}`);
  checkKnownOptions(action, options, ["store", "secret", "inquiry", "retentionMs", "timeoutMs", "onError"]);
  checkSecret(action, options);
  const { store, retentionMs = RETENTION_MS, timeoutMs, onError } = options;
  if (typeof store?.update !== "function") throw invalid("it needs a store, such as postgresStore(pool)");
  if (typeof retentionMs !== "number" || !(retentionMs > 0)) throw invalid("retentionMs must be a number above 0");
  if (timeoutMs !== undefined && (typeof timeoutMs !== "number" || !(timeoutMs > 0)))
    throw invalid("timeoutMs must be a number above 0");
  if (onError !== undefined && typeof onError !== "function") throw invalid("onError must be a function");
  for (const [name, handlers] of Object.entries(operations)) {
    checkKnownOptions(`create the operation ${name}`, handlers, ["call", "prepare", "commit", "rollback"]);
    if (handlers?.call === undefined || Object.values(handlers).some((handler) => typeof handler !== "function"))
      throw invalid(`the operation ${name} needs a function \`call\`, and its other handlers must be functions`);
  }
}

/** Only a call and a vote can be rejected. */
function rejected(error: unknown): never {
  if (!(error instanceof BranchRejected)) throw error;
  const details = error.details["details"] as JsonCompatible | undefined;
  jsonText(details ?? null); // throws if it is not JSON
  throw new HttpRejection(409, error.message, details);
}

function bodyOf(body: Uint8Array): Fields {
  try {
    const fields = fieldsOf(new TextDecoder().decode(body));
    jsonText([fields as JsonCompatible]); // it is stored one level deeper
    if (fields !== undefined) return fields;
  } catch {
    // invalid UTF-8, or nested too deeply
  }
  throw new HttpRejection(400, "the body is not a JSON object, or is nested too deeply");
}

function callOf(number: number, { operation, input = null, timeoutMs }: Fields): CallRequest {
  if (number > CALLS_MAX) throw new HttpRejection(400, `a branch has at most ${CALLS_MAX} calls`);
  if (typeof operation !== "string") throw new HttpRejection(400, "operation must be a string");
  if (typeof timeoutMs !== "number" || !(timeoutMs > 0 && timeoutMs < 2 ** 31))
    throw new HttpRejection(400, "timeoutMs must be a number above 0 and below 2^31");
  return { number, operation, input: input as JsonCompatible, timeoutMs }; // it was parsed from JSON
}

function numbersOf({ calls }: Fields): readonly number[] {
  if (Array.isArray(calls) && calls.every(Number.isInteger)) return calls as readonly number[];
  throw new HttpRejection(400, "calls must be an array of integers");
}

const json = (status: number, value: JsonCompatible): ParticipantResponse => ({
  status,
  headers: { "content-type": "application/json", "cache-control": "no-store" },
  body: JSON.stringify(value),
});
