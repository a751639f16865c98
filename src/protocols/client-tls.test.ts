/** TLS on the public port, with servers that echo. `test/e2e/cluster/tls-cluster.test.ts` has the real protocols. */

import { once } from "node:events";
import { connect, type Socket } from "node:net";
import tls, { type ConnectionOptions } from "node:tls";
import { afterAll, afterEach, expect, test } from "vitest";
import { Ledger, userAccount } from "../base/ledger.ts";
import { parseAddress } from "../host/network/address.ts";
import { NodeClock } from "../host/node-clock.ts";
import { NodeCertificates } from "../host/tls/node-certificates.ts";
import { CertsDirectories, TestAuthority } from "../host/tls/testing/test-certificates.ts";
import { noopObserver } from "../ports/observer.ts";
import { crossesNetwork } from "../wire/address.ts";
import { chargeConnection } from "./client-connections.ts";
import { type ConnectionSecurity, securityOf } from "./connection-security.ts";
import { Listener, type ListenerOptions } from "./listener.ts";

const [ours, foreign] = [new TestAuthority(), new TestAuthority()];
const directories = new CertsDirectories();
const certsDir = directories.write("node", { ca: ours.ca, ...ours.node(1) });
const certificates = new NodeCertificates({ cluster: "althing", nodeId: 1 }, { certsDir });
afterAll(() => directories.remove());

const SSL_REQUEST = "\0\0\0\x08\x04\xd2\x16\x2f";
const GSS_REQUEST = "\0\0\0\x08\x04\xd2\x16\x30";
const CANCEL = "\0\0\0\x10\x04\xd2\x16\x2e12345678";
const greetings = {
  http1: "GET / HTTP/1.1\r\n\r\n",
  http2: "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
  postgresql: "\0\0\0\x11\0\x03\0\0user\0me\0\0",
};

let listener: Listener | undefined;
const served: (ConnectionSecurity & { readonly protocol: string; readonly socket: Socket })[] = [];
const clients: Socket[] = [];
afterEach(async () => {
  for (const client of clients.splice(0)) client.destroy();
  served.length = 0;
  await listener?.close();
});

async function open(options: Partial<ListenerOptions> = {}): Promise<void> {
  const echo = (protocol: string) => (socket: Socket) => {
    served.push({ protocol, socket, ...securityOf(socket) });
    socket.pipe(socket);
  };
  listener = await Listener.open({
    ...{ address: "127.0.0.1:0", connectionsMax: 100, observer: noopObserver, needsTls: () => true },
    ...{ http1: echo("http1"), http2: echo("http2"), postgresql: echo("postgresql") },
    ledger: new Ledger(new NodeClock()),
    tls: { certificates, onRejected: () => undefined },
    ...options,
  });
}

function owned(socket: Socket): Socket {
  clients.push(socket);
  return socket.on("error", () => undefined);
}

const plain = (): Socket => owned(connect(parseAddress(listener?.address ?? "")));
const secure = (options: ConnectionOptions = {}): Socket =>
  owned(tls.connect({ ...parseAddress(listener?.address ?? ""), ca: ours.ca, ...options }));

/** Returns the first response; empty if the connection is closed without one. */
function ask(socket: Socket, text: string): Promise<string> {
  socket.write(text, "latin1");
  return new Promise((resolve) => {
    socket.once("data", (chunk: Buffer) => resolve(chunk.toString("latin1"))).once("close", () => resolve(""));
  });
}

async function afterSslRequest(options: ConnectionOptions = {}): Promise<Socket> {
  const socket = plain();
  expect([await ask(socket, GSS_REQUEST), await ask(socket, SSL_REQUEST)]).toEqual(["N", "S"]);
  return secure({ socket, ...options });
}

test.each([
  [[], "http1", true],
  [[], "http2", true],
  [[], "postgresql", false],
  [["h2", "http/1.1"], "http1", true],
  [["h2"], "http2", true],
  [["h2"], "http1", false],
  [["postgresql"], "postgresql", true],
  [["postgresql"], "http1", false],
  [["http/1.1"], "postgresql", false],
  [["ftp"], "http1", false],
] as const)(
  "ALPN %j and then %s: served is %s (client-tls/protocol-as-negotiated)",
  async (alpn, protocol, isServed) => {
    await open();
    const response = await ask(secure({ ALPNProtocols: [...alpn] }), greetings[protocol]);
    expect(response).toBe(isServed ? greetings[protocol] : "");
    expect(served).toMatchObject(isServed ? [{ protocol, isEncrypted: true, remoteAddress: "127.0.0.1" }] : []);
  },
);

test("PostgreSQL's SSLRequest leads to PostgreSQL only", async () => {
  await open();
  expect(await ask(await afterSslRequest(), greetings.http1)).toBe("");
  expect(await ask(await afterSslRequest({ ALPNProtocols: ["http/1.1"] }), greetings.http1)).toBe("");
  expect(await ask(await afterSslRequest(), greetings.postgresql)).toBe(greetings.postgresql);
  expect(served).toMatchObject([{ protocol: "postgresql", channelBinding: certificates.publicTls().channelBinding }]);
});

test("plaintext with or after an SSLRequest closes the connection (listener/nothing-before-tls)", async () => {
  await open({ needsTls: () => false });
  expect(await ask(plain(), SSL_REQUEST + greetings.postgresql)).toBe("");
  const socket = plain();
  expect([await ask(socket, SSL_REQUEST), await ask(socket, greetings.postgresql)]).toEqual(["S", ""]);
  expect(served).toEqual([]);
  expect(await ask(plain(), greetings.postgresql)).toBe(greetings.postgresql);
  expect(served).toMatchObject([{ isEncrypted: false, channelBinding: undefined }]);
});

test("plaintext is rejected in the client's protocol, except for a CancelRequest (listener/tls-required)", async () => {
  await open();
  for (const greeting of Object.values(greetings)) expect(await ask(plain(), greeting)).toContain("requires TLS; use");
  expect(served).toEqual([]);
  expect(await ask(plain(), CANCEL)).toBe(CANCEL);
  const local = ["127.0.0.1", "::ffff:127.0.0.1", "::1", "10.0.0.1", "::ffff:10.0.0.1", undefined];
  expect(local.map((localAddress) => crossesNetwork({ localAddress }))).toEqual([
    false,
    false,
    false,
    true,
    true,
    true,
  ]);
});

test("only a user's certificate identifies a user (client-tls/nodes-are-not-users)", async () => {
  await open();
  for (const options of [ours.user("Zoë"), { ...ours.user("bo"), maxVersion: "TLSv1.2" } as const, ours.node(2), {}])
    await ask(secure(options), greetings.http1);
  expect(served.map(({ clientCertificate }) => clientCertificate?.commonName)).toEqual([
    "Zoë",
    "bo",
    undefined,
    undefined,
  ]);
});

test.each([
  ["not signed by a trusted CA", foreign.user("admin")],
  ["has expired", ours.user("admin", -5)],
  ["not valid yet", ours.user("admin", 1)],
])("a client whose certificate is %s reaches no server, and learns why (tls/verified-or-closed)", async (why, pair) => {
  await open();
  expect(await ask(secure(pair), greetings.http1)).toMatch(new RegExp(`^HTTP/1.1 403 .*${why}`, "s"));
  expect(await ask(secure({ ...pair, ALPNProtocols: ["h2"] }), greetings.http2)).toContain(why);
  expect(await ask(await afterSslRequest(pair), greetings.postgresql)).toMatch(new RegExp(`^E.*C28000.*${why}`, "s"));
  expect(served).toEqual([]);
});

test("old versions and ciphers without authenticated encryption are rejected, and no session is resumed", async () => {
  await open();
  const old = { minVersion: "TLSv1", maxVersion: "TLSv1.1", ciphers: "DEFAULT@SECLEVEL=0" } as const;
  for (const options of [old, { maxVersion: "TLSv1.2", ciphers: "ECDHE-ECDSA-AES128-SHA256" } as const])
    expect(await ask(secure(options), greetings.http1)).toBe("");
  const [session] = (await once(secure(ours.user("anna")), "session")) as [Buffer];
  await ask(secure({ session }), greetings.http1);
  expect(served).toMatchObject([{ clientCertificate: undefined }]);
});

test("the listener's limits apply to TLS connections (listener/detection-timeout, connections/evict-idle)", async () => {
  await open({ detectionMs: 50 });
  expect(await ask(plain(), "\x16\x03\x01")).toBe("");
  await listener?.close();

  const closeIfIdle = (socket: Socket): boolean => socket === served[0]?.socket && socket.destroy().destroyed;
  await open({ connectionsMax: 1, closeIfIdle });
  expect(await ask(secure(), greetings.http1)).toBe(greetings.http1);
  for (const { socket } of served) expect(chargeConnection(socket, userAccount("anna"))).toBeUndefined();
  expect(await ask(secure(), greetings.http1)).toBe(greetings.http1);
  expect([served[0]?.socket.destroyed, listener?.connections]).toEqual([true, 1]);
  expect(listener?.bytes.received).toBeGreaterThan(500);
  clients.at(-1)?.destroy();
  await expect.poll(() => listener?.connections).toBe(0);
});

test("a burst of handshakes completes (tls/handshakes-yield)", async () => {
  await open();
  const responses = await Promise.all(Array.from({ length: 20 }, () => ask(secure(), greetings.http1)));
  expect(new Set(responses)).toEqual(new Set([greetings.http1]));
});
