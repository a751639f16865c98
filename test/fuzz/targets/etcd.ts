/** etcd's services over gRPC and over the JSON gateway. Requests are generated from the protobuf schemas. */
import { gzipSync } from "node:zlib";
import { memoryAccess } from "../../../src/access/testing/memory-access.ts";
import type { Prng } from "../../../src/base/prng.ts";
import type { FieldInfo } from "../../../src/base/protobuf.ts";
import { grpcCode } from "../../../src/coordination/grpc-code.ts";
import type { AnyMessage } from "../../../src/protocols/etcd/json-gateway.ts";
import { nestedOf, toJson } from "../../../src/protocols/etcd/proto-json.ts";
import { etcdServices } from "../../../src/protocols/etcd/services.ts";
import { CLIENT_PREFACE, Flag, FRAME_BYTES_MAX, FrameType, Setting } from "../../../src/protocols/http2/frame.ts";
import { HpackDecoder } from "../../../src/protocols/http2/hpack-decoder.ts";
import { makeFrame, mutateFrame } from "../../../src/protocols/testing/http2-frames.ts";
import { blockBytes, frameBytes, settingsBytes, uint32Bytes } from "../../../src/protocols/testing/http2-peer.ts";
import type { SecuredNode } from "../../../src/server/testing/secured-node.ts";
import { frameMessage } from "../../../src/wire/grpc.ts";
import { Connection, HttpClient, requestBytes, WAIT_MS } from "../lib/connection.ts";
import { openDurableNode } from "../lib/fuzzed-node.ts";
import { edgeInteger, edgeString, mutateBytes, mutateJson, mutateText } from "../lib/mutate.ts";
import { checkMessage, kindOf, type Outcome, type Target } from "../lib/target.ts";

interface Rpc {
  readonly grpcPath: string;
  readonly jsonPath: string;
  readonly request: AnyMessage;
  /** It has a stream of requests. */
  readonly isBidi: boolean;
  readonly mayWait: boolean;
}

/** Repeated by weight. Passwords are hashed and snapshots are large, so their RPCs are rare. */
function rpcsOf(node: SecuredNode): readonly Rpc[] {
  const { services, routes } = etcdServices(node.server.node.coordination, memoryAccess().authenticator);
  return Object.entries(services).flatMap(([service, methods]) =>
    Object.entries(methods).flatMap(([name, method]) => {
      const [jsonPath, route] = [...routes].find(([, one]) => one.method === method) ?? [];
      // A second voter, which is never started, would rightly stop the cluster.
      if (jsonPath === undefined || route === undefined || name === "MemberAdd") return [];
      const mayWait = /^(?:Watch|Lock|Campaign|Observe)$/.test(name);
      const rpc = { grpcPath: `/${service}/${name}`, jsonPath, request: route.request, mayWait };
      const isRare = /Authenticate|UserAdd|Password|Snapshot|Hash|Defragment/.test(name);
      const weight = isRare ? 1 : name === "Txn" ? 150 : /KV|Watch/.test(service) ? 50 : 8;
      return new Array<Rpc>(weight).fill({ ...rpc, isBidi: method.type === "bidi" });
    }),
  );
}

type Fields = Readonly<Record<string, FieldInfo>>;

function messageOf(random: Prng, fields: Fields, depth: number): Readonly<Record<string, unknown>> {
  const isUsual = (name: string, { kind }: FieldInfo): boolean =>
    kind === "oneof" || /^(?:key|name|id|ttl|leader|user|role|perm|success|action|alarm)$/.test(name);
  const present = Object.entries(fields).filter(([name, info]) => random.chance(isUsual(name, info) ? 0.95 : 0.3));
  return Object.fromEntries(
    present.map(([name, info]) => {
      const one = (): unknown => fieldOf(random, info, depth);
      return [name, info.repeated ? Array.from({ length: depth > 5 ? 0 : random.below(4) }, one) : one()];
    }),
  );
}

const EDGE_ENUMS = [-(2 ** 31), -2, -1, 3, 9, 2 ** 31 - 1];

/** Most keys, ids and revisions are from a small set, so that requests meet the results of earlier ones. */
function fieldOf(random: Prng, info: FieldInfo, depth: number): unknown {
  const isEdge = random.chance(0.12);
  const integer = isEdge
    ? edgeInteger(random)
    : BigInt(random.below(info.kind === "int53" && random.chance(0.4) ? 300 : 6));
  const text = isEdge ? edgeString(random) : random.pick(["a", "a/1", "a/2", "b", "root", "\0"]);
  if (info.kind === "message") return messageOf(random, nestedOf(info).fields, depth + 1);
  if (info.kind === "oneof") {
    const [type, member] = random.pick(Object.entries(info.members ?? {}));
    return { type, value: fieldOf(random, member, depth) };
  }
  if (info.kind === "enum") return random.pick(isEdge ? EDGE_ENUMS : Object.values(info.values ?? {}));
  if (info.kind === "bytes" || info.kind === "string") return info.kind === "bytes" ? Buffer.from(text) : text;
  if (info.kind === "bool") return true;
  const bits = Number(info.kind.slice(-2));
  const fitted = info.kind.startsWith("u") ? BigInt.asUintN(bits, integer) : BigInt.asIntN(bits, integer);
  return info.kind.endsWith("64") ? fitted : Number(fitted);
}

function requestOf(random: Prng, { request, grpcPath }: Rpc): Uint8Array {
  if (!grpcPath.endsWith("/Txn") || random.chance(0.98)) return request.encode(messageOf(random, request.fields, 0));
  // Nested up to the limit of the decoder, which the response would exceed.
  let message: Readonly<Record<string, unknown>> = {
    success: [{ request: { type: "requestPut", value: { key: Buffer.from("a") } } }],
  };
  for (let levels = random.pick([39, 40, 48, 49]); levels > 0; levels--)
    message = { success: [{ request: { type: "requestTxn", value: message } }] };
  return request.encode(message);
}

const requestsOf = (random: Prng, rpc: Rpc): readonly Uint8Array[] =>
  Array.from({ length: rpc.isBidi ? random.between(1, 4) : 1 }, () => requestOf(random, rpc));

/** etcd has INTERNAL or UNKNOWN for these errors too. */
const LIKE_ETCD = /^(?:grpc: |election: |mutex: |"leader" field|malformed grpc-timeout|(?:unexpected )?EOF)/;

function outcomeOf(path: string, code: number, text: string): Outcome {
  if ((code === grpcCode.internal || code === grpcCode.unknown) && !LIKE_ETCD.test(text))
    throw new Error(`the status is ${code}: ${text}`);
  checkMessage(text);
  return { isAccepted: code === 0, name: `${path} ${code} ${kindOf(text).slice(0, 40)}` };
}

/** Alarms reject writes, as they should. */
async function disarm(node: SecuredNode): Promise<void> {
  const { alarms = [] } = await node.administer("/v3/maintenance/alarm", {});
  if ((alarms as readonly object[]).length > 0) await node.administer("/v3/maintenance/hash", {}); // encodes them
  for (const alarm of alarms as readonly object[])
    await node.administer("/v3/maintenance/alarm", { ...alarm, action: "DEACTIVATE" });
}

async function checkEtcd(node: SecuredNode): Promise<void> {
  await disarm(node);
  await node.administer("/v3/kv/put", { key: btoa("alive"), value: btoa("yes") });
  const { count } = await node.administer("/v3/kv/range", { key: btoa("alive") });
  if (count !== "1") throw new Error("a key that was put is missing");
}

const WINDOW = 2 ** 30;
const preface = Buffer.concat([
  CLIENT_PREFACE,
  settingsBytes([[Setting.initialWindowSize, WINDOW]]),
  frameBytes(FrameType.windowUpdate, 0, 0, uint32Bytes(WINDOW)),
]);

function callFrames(id: number, fields: Readonly<Record<string, string>>, body: Buffer, ends: boolean): Buffer[] {
  const frames = [frameBytes(FrameType.headers, Flag.endHeaders, id, blockBytes(Object.entries(fields)))];
  for (let at = 0; at < body.length; at += FRAME_BYTES_MAX)
    frames.push(frameBytes(FrameType.data, 0, id, body.subarray(at, at + FRAME_BYTES_MAX)));
  return ends ? [...frames, frameBytes(FrameType.data, Flag.endStream, id)] : frames;
}

class GrpcConnection {
  readonly connection: Connection;
  nextId = 1;
  readonly #decoder = new HpackDecoder();

  constructor(connection: Connection) {
    this.connection = connection;
    connection.send(preface);
  }

  /** Consumes the received frames. Returns the outcome of the stream `id`, if it has ended. */
  outcome(id: number, path: string): Outcome | undefined {
    const { connection } = this;
    let result: Outcome | undefined;
    while (connection.bytes.length >= 9 && connection.bytes.length >= 9 + connection.bytes.readUIntBE(0, 3)) {
      const frame = connection.take(9 + connection.bytes.readUIntBE(0, 3));
      const [type, isOurs] = [frame[3], frame.readUInt32BE(5) === id];
      const fields = new Map<string, string>();
      if (type === FrameType.headers)
        this.#decoder.decode(frame, 9, frame.length, (one) => fields.set(one.name, one.value));
      const status = fields.get("grpc-status");
      const text = decodeURIComponent(fields.get("grpc-message") ?? "");
      const outcome = status === undefined ? undefined : outcomeOf(path, Number(status), text);
      if (type === FrameType.goaway || (isOurs && type === FrameType.reset)) {
        const code = frame.readUInt32BE(type === FrameType.goaway ? 13 : 9);
        if (code === 2) throw new Error("the HTTP/2 error is INTERNAL_ERROR");
        result ??= { isAccepted: false, name: `frame ${type} with the error ${code}` };
        if (type === FrameType.goaway) connection.destroy();
      } else if (isOurs && fields.has(":status") && ((frame[4] ?? 0) & Flag.endStream) !== 0)
        result ??= outcome ?? { isAccepted: false, name: `HTTP ${fields.get(":status")}` };
      else if (isOurs) result ??= outcome;
    }
    return result;
  }
}

export const grpc: Target = async (probe) => {
  const node = await openDurableNode(probe);
  const rpcs = rpcsOf(node);
  const open = async (): Promise<GrpcConnection> => new GrpcConnection(await Connection.open(node.server.address));
  let peer = await open();
  const hostileFrames = async (random: Prng, call: readonly Buffer[]): Promise<Outcome> => {
    const [draw, state, ids] = [(bound: number) => random.below(bound), { nextId: 3 }, [1]];
    const paths = [random.pick(rpcs).grpcPath, "/grpc.health.v1.Health/Check", "/grpc.health.v1.Health/Watch"];
    const frames = [...call, ...Array.from({ length: random.below(8) }, () => makeFrame(draw, state, ids, paths))];
    const mutate = (frame: Buffer): Buffer =>
      random.chance(0.5)
        ? mutateFrame(draw, frame)
        : frameBytes(frame[3] ?? 0, frame[4] ?? 0, frame.readUInt32BE(5), mutateBytes(random, frame.subarray(9)));
    const bytes = Buffer.concat(frames.map((frame) => (random.chance(0.2) ? mutate(frame) : frame)));
    probe.sending(bytes);
    const other = await open();
    other.connection.send(bytes);
    await other.connection.end();
    return other.outcome(1, "frames") ?? { isAccepted: false, name: "closed" };
  };
  return {
    run: async (random) => {
      const rpc = random.pick(rpcs);
      const isGzip = random.chance(0.03);
      const messages = requestsOf(random, rpc).map((valid) => {
        const bytes = random.chance(0.15) ? mutateBytes(random, valid) : valid;
        return isGzip ? frameMessage(gzipSync(bytes)).with(0, 1) : frameMessage(bytes);
      });
      const body = random.chance(0.03) ? mutateBytes(random, Buffer.concat(messages)) : Buffer.concat(messages);
      const fields: Record<string, string> = {
        ...{ ":method": "POST", ":scheme": "http", ":path": rpc.grpcPath, "content-type": "application/grpc" },
        ...{ te: "trailers", token: node.root.token, "grpc-encoding": isGzip ? "gzip" : "identity" },
        ...(random.chance(0.2) && { "grpc-timeout": "30000m", hasleader: "true" }),
      };
      const [name, value] = random.pick(Object.entries(fields));
      const isHeadChanged = random.chance(0.05);
      if (isHeadChanged) fields[name] = mutateText(random, value).slice(0, 4_000);
      if (random.chance(0.15)) return await hostileFrames(random, callFrames(1, fields, body, random.chance(0.7)));
      if (peer.connection.isClosed) peer = await open();
      const id = (peer.nextId += 2);
      probe.sending(Buffer.concat([Buffer.from(`${fields[":path"]} ${name}: ${fields[name]} `), body]));
      peer.connection.send(...callFrames(id, fields, body, true));
      const waitMs = rpc.mayWait || isHeadChanged ? WAIT_MS : undefined;
      const outcome = await peer.connection.read(() => peer.outcome(id, rpc.grpcPath), waitMs);
      if (outcome === undefined) peer.connection.send(frameBytes(FrameType.reset, 0, id, uint32Bytes(8)));
      if (rpc.grpcPath.endsWith("Alarm") && random.chance(0.9)) await disarm(node);
      return outcome ?? { isAccepted: !peer.connection.isClosed, name: `${rpc.grpcPath} waits` };
    },
    check: () => checkEtcd(node),
    close: () => {
      peer.connection.destroy();
      return node.close();
    },
  };
};

export const gateway: Target = async (probe) => {
  const node = await openDurableNode(probe);
  const rpcs = rpcsOf(node);
  const client = new HttpClient(node.server.address);
  const headers = { host: node.server.address, authorization: node.root.token };
  return {
    run: async (random) => {
      const rpc = random.pick(rpcs);
      const values = requestsOf(random, rpc).map((bytes) => toJson(rpc.request, rpc.request.decode(bytes)));
      const isMutated = random.chance(0.5);
      const body = values.map((json) => (isMutated ? mutateJson(random, json) : JSON.stringify(json))).join("\n");
      const path = `/v3${rpc.jsonPath}`;
      probe.sending(`${path} ${body}`);
      const { status, text } = await client.send(requestBytes({ method: "POST", path, headers, body }), rpc.mayWait);
      if (path.endsWith("alarm") && random.chance(0.9)) await disarm(node);
      const error = /^\{"error":.*/m.exec(text)?.[0];
      if (error === undefined) return outcomeOf(path, status > 200 ? grpcCode.unknown : 0, status > 200 ? text : "");
      const message = String(JSON.parse(/"message":("(?:[^"\\]|\\.)*")/.exec(error)?.[1] ?? '""'));
      if (!isMutated && message.includes("nested deeper")) throw new Error(`a response cannot be decoded: ${message}`);
      const code = Number(/"(?:grpc_)?code":(\d+)/.exec(error)?.[1]);
      // Like etcd's gateway, ours reports malformed JSON on a stream as UNKNOWN.
      return outcomeOf(
        path,
        (rpc.isBidi || /observe|snapshot/.test(path)) && code === grpcCode.unknown && isMutated
          ? grpcCode.invalidArgument
          : code,
        message,
      );
    },
    check: () => checkEtcd(node),
    close: () => {
      client.close();
      return node.close();
    },
  };
};
