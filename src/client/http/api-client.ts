/**
 * Calls the JSON API (`docs/reference/http-api.md`) on whichever endpoint answers. Each call opens a new connection,
 * because a command makes few calls.
 * Source  RFC 9110, section 9.2.2 (what may be repeated after a broken connection).
 *
 * F1. A call that may already have changed something is never sent twice. The client tries the next endpoint only if
 *     nothing was sent, if the refusal promises that nothing was done, or if the call is a read or marked `repeatable`.
 * F2. All attempts of one call share one deadline.
 * F3. With several endpoints, the client first looks for one that answers a trivial request, because a process that
 *     hangs still accepts connections but never answers.
 * F4. An election is waited for. A majority that is lost is not: the call fails when every node that answers misses it.
 */
import https from "node:https";
import * as v from "valibot";
import { AlthingError, type ErrorCode, errors } from "../../base/errors.ts";
import { clock } from "../clock.ts";
import { API_PREFIX, LIMITS_NAME } from "../../database/remote/api-path.ts";
import { http } from "../../host/node-http.ts";
import { sleep } from "../../ports/clock.ts";
import { reasonOf } from "../socket-error.ts";

export type AnswerSchema<T> = v.GenericSchema<unknown, T>;

interface Call {
  readonly method: "GET" | "POST";
  /** The path below the API's prefix. */
  readonly path: string;
  readonly body?: object;
  /** True if the call changes nothing. */
  readonly reads?: boolean;
  /** True if sending the call twice has the same effect as once. */
  readonly repeatable?: boolean;
}

interface HttpAnswer {
  readonly status: number;
  readonly text: string;
}

/**
 * `not-sent`: no server can have seen the call. `lost`: it was sent, and its outcome is unknown. `late`:
 * the same, after a timeout.
 */
class CallTrouble extends Error {
  readonly progress: "not-sent" | "lost" | "late";

  constructor(progress: CallTrouble["progress"], message: string) {
    super(message);
    this.name = "CallTrouble";
    this.progress = progress;
  }
}

const errorAnswer = v.object({
  error: v.object({
    code: v.string(),
    message: v.string(),
    statement: v.exactOptional(v.number()),
    missing: v.exactOptional(v.array(v.number())),
  }),
});

/** Errors of one node after which another node, or the same one a moment later, may succeed. */
const movesOn: ReadonlySet<string> = new Set<ErrorCode>(["GROUP_NO_LEADER", "NOT_LEADER", "CLOSED", "UNREACHABLE"]);
const PAUSE_MS = 100;
/** No call is repeated with less time left. It would be cut off, and a clear refusal would become an unknown outcome. */
const LAST_ROUND_MS = 1_000;
const ANSWER_BYTES_MAX = 64 * 1024 * 1024;

export class ApiClient {
  readonly endpoints: readonly string[];
  readonly timeoutMs: number;
  readonly #signal: AbortSignal;
  /** The endpoint that answered last; the next call starts with it. */
  #preferred = 0;
  /** True after the search of F3. */
  #isAwake = false;

  constructor(endpoints: readonly string[], options: { readonly timeoutMs: number; readonly signal: AbortSignal }) {
    this.endpoints = endpoints;
    this.timeoutMs = options.timeoutMs;
    this.#signal = options.signal;
  }

  /** A client for the endpoint that answered last only: an open transaction lives on that node. */
  here(): ApiClient {
    const endpoint = this.endpoints[this.#preferred] ?? "";
    return new ApiClient([endpoint], { timeoutMs: this.timeoutMs, signal: this.#signal });
  }

  /**
   * The time limit to give a transaction at its node.
   * It is shorter than ours, so that the node can still report a rollback.
   */
  get transactionMs(): number {
    return Math.max(1, Math.min(600_000, Math.floor(this.timeoutMs * 0.9)));
  }

  get<T>(path: string, schema: AnswerSchema<T>): Promise<T> {
    return this.#call({ method: "GET", path, reads: true }, schema);
  }

  post<T>(
    path: string,
    body: object,
    schema: AnswerSchema<T>,
    of: Pick<Call, "reads" | "repeatable"> = {},
  ): Promise<T> {
    return this.#call({ method: "POST", path, body, ...of }, schema);
  }

  async #call<T>(call: Call, schema: AnswerSchema<T>): Promise<T> {
    const deadline = performance.now() + this.timeoutMs;
    const leftMs = (): number => deadline - performance.now();
    /** The error of a node that answers but cannot serve now. */
    let refusal: AlthingError | undefined;
    /** F4. */
    let mayRecover = false;
    if (!this.#isAwake && this.endpoints.length > 1) await this.#findAwake(leftMs);
    for (let tried = 0; ; tried++) {
      const index = (this.#preferred + tried) % this.endpoints.length;
      const endpoint = this.endpoints[index] ?? "";
      let failure: AlthingError;
      try {
        // An endpoint that never answers leaves time for the others.
        const share = leftMs() / (this.endpoints.length - (tried % this.endpoints.length));
        const answer = await this.#send(endpoint, call, Math.max(1, share), Math.max(1, leftMs()));
        this.#preferred = index;
        if (answer.status === 200) return readAnswer(answer.text, schema, endpoint);
        failure = readRefusal(answer, endpoint);
        if (!movesOn.has(failure.code)) throw failure;
        refusal = failure;
        mayRecover ||= !lacksMajority(failure);
      } catch (error) {
        if (!(error instanceof CallTrouble)) throw error;
        failure = this.#troubled(error, call, endpoint);
        const mayRepeat = (call.reads === true || call.repeatable === true) && error.progress === "lost";
        if (error.progress !== "not-sent" && !mayRepeat) throw failure; // F1
      }
      if ((tried + 1) % this.endpoints.length > 0) continue;
      if (refusal === undefined || !mayRecover || this.#signal.aborted) throw refusal ?? failure;
      await sleep(clock, Math.min(PAUSE_MS, Math.max(0, leftMs())), this.#signal);
      if (leftMs() < Math.min(LAST_ROUND_MS, this.timeoutMs / 2)) throw refusal;
      refusal = undefined;
      mayRecover = false;
    }
  }

  /** F3. */
  async #findAwake(leftMs: () => number): Promise<void> {
    const { length } = this.endpoints;
    this.#isAwake = true; // the search runs only once
    for (let tried = 0; tried < length; tried++) {
      const share = Math.max(1, leftMs() / (length - tried + 1));
      try {
        await this.#send(this.endpoints[tried] ?? "", { method: "GET", path: LIMITS_NAME }, share, share);
        this.#preferred = tried;
        return;
      } catch (error) {
        if (!(error instanceof CallTrouble)) throw error;
      }
    }
  }

  #send(endpoint: string, { method, path, body }: Call, connectMs: number, wholeMs: number): Promise<HttpAnswer> {
    const url = new URL(`${API_PREFIX}${path}`, endpoint);
    const client = url.protocol === "https:" ? https : http;
    const payload = body === undefined ? undefined : JSON.stringify(body);
    const headers =
      payload === undefined ? {} : { "content-type": "application/json", "content-length": Buffer.byteLength(payload) };
    return new Promise((resolve, reject) => {
      let isSent = false;
      const request = client.request(url, { method, headers, agent: false, signal: this.#signal });
      const fail = (progress: CallTrouble["progress"], message: string): void => {
        clearTimeout(connecting);
        clearTimeout(whole);
        reject(new CallTrouble(isSent ? progress : "not-sent", message));
        request.destroy();
      };
      const connecting = setTimeout(() => fail("late", "no answer"), connectMs);
      const whole = setTimeout(() => fail("late", "no answer in time"), wholeMs);
      request.on("socket", (socket) =>
        socket.once("connect", () => {
          isSent = true;
          clearTimeout(connecting);
        }),
      );
      request.on("error", (error) => fail("lost", reasonOf(error)));
      request.on("response", (response) => {
        const chunks: Buffer[] = [];
        let bytes = 0;
        response.on("data", (chunk: Buffer) => {
          bytes += chunk.length;
          if (bytes > ANSWER_BYTES_MAX) fail("lost", `the answer is longer than ${ANSWER_BYTES_MAX} bytes`);
          else chunks.push(chunk);
        });
        response.on("error", (error) => fail("lost", reasonOf(error)));
        response.on("end", () => {
          clearTimeout(whole);
          resolve({ status: response.statusCode ?? 0, text: Buffer.concat(chunks).toString() });
        });
      });
      request.end(payload);
    });
  }

  #troubled({ progress, message }: CallTrouble, { reads = false }: Call, endpoint: string): AlthingError {
    if (progress === "not-sent") {
      const where = this.endpoints.length === 1 ? endpoint : `any of ${this.endpoints.join(", ")}`;
      return new AlthingError("UNREACHABLE", `Cannot reach ${where}: ${message}`);
    }
    const isLate = progress === "late";
    if (reads || isLate) {
      const more = reads ? "" : "; a change may still happen";
      return new AlthingError(
        isLate ? "TIMEOUT" : "UNREACHABLE",
        `Cannot complete the call at ${endpoint}: ${message}${more}`,
        {
          details: { next: isLate ? "check the status of the cluster, or use a longer timeout" : "run it again" },
        },
      );
    }
    return new AlthingError(
      "OUTCOME_UNKNOWN",
      `Cannot tell the outcome: ${endpoint} ${message}; the change may or may not have happened`,
      { details: { next: "check whether the change was applied before you retry" } },
    );
  }
}

function readAnswer<T>(text: string, schema: AnswerSchema<T>, endpoint: string): T {
  const parsed = v.safeParse(schema, jsonOf(text));
  if (parsed.success) return parsed.output;
  const at = v.getDotPath(parsed.issues[0]) ?? "";
  throw new AlthingError(
    "OUTCOME_UNKNOWN",
    `Cannot read the answer of ${endpoint}: ${at} ${parsed.issues[0].message}`,
    {
      details: { next: "use the version of althing that the cluster runs" },
    },
  );
}

function readRefusal({ status, text }: HttpAnswer, endpoint: string): AlthingError {
  const parsed = v.safeParse(errorAnswer, jsonOf(text));
  if (!parsed.success) {
    const said = text.trim();
    const isPage = said === "" || said.startsWith("<");
    const strange = isPage ? `it answers like a proxy or another server, with HTTP status ${status}` : said;
    const why = status === 404 ? "it has no keyspace: an acceptor, another server, or an older version" : strange;
    return new AlthingError("OUTCOME_UNKNOWN", `Cannot do this at ${endpoint}: ${why.slice(0, 300)}`, {
      details: { next: "use the endpoint of another node" },
    });
  }
  const { code, message, ...details } = parsed.output.error;
  if (isErrorCode(code)) return new AlthingError(code, message, { details });
  return new AlthingError("OUTCOME_UNKNOWN", `${message} (at ${endpoint})`, { details: { remoteCode: code } });
}

/** F4. The node has waited for the others before it says so. */
const lacksMajority = ({ details }: AlthingError): boolean => details["missing"] !== undefined;

const isErrorCode = (code: string): code is ErrorCode => Object.hasOwn(errors, code);

function jsonOf(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
    return undefined;
  }
}
