/**
 * Chooses the endpoint for each attempt of an HTTP request, and decides whether to retry (design/package.md#clients). A
 * round tries every endpoint once, without delays. Rounds are separated by a backoff.
 * Source  RFC 9110, section 9.2.2 (idempotent methods).
 *
 * failover/at-most-once. A request that may have been executed is retried only if the caller declares it idempotent.
 * failover/unknown-stays-unknown. Once an attempt of a write may have been executed, the write never fails with an
 *     error that implies no effect, whatever later attempts report.
 * failover/fail-fast. Another round starts only after a transient failure, such as an election or an overloaded node.
 *     If every node is unreachable or reports that the majority is lost, the request fails after one round.
 *
 * Example: node 1 crashes after it has received a request. An upload of part 3 is retried on node 2, where it replaces
 * the first copy if there is one. A rename is not retried: the second attempt would fail because the file has moved,
 * and the caller would conclude that nothing had changed.
 */
import type { Backoff } from "../../base/backoff.ts";
import { AlthingError } from "../../base/errors.ts";
import { SESSION_ENDED } from "../../fs/inodes/inode-service.ts";
import type { Clock } from "../../ports/clock.ts";
import { Retries } from "../../ports/retry.ts";
import { isAboutTls } from "../socket-error.ts";

export interface FailoverOptions {
  /** True if executing the request twice has the same effect as executing it once. */
  readonly idempotent: boolean;
  /** True if the request has no effect that the caller must know about after a failure. */
  readonly readOnly: boolean;
  /** No round starts later than this after the first one. 0 allows a single round. */
  readonly retryForMs: number;
  /** True if no time is left for another attempt. It would time out too, and move the next request past a good node. */
  readonly isExpired?: () => boolean;
  readonly signal?: AbortSignal | undefined;
}

const BACKOFF: Backoff = { initialDelayMs: 20, maxDelayMs: 500, factor: 3 };

export class Failover {
  readonly endpoints: readonly string[];
  readonly #clock: Clock;
  #preferred = 0;

  /** `endpoints` are URLs without a path, at least one. */
  constructor(endpoints: readonly string[], clock: Clock) {
    this.endpoints = endpoints;
    this.#clock = clock;
  }

  /** The endpoint that responded last. The next request starts there. */
  get endpoint(): string {
    return this.endpoints[this.#preferred] ?? "";
  }

  /** Makes the next request start after `failed`, unless a concurrent request has already left that endpoint. */
  advance(failed: string = this.endpoint): void {
    if (failed === this.endpoint) this.#preferred = (this.#preferred + 1) % this.endpoints.length;
  }

  /**
   * Calls `attempt` until it succeeds. Its second argument is the number of endpoints left in the round, including this
   * one. If all attempts fail, the error of a node that responded takes precedence over connection errors.
   */
  async run<T>(options: FailoverOptions, attempt: (endpoint: string, remaining: number) => Promise<T>): Promise<T> {
    if (options.readOnly) return await this.#runRounds(options, attempt);
    let unknown: AlthingError | undefined;
    const watched = (endpoint: string, remaining: number): Promise<T> =>
      attempt(endpoint, remaining).catch((error: unknown) => {
        if (error instanceof AlthingError && classify(error) === "unknown") unknown = error;
        throw error;
      });
    try {
      return await this.#runRounds(options, watched);
    } catch (error) {
      if (unknown === undefined || !(error instanceof AlthingError) || error.retry === "unsafe") throw error;
      // failover/unknown-stays-unknown
      const message = `${unknown.message}; a retry failed with ${error.code}`;
      throw new AlthingError("OUTCOME_UNKNOWN", message, { details: unknown.details, cause: error });
    }
  }

  async #runRounds<T>(
    { idempotent, retryForMs, isExpired, signal }: FailoverOptions,
    attempt: (endpoint: string, remaining: number) => Promise<T>,
  ): Promise<T> {
    const { endpoints } = this;
    const rounds = new Retries({ clock: this.#clock }, { ...BACKOFF, timeoutMs: retryForMs, signal });
    let reported: AlthingError | undefined;
    for (;;) {
      const first = this.#preferred;
      let transient = false;
      let unreachable: AlthingError | undefined;
      for (let i = 0; i < endpoints.length; i++) {
        const index = (first + i) % endpoints.length;
        // The node may hang. A caller whose timeout is shorter than the transport's would never leave it otherwise.
        // The caller's next request can start before this attempt has failed, so the signal itself moves on.
        const leave = (): void => {
          if (index === this.#preferred) this.advance();
        };
        signal?.addEventListener("abort", leave, { once: true });
        try {
          const result = await attempt(endpoints[index] ?? "", endpoints.length - i);
          this.#preferred = index;
          return result;
        } catch (error) {
          if (!(error instanceof AlthingError) || signal?.aborted === true) throw error;
          const kind = classify(error);
          if (kind === "permanent") throw error;
          leave();
          if ((kind === "unknown" || kind === "foreign") && !idempotent) throw error; // failover/at-most-once
          if (kind === "unreachable") unreachable = isAboutTls(whyOf(unreachable)) ? unreachable : error;
          else if (kind !== "foreign" || reported === undefined) reported = error;
          if (isExpired?.() === true) throw reported ?? this.#noneReachable(unreachable);
          transient ||= kind === "busy" || kind === "unknown";
        } finally {
          signal?.removeEventListener("abort", leave);
        }
      }
      // failover/fail-fast
      if (!transient || !(await rounds.wait())) throw reported ?? this.#noneReachable(unreachable);
    }
  }

  #noneReachable(last: AlthingError | undefined): AlthingError {
    if (last !== undefined && this.endpoints.length === 1) return last;
    const message = `Cannot reach any of ${this.endpoints.join(", ")}: ${whyOf(last)}`;
    return new AlthingError("UNREACHABLE", message, { cause: last });
  }
}

const whyOf = (error: AlthingError | undefined): string => String(error?.details["why"]);

type FailureKind =
  /** A retry would fail in the same way. */
  | "permanent"
  /** The request may have been executed. */
  | "unknown"
  /** The response is not from a data node of this version. Another endpoint may work, but waiting does not help. */
  | "foreign"
  /** The request was not sent. */
  | "unreachable"
  /** The node rejected the request, and may accept it soon. */
  | "busy"
  /** The node rejected the request because it cannot reach other nodes. It has already waited for them. */
  | "isolated";

function classify({ code, details }: AlthingError): FailureKind {
  switch (code) {
    case "UNREACHABLE":
      return details["endpoint"] === undefined ? "isolated" : "unreachable";
    case "GROUP_NO_LEADER":
      return details["missing"] === undefined ? "busy" : "isolated";
    case "GROUP_OVERLOADED":
    case "NOT_LEADER":
    case "CLOSED":
      return "busy";
    case "OUTCOME_UNKNOWN":
      if (details["reason"] === "unknown-handle") return "permanent"; // a repeated commit gets the same response
      return Number(details["status"]) < 500 ? "foreign" : "unknown"; // a proxy's 502 may pass, its 403 will not
    case "SESSION_EXPIRED":
      return details["reason"] === SESSION_ENDED ? "permanent" : "unknown";
    case "TIMEOUT":
      return "unknown";
    default:
      return "permanent";
  }
}
