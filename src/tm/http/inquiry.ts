/**
 * Asks the cluster that has the decision log what a prepared branch must do, so that a participant does not depend on
 * a live manager to learn a decision.
 * Source  Mohan, Lindsay & Obermarck 1986, section 2 (the inquiry of a subordinate in doubt).
 */
import { AlthingError, messageOf } from "../../base/errors.ts";
import { checkKnownOptions } from "../../base/known-options.ts";
import type { Clock } from "../../ports/clock.ts";
import { withDeadline } from "../../ports/deadline.ts";
import type { Outbound } from "../../ports/outbound.ts";
import type { Decision } from "../log/records.ts";
import { DEFAULT_NAMESPACE } from "../namespace.ts";
import { parseXid, type Xid } from "../xid.ts";
import { BODY_BYTES_MAX, baseUrlOf, fieldsOf } from "./protocol.ts";

/** Where a participant asks for decisions. */
export interface InquiryOptions {
  /** A node, or a load balancer in front of the nodes: `https://althing.example:7400`. */
  readonly url: string;
  /** A bearer token with the permission to read the log. */
  readonly token?: string | undefined;
  /** The namespace of the managers. Default `default`. */
  readonly namespace?: string | undefined;
}

type Ports = { readonly outbound: Outbound; readonly clock: Pick<Clock, "timer"> };

const TIMEOUT_MS = 10_000;

export class Inquiry {
  readonly #ports: Ports;
  readonly #url: string;
  readonly #query: string;
  readonly #headers: Readonly<Record<string, string>>;

  /** Throws AlthingError REQUEST_INVALID. */
  constructor(ports: Ports, options: InquiryOptions) {
    const action = "create a participant: inquiry";
    checkKnownOptions(action, options, ["url", "token", "namespace"]);
    const { url, token, namespace = DEFAULT_NAMESPACE } = options;
    this.#ports = ports;
    this.#url = baseUrlOf(action, url);
    this.#query = `?namespace=${encodeURIComponent(namespace)}`;
    this.#headers = token === undefined ? {} : { authorization: `Bearer ${token}` };
  }

  /** Returns undefined if there is no decision yet, or the log does not know it. Fails with UNREACHABLE. */
  async decisionOf(xid: Xid, signal: AbortSignal): Promise<Decision | undefined> {
    const { outbound, clock } = this.#ports;
    const txId = parseXid(xid)?.txId;
    const url = `${this.#url}/_althing/v1/two-phase-commit/transactions/${txId}/outcome${this.#query}`;
    const request = { method: "GET", url, headers: this.#headers, body: undefined, responseBytesMax: BODY_BYTES_MAX };
    const failed = (reason: string, cause?: unknown): AlthingError => {
      const message = `Cannot ask ${this.#url} about the transaction ${txId}: ${reason}. Its branch stays prepared`;
      return new AlthingError("UNREACHABLE", message, { cause });
    };
    const { status, body } = await withDeadline(clock, "ask", { signal, timeoutMs: TIMEOUT_MS }, (bounded) =>
      outbound.send({ ...request, signal: bounded ?? signal }),
    ).catch((cause: unknown) => Promise.reject(failed(messageOf(cause), cause)));
    const verdict = status === 200 ? fieldsOf(body)?.["verdict"] : undefined;
    if (verdict === "commit" || verdict === "abort") return verdict;
    if (verdict === "wait" || verdict === "unknown") return undefined;
    throw failed(`it responded with ${status} and no verdict; check the URL and the token`);
  }
}
