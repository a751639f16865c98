/** A route of the JSON API: a method, a path with parameters, and a function from one JSON object to another. */

import type { IncomingMessage } from "node:http";
import type { AccessRule } from "../../access/access-rule.ts";
import type { Principal } from "../../access/principal.ts";
import { AlthingError } from "../../base/errors.ts";
import type { ResponseMemory } from "../http/response-memory.ts";

export type JsonObject = Readonly<Record<string, unknown>>;

export interface ApiCall {
  /** The parts of the request's path where the route's path has `{}`. */
  readonly names: readonly string[];
  /** For a GET the fields of the query, for a POST the JSON of the body. An empty object if there are none. */
  readonly input: unknown;
  /** The caller, which satisfies the route's rule. */
  readonly principal: Principal;
  readonly request: IncomingMessage;
  /** Aborted when the client has closed the connection. */
  readonly signal: AbortSignal;
  /** A POST that reads much reserves its response before it commits. Absent: it has no limit. */
  readonly memory?: Pick<ResponseMemory, "reserve">;
}

export interface ApiRoute {
  readonly method: "GET" | "POST";
  /** Below `/_althing/v1/`. `{}` stands for one name, as in `tablets/{}/split`. */
  readonly path: string;
  /** The body contains keys with values, so it may be as large as a transaction. */
  readonly carriesData?: boolean;
  /** An integer beyond 2^53 in the body is read as a `bigint`, and not rounded. */
  readonly hasBigints?: boolean;
  /** The request may wait for a change, so its latency is not recorded. */
  readonly isLongPoll?: boolean;
  /** The response describes only the node that serves it (http-api/removed-node). */
  readonly isAboutNode?: boolean;
  /** The request leaves something that continues to act for the caller (access/current-before-changing). */
  readonly actsLater?: boolean;
  /** Checked first (http-access/rule-first). A POST that requires `OPERATE` is recorded in the audit log. */
  readonly rule: AccessRule;
  /** The result is serialized as JSON, unless it is an `EventStream`. */
  handle(call: ApiCall): Promise<object>;
}

/** The name in the path as an id, for example of a tablet or a node. */
export function idOf(call: ApiCall, what: string): number {
  const text = call.names[0] ?? "";
  const id = /^[1-9]\d{0,15}$/.test(text) ? Number(text) : Number.NaN;
  if (Number.isSafeInteger(id)) return id;
  throw new AlthingError(
    "REQUEST_INVALID",
    `Cannot find the ${what} ${text.slice(0, 64)}: its id is an integer of at least 1`,
  );
}
