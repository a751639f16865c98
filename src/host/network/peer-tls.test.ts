/** Hostile peers on real sockets. `group/peers/handshake.test.ts` has the valid certificate with another id. */
import { once } from "node:events";
import { connect, createServer, type Server, type Socket } from "node:net";
import tls, { type ConnectionOptions } from "node:tls";
import { afterAll, afterEach, expect, test } from "vitest";
import { fromUtf8, utf8 } from "../../base/bytes.ts";
import { Scope } from "../../base/scope.ts";
import type { Connection } from "../../ports/network.ts";
import { NodeCertificates } from "../tls/node-certificates.ts";
import { CertsDirectories, TestAuthority } from "../tls/testing/test-certificates.ts";
import { parseAddress } from "./address.ts";
import { encodeFrames } from "./frame.ts";
import { NodeNetwork } from "./node-network.ts";
import { UnauthenticatedConnections } from "./unauthenticated-connections.ts";

const [ours, foreign] = [new TestAuthority(), new TestAuthority()];
const directories = new CertsDirectories();
let scope = new Scope();
afterEach(async () => {
  await scope.close();
  scope = new Scope();
});
afterAll(() => directories.remove());

const identity = (nodeId: number) => ({ cluster: "althing", nodeId });
const networks = [1, 2].map((id) => {
  const certsDir = directories.write(`node-${id}`, { ca: ours.ca, ...ours.node(id) });
  return new NodeNetwork({ certificates: new NodeCertificates(identity(id), { certsDir }) });
});
const [one, two] = networks as [NodeNetwork, NodeNetwork];

async function serve() {
  const seen = { accepted: [] as Connection[], frames: [] as string[], rejections: [] as string[], closed: 0 };
  const accept = (connection: Connection): void => {
    seen.accepted.push(connection);
    connection.onFrame = (frame) => void seen.frames.push(fromUtf8(frame));
    connection.onClose = () => {
      seen.closed++;
    };
    scope.defer(() => connection.close());
  };
  const onRejected = (why: string): void => void seen.rejections.push(why);
  const { address } = scope.own(await one.listen("127.0.0.1:0", accept, { as: identity(1), onRejected }));
  return { address, seen };
}

async function dial(address: string, onRejected: (why: string) => void = () => undefined): Promise<Connection> {
  const connection = await two.dial(address, { as: identity(2), onRejected });
  scope.defer(() => connection.close());
  return connection;
}

function owned<T extends Socket>(socket: T): T {
  scope.defer(() => void socket.destroy());
  return socket.on("error", () => undefined);
}

const closed = (socket: Socket): Promise<unknown> => new Promise((resolve) => socket.resume().once("close", resolve));

async function listening(server: Server): Promise<string> {
  scope.defer(() => void server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  return `127.0.0.1:${(server.address() as { port: number }).port}`;
}

/** Forwards to `address`, and passes each chunk of the dialler through `change`. */
function relay(address: string, change: (chunk: Buffer) => readonly Buffer[]): Promise<string> {
  return listening(
    createServer((near) => {
      const far = owned(connect(parseAddress(address)));
      far.pipe(owned(near));
      near.on("data", (chunk: Buffer) => far.write(Buffer.concat(change(chunk))));
    }),
  );
}

const forged = Buffer.concat(encodeFrames([utf8("forged")]));

test("both ends learn the other's id; a recording shows no data, and cannot be replayed", async () => {
  const { address, seen } = await serve();
  const recorded: Buffer[] = [];
  const connection = await dial(await relay(address, (chunk) => recorded.slice(recorded.push(chunk) - 1)));
  connection.send(utf8("confidential"));
  await expect.poll(() => seen.frames).toEqual(["confidential"]);
  expect([connection.certified, seen.accepted[0]?.certified]).toEqual([identity(1), identity(2)]);
  expect(Buffer.concat(recorded).includes("confidential")).toBe(false);

  await closed(owned(connect(parseAddress(address))).end(Buffer.concat(recorded)));
  expect([seen.accepted.length, seen.frames]).toEqual([1, ["confidential"]]);
});

test.each([
  ["changes a byte", (chunk: Buffer) => [chunk.map((byte, i) => (i === 10 ? byte ^ 1 : byte)) as Buffer], ["first"]],
  ["repeats a record", (chunk: Buffer) => [chunk, chunk], ["first", "second"]],
  ["injects a frame", () => [forged], ["first"]],
])("a relay that %s breaks the connection", async (_, attack, delivered) => {
  const { address, seen } = await serve();
  const connection = await dial(await relay(address, (chunk) => (seen.frames.length === 0 ? [chunk] : attack(chunk))));
  connection.send(utf8("first"));
  await expect.poll(() => seen.frames).toEqual(["first"]);
  connection.send(utf8("second"));
  await expect.poll(() => seen.closed).toBe(1);
  expect(seen.frames).toEqual(delivered);
});

const hostile: readonly (readonly [string, ConnectionOptions, RegExp | undefined])[] = [
  ["another CA", foreign.node(2), /not signed by a trusted CA; give both sides/],
  ["an expired certificate", ours.node(2, -5), /has expired; renew it/],
  ["a clock that is ahead", ours.node(2, 1), /not valid yet; synchronize the clocks/],
  ["a user's certificate", ours.user("admin"), /names no node|another purpose/],
  ["TLS 1.2", { ...ours.node(2), maxVersion: "TLSv1.2" }, undefined],
];

test.each([...hostile, ["no certificate", {}, undefined] as const])(
  "a dialler with %s is rejected (peer-tls/node-certificate-required, tls/verified-or-closed)",
  async (_, options, reason) => {
    const { address, seen } = await serve();
    const socket = owned(tls.connect({ ...parseAddress(address), ...options, rejectUnauthorized: false }));
    socket.write(forged);
    await Promise.race([closed(socket), expect.poll(() => seen.accepted.length > 0 || socket.closed).toBe(true)]);
    expect([seen.accepted, seen.frames]).toEqual([[], []]);
    expect(seen.rejections).toEqual(reason === undefined ? [] : [expect.stringMatching(reason)]);
  },
);

test.each(hostile)("a listener with %s is rejected", async (_, { cert, key, maxVersion }, reason) => {
  const address = await listening(tls.createServer({ cert, key, maxVersion }, owned));
  const rejections: string[] = [];
  await expect(dial(address, (why) => rejections.push(why))).rejects.toMatchObject({ code: "UNREACHABLE" });
  expect(rejections).toEqual(reason === undefined ? [] : [expect.stringMatching(reason)]);
});

test.each([
  ["GET /health HTTP/1.1\r\nHost: a\r\n\r\n", /^HTTP\/1\.1 421 .*this is the port for other nodes/s],
  ["PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", /this is the port for other nodes/],
  [forged.toString("latin1"), /^$/],
])("plaintext is rejected, and a client at the wrong port gets an explanation: %j", async (request, reply) => {
  const { address, seen } = await serve();
  const client = owned(connect(parseAddress(address)));
  let heard = "";
  client.on("data", (bytes: Buffer) => (heard += bytes.toString("latin1"))).write(request, "latin1");
  await closed(client);
  expect(heard).toMatch(reply);
  expect(seen.accepted).toEqual([]);
});

test("silent connections do not keep a node out (handshake/evict-oldest-silent)", async () => {
  const { address, seen } = await serve();
  const silent = Array.from({ length: 100 }, () => owned(connect(parseAddress(address))).resume());
  await expect.poll(() => silent.filter((socket) => !socket.closed).length).toBeLessThanOrEqual(64);
  (await dial(address)).send(utf8("in"));
  await expect.poll(() => seen.frames).toEqual(["in"]);
});

test.each([
  ["address", (): string => "10.0.0.9"],
  ["IPv6 network", (i: number): string => `2001:db8::${i}`],
])("stalled handshakes from one %s do not evict a node (handshake/evict-largest-network)", (_, addressOf) => {
  const pending = new UnauthenticatedConnections<{ readonly remoteAddress: string }>();
  const flood = (): void => {
    for (let i = 0; i < 100; i++) {
      const stalled = { remoteAddress: addressOf(i) };
      pending.add(stalled);
      pending.markActive(stalled);
    }
  };
  const member = { remoteAddress: "10.0.0.2" };
  flood();
  pending.add(member);
  flood();
  pending.markActive(member);
  flood();
  expect([...pending]).toContain(member);
  expect(pending.size).toBe(64);
});

test("silent connections from many networks do not evict the handshakes of nodes that share an address", () => {
  const pending = new UnauthenticatedConnections<{ readonly remoteAddress: string }>();
  const members = [{ remoteAddress: "10.0.0.2" }, { remoteAddress: "10.0.0.2" }];
  for (const member of members) {
    pending.add(member);
    pending.markActive(member);
  }
  for (let i = 0; i < 200; i++) pending.add({ remoteAddress: `10.0.1.${i}` });
  expect([...pending].filter((connection) => members.includes(connection))).toHaveLength(2);
});
