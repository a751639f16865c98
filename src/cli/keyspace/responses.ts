/**
 * The response schemas of the JSON API, limited to the fields that commands read. Other fields pass unchecked into the
 * output of `--json`, so an older command line works with newer nodes.
 */
import * as v from "valibot";
import type { ResponseSchema } from "../../client/http/api-client.ts";
import type { BytesJson, KeyJson, PartJson } from "../../protocols/api/keys-json.ts";
import type { TransactionJson } from "../../protocols/api/transaction-json.ts";
import { keyNameResponse, sessionResponse } from "../sessions/session-text.ts";

const text = v.object({ text: v.string() });
const base64 = v.object({ base64: v.string() });
const part = v.custom<PartJson>(() => true); // printed unchanged
const key: ResponseSchema<KeyJson> = v.union([
  text,
  v.object({ tuple: v.array(part) }),
  base64,
  v.object({ stored: v.string() }),
]);
const value: ResponseSchema<BytesJson> = v.union([text, base64]);
const id = v.number();

export interface TabletJson {
  readonly tablet: number;
  readonly from: KeyJson | null;
  readonly to: KeyJson | null;
  readonly replicas: readonly number[];
  readonly pinned: boolean;
  readonly change:
    | { readonly type: "split"; readonly at: KeyJson }
    | { readonly type: "merge"; readonly right: number }
    | { readonly type: "merged"; readonly left: number }
    | null;
  readonly leader: {
    readonly node: number;
    readonly members: readonly { readonly id: number; readonly role: string }[];
    readonly sizeBytes: number;
    readonly requestsPerSecond: number;
    readonly locks: number;
    readonly waiting: number;
    readonly intents: number;
  } | null;
}

const tablet: ResponseSchema<TabletJson> = v.looseObject({
  tablet: id,
  from: v.nullable(key),
  to: v.nullable(key),
  replicas: v.array(id),
  pinned: v.boolean(),
  change: v.nullable(
    v.variant("type", [
      v.object({ type: v.literal("split"), at: key }),
      v.object({ type: v.literal("merge"), right: id }),
      v.object({ type: v.literal("merged"), left: id }),
    ]),
  ),
  leader: v.nullable(
    v.looseObject({
      node: id,
      members: v.array(v.looseObject({ id, role: v.string() })),
      sizeBytes: v.number(),
      requestsPerSecond: v.number(),
      locks: v.number(),
      waiting: v.number(),
      intents: v.number(),
    }),
  ),
});
export const tabletsResponse: ResponseSchema<{ readonly tablets: readonly TabletJson[] }> = v.object({
  tablets: v.array(tablet),
});
export const splitResponse: ResponseSchema<{ readonly left: number; readonly right: number }> = v.object({
  left: id,
  right: id,
});

export interface NodeJson {
  readonly node: number;
  readonly name: string;
  readonly zone: string;
  readonly weight: number;
  readonly drained: boolean;
  readonly tablets: number;
}

export const nodesResponse: ResponseSchema<{ readonly nodes: readonly NodeJson[] }> = v.object({
  nodes: v.array(
    v.looseObject({
      node: id,
      name: v.string(),
      zone: v.string(),
      weight: v.number(),
      drained: v.boolean(),
      tablets: v.number(),
    }),
  ),
});

const session = v.optional(sessionResponse);
export const transactionResponse: ResponseSchema<TransactionJson> = v.looseObject({
  transaction: v.string(),
  began: v.number(),
  gateway: id,
  state: v.string(),
  session,
  anchor: v.nullable(key),
  keys: v.array(key),
  keyName: v.optional(keyNameResponse),
  waitsFor: v.array(v.object({ transaction: v.string(), session, key, name: v.optional(keyNameResponse) })),
});
export const transactionsResponse: ResponseSchema<{
  readonly transactions: readonly TransactionJson[];
  readonly silentNodes: readonly number[];
}> = v.object({ transactions: v.array(transactionResponse), silentNodes: v.array(id) });
export const resolveResponse: ResponseSchema<{ readonly outcome: string }> = v.looseObject({ outcome: v.string() });

export interface RowJson {
  readonly key: KeyJson;
  readonly value: BytesJson;
}

/** The result of a get or a scan; all other statements have an empty one. */
export interface ResultJson {
  readonly value?: BytesJson | null;
  readonly rows?: readonly RowJson[];
  readonly more?: boolean;
}

export const resultsResponse: ResponseSchema<{ readonly results: readonly ResultJson[] }> = v.object({
  results: v.array(
    v.object({
      value: v.exactOptional(v.nullable(value)),
      rows: v.exactOptional(v.array(v.object({ key, value }))),
      more: v.exactOptional(v.boolean()),
    }),
  ),
});
export const beginResponse: ResponseSchema<{ readonly handle: string }> = v.object({ handle: v.string() });
export const anyResponse: ResponseSchema<Readonly<Record<string, unknown>>> = v.looseObject({});
