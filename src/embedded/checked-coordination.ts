/**
 * `node.coordination`: etcd's services, with checks of the messages and options that the application passes.
 *
 * The codecs trust their types. Unchecked, the string "a" in a field of bytes would be encoded as one zero byte, so all
 * keys or locks with names of the same length would be the same one.
 *
 * Messages are copied in both directions. A node in the application's thread responds with the bytes of its store, so
 * an application that wipes a secret after use would otherwise change the value on this replica.
 */
import * as api from "../api/etcd.ts";
import { endedByReturn } from "../base/ended-by-return.ts";
import { AlthingError } from "../base/errors.ts";
import { checkKnownOptions, withKnownOptions } from "../base/known-options.ts";
import { notify } from "../base/notify.ts";
import type { FieldInfo, Message } from "../base/protobuf.ts";
import { NESTING_MAX } from "../base/protobuf-wire.ts";
import { EtcdError } from "../coordination/etcd-error.ts";
import * as m from "../coordination/messages.ts";
import type { WatchListener, WatchStream } from "../coordination/watch/watch-stream.ts";
import { type CallOptions, callOptionNames } from "../group/handle.ts";
import { checkWaitOptions } from "../ports/deadline.ts";
import { takesRequest } from "./etcd-calls.ts";
import type { CoordinationServices } from "./services.ts";

type Schema = Pick<Message<unknown, never>, "fields" | "make">;
type Check = readonly [expected: string, holds: (value: unknown) => boolean];

const integer: Check = ["an integer", Number.isSafeInteger];
const unsigned: Check = ["a non-negative integer", (value) => Number.isSafeInteger(value) && Number(value) >= 0];
const id: Check = [
  "a bigint of 64 bits",
  (value) => typeof value === "bigint" && value >= -(2n ** 63n) && value < 2n ** 64n,
];
const scalarChecks: Readonly<Record<Exclude<FieldInfo["kind"], "message" | "oneof">, Check>> = {
  bytes: ["a Uint8Array, such as Buffer.from(text)", (value) => value instanceof Uint8Array],
  string: ["a string", (value) => typeof value === "string"],
  bool: ["true or false", (value) => typeof value === "boolean"],
  enum: integer,
  int32: integer,
  int53: integer,
  uint32: unsigned,
  uint53: unsigned,
  int64: id,
  uint64: id,
};

export function checkedCoordination(services: CoordinationServices): CoordinationServices {
  const { kv, watches, leases, locks, elections, cluster, maintenance } = services;
  const first = { at: 0, known: callOptionNames };
  const { snapshot: _, ...unary } = api.maintenance; // it has no request here
  return {
    kv: withRequests(kv, api.kv),
    watches: { open: (listener) => openWatch(watches, listener) },
    leases: withRequests(withKnownOptions(leases, { list: first }), api.lease),
    locks: withRequests(locks, api.lock),
    elections: withRequests(elections, api.election),
    cluster: withRequests(cluster, api.cluster),
    maintenance: withRequests(
      withKnownOptions(maintenance, { hash: first, snapshot: { ...first, throws: true } }),
      unary,
    ),
  };
}

/** Checks the methods that take a message and options. Omitted fields of the message get their defaults. */
function withRequests<T extends object>(
  service: T,
  methods: Readonly<Record<string, { readonly request: Schema }>>,
): T {
  const checked: Record<string, unknown> = {};
  for (const [name, { request: schema }] of Object.entries(methods)) {
    if (!takesRequest(schema)) continue;
    const action = `call ${name}()`;
    const prepare = (request: unknown, options: unknown): ((options: unknown) => unknown) => {
      checkKnownOptions(action, options, callOptionNames);
      checkWaitOptions(action, options ?? {});
      checkMessage({ action, path: "request", depth: 0 }, schema, request);
      const method = Reflect.get(service, name) as (...args: readonly unknown[]) => unknown; // a key of `methods`
      return method.bind(service, schema.make(copyOf(request) as never)); // just checked
    };
    // `observe` returns an iterator, and so throws.
    checked[name] =
      name === "observe"
        ? (request: unknown, options?: CallOptions) => {
            const open = prepare(request, options);
            return endedByReturn((returned) => copiesOf(open, options, returned));
          }
        : async (request: unknown, options?: CallOptions) => {
            const call = prepare(request, options);
            // The services notice only an abort during a call.
            if (options?.signal?.aborted === true) throw new EtcdError("ABORTED");
            return copyOf(await call(options));
          };
  }
  const others = withKnownOptions(service, {}); // binds the methods
  return new Proxy(others, {
    get: (target, name): unknown => Reflect.get(Object.hasOwn(checked, name) ? checked : target, name),
  });
}

function openWatch(watches: CoordinationServices["watches"], listener: WatchListener): WatchStream {
  for (const name of ["onResponse", "onFailure"] as const)
    if (typeof listener?.[name] !== "function") throw invalid({ action: "watch", path: name, depth: 0 }, "a function");
  const stream = watches.open({
    onResponse: (response) => notify(() => listener.onResponse(copyOf(response))),
    onFailure: (error) => notify(() => listener.onFailure(error)),
  });
  return {
    request(request) {
      const place = { action: "watch", path: "request", depth: 0 };
      checkMessage(place, m.WatchRequest, request);
      // The node ignores a request without one, as etcd does, and the caller would wait forever.
      if (request.requestUnion === undefined) throw invalid({ ...place, path: "request.requestUnion" }, "set");
      stream.request(m.WatchRequest.make(copyOf(request)));
    },
    pause: () => stream.pause(),
    resume: () => stream.resume(),
    close: () => stream.close(),
  };
}

/** `structuredClone` would copy the whole buffer of which a value is a part. */
function copyOf<T>(message: T): T {
  if (typeof message !== "object" || message === null) return message;
  // Each copy has the type of its original.
  if (message instanceof Uint8Array) return new Uint8Array(message) as T;
  if (Array.isArray(message)) return message.map(copyOf) as T;
  return Object.fromEntries(Object.entries(message).map(([name, value]) => [name, copyOf(value)])) as T;
}

/** Copies each message of a stream, which ends without an error when `returned` is aborted. */
async function* copiesOf(
  open: (options: CallOptions) => unknown,
  options: CallOptions | undefined,
  returned: AbortSignal,
): AsyncGenerator<unknown, void, undefined> {
  const signal = options?.signal === undefined ? returned : AbortSignal.any([options.signal, returned]);
  try {
    for await (const message of open({ ...options, signal }) as AsyncIterable<unknown>) yield copyOf(message);
  } catch (error) {
    if (!returned.aborted) throw error;
  }
}

interface Place {
  readonly action: string;
  readonly path: string;
  readonly depth: number;
}

const invalid = ({ action, path }: Place, expected: string): AlthingError =>
  new AlthingError("REQUEST_INVALID", `Cannot ${action}: ${path} must be ${expected}`);

function checkMessage(place: Place, { fields }: Schema, message: unknown): void {
  if (typeof message !== "object" || message === null) throw invalid(place, "an object");
  if (place.depth > NESTING_MAX) throw invalid({ ...place, path: "request" }, `at most ${NESTING_MAX} levels deep`);
  checkKnownOptions(place.action, message, Object.keys(fields));
  for (const [name, field] of Object.entries(fields)) {
    const value: unknown = Reflect.get(message, name);
    if (value === undefined) continue;
    const inner = { action: place.action, path: `${place.path}.${name}`, depth: place.depth + 1 };
    if (!field.repeated) checkValue(inner, field, value);
    else if (Array.isArray(value)) for (const item of value) checkValue(inner, field, item);
    else throw invalid(inner, "an array");
  }
}

function checkValue(place: Place, { kind, message, members = {} }: FieldInfo, value: unknown): void {
  if (kind === "message") return message && checkMessage(place, message(), value);
  if (kind !== "oneof") {
    const [expected, holds] = scalarChecks[kind];
    if (!holds(value)) throw invalid(place, expected);
    return;
  }
  const chosen = (value ?? {}) as { readonly type?: unknown; readonly value?: unknown };
  const [, member] = Object.entries(members).find(([name]) => name === chosen.type) ?? [];
  if (member === undefined) throw invalid(place, `{ type, value }, with a type of ${Object.keys(members).join(", ")}`);
  checkValue({ ...place, path: `${place.path}.value` }, member, chosen.value);
}
