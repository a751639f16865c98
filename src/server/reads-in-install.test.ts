/**
 * kv-store/no-read-in-install, for every read that a client can send to a follower while it installs a snapshot of the
 * meta group. The routes come from the running node, and their requests from `testing/matrix-routes.ts`.
 *
 * The node must survive. A read may wait for the end of the installation or fail with a retryable error. Otherwise it
 * must have the same status as before the installation, and contain the "canary" names and values that it did then.
 */
// @slow
import { connect } from "node:http2";
import { setTimeout as sleep } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";
import { concatBytes, utf8 } from "../base/bytes.ts";
import { Deferred } from "../base/deferred.ts";
import { AlthingError } from "../base/errors.ts";
import { defaultLimits, defaultTimings } from "../config/limits.ts";
import { nodeDefaults } from "../config/node-config.ts";
import { AuthenticateRequest } from "../coordination/auth-messages.ts";
import * as m from "../coordination/messages.ts";
import type { Store } from "../coordination/store/store.ts";
import { API_PREFIX } from "../database/remote/api-path.ts";
import type { Connection, Network } from "../ports/network.ts";
import { frameMessage } from "../wire/grpc.ts";
import { bucket, type Row, rows, run } from "./testing/matrix-routes.ts";
import { type Account, PASSWORD, permissionsOf, SecuredNode } from "./testing/secured-node.ts";

const FOLLOWER = 3;
/** How long the installation is held after the last response. The reads that remain are waiting for it. */
const QUIET_MS = 1_000;

/** The peer network of three nodes. They listen on free ports, and know each other by the addresses in `members`. */
class Peers {
  readonly members = [1, 2, 3].map((id) => ({ id, name: `node-${id}`, address: `127.0.0.1:${id}`, clientUrls: [] }));
  readonly #addresses = new Map<string, string>();
  readonly #ofFollower: Connection[] = [];
  #isCut = false;

  around(id: number, network: Network): Network {
    const track = (connection: Connection): Connection => {
      if (id === FOLLOWER) this.#ofFollower.push(connection);
      if (id === FOLLOWER && this.#isCut) connection.close();
      return connection;
    };
    return {
      listen: async (address, onConnection, options) => {
        const listener = await network.listen(address, (connection) => onConnection(track(connection)), options);
        this.#addresses.set(`127.0.0.1:${id}`, listener.address);
        return listener;
      },
      dial: async (address, options) => {
        const real = this.#addresses.get(address);
        if (real === undefined) throw new AlthingError("UNREACHABLE", `Cannot dial ${address}: it has not started`);
        return track(await network.dial(real, options));
      },
    };
  }

  async withoutFollower(work: () => Promise<void>): Promise<void> {
    this.#isCut = true;
    for (const connection of this.#ofFollower) connection.close();
    await work();
    this.#isCut = false;
  }
}

async function openNode(id: number, peers: Peers): Promise<SecuredNode> {
  const node = await SecuredNode.open({
    node: {
      ...{ ...nodeDefaults, id, name: `node-${id}`, clientUrls: [], priority: id === FOLLOWER ? 0 : 1 },
      ...{ peerListen: "127.0.0.1:0", initialMembers: peers.members },
      limits: { ...defaultLimits, logRetentionBytes: 0 },
      timings: { ...defaultTimings, heartbeatMs: 200, electionMs: 1_500, callTimeoutMs: 60_000 },
    },
    listensForPeers: true,
    dev: { around: (network) => peers.around(id, network), states: {}, request: () => undefined },
  });
  onTestFinished(() => node.close());
  return node;
}

/** The next installation stops after half of the snapshot's bytes, until `release` is resolved. */
function holdInstallation(store: Store) {
  const [reached, release] = [new Deferred<void>(), new Deferred<void>()];
  const restore = store.restore.bind(store);
  async function* held(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
    const all: Uint8Array[] = [];
    for await (const chunk of chunks) all.push(chunk.slice());
    const bytes = concatBytes(all);
    yield bytes.subarray(0, bytes.length >> 1);
    reached.resolve();
    await release.promise;
    yield bytes.subarray(bytes.length >> 1);
  }
  store.restore = (chunks) => restore(held(chunks));
  onTestFinished(() => release.resolve());
  return { reached, release };
}

/** Rejects with the error that would end the node's process. */
function failureOf({ server }: SecuredNode): Promise<never> {
  return new Promise((_, reject) => {
    void server.failed.then(reject);
    process.on("uncaughtException", reject).on("unhandledRejection", reject);
    onTestFinished(() => void process.off("uncaughtException", reject).off("unhandledRejection", reject));
  });
}

interface Read {
  readonly title: string;
  readonly route: string;
  readonly body: object | undefined;
  readonly path: string;
}

interface Outcome {
  /** The HTTP or gRPC status. */
  readonly status: number;
  readonly isRetryable: boolean;
  readonly text: string;
}

const ETCD = "RPC /etcdserverpb.";
const key = utf8("a/key");
const credentials = { name: "canary-user", password: PASSWORD };
/** Reads that need more than a reader's permissions. */
const PRIVILEGED_READ = /\/(?:Hash|HashKV|Snapshot|LeaseTimeToLive|(?:User|Role)(?:Get|List))$/;
/** Requests that take another path through their route than the one in `rows`. */
const variants: readonly (readonly [route: string, variant: string, body: object])[] = [
  [`${ETCD}KV/Range`, "serializable", m.RangeRequest.encode({ key, serializable: true })],
  [
    `${ETCD}KV/Txn`,
    "serializable",
    m.TxnRequest.encode({ success: [{ request: { type: "requestRange", value: { key, serializable: true } } }] }),
  ],
  [
    `${ETCD}KV/Txn`,
    "read-only",
    m.TxnRequest.encode({ success: [{ request: { type: "requestRange", value: { key } } }] }),
  ],
  [`${ETCD}Lease/LeaseTimeToLive`, "with keys", m.LeaseTimeToLiveRequest.encode({ id: 1n, keys: true })],
  [`${ETCD}Maintenance/Alarm`, "list", m.AlarmRequest.encode({ action: m.AlarmAction.GET })],
  [`${ETCD}Auth/Authenticate`, "valid", AuthenticateRequest.encode(credentials)],
  [`POST ${API_PREFIX}login`, "valid", credentials],
];

/** Every GET route, and every RPC and mounted route that needs no permission to write. */
function readsOf(routes: readonly string[]): readonly Read[] {
  const readOf = (title: string, route: string, row: Row): Read => {
    const [, body, path = route.replace(/^\w+ /, "").replaceAll("{}", "999")] = typeof row === "string" ? [] : row;
    return { title, route, body, path };
  };
  const listed = routes.flatMap((route) => {
    const row = rows[route] ?? expect.unreachable(`${route} has no row`);
    if (route.startsWith("POST ")) return [];
    const level = typeof row === "string" ? row : row[0];
    const isRead = route.startsWith("GET ") || PRIVILEGED_READ.test(route) || !/writer|administrator/.test(level);
    return isRead ? [readOf(route, route, row)] : [];
  });
  return [...listed, ...variants.map(([route, name, body]) => readOf(`${route}, ${name}`, route, ["reader", body]))];
}

/** Resolves at the first message or the status, whichever comes first. */
function callRpc(node: SecuredNode, { token }: Account, { path, body }: Read): Promise<Outcome> {
  const session = connect(node.endpoint);
  const headers = { ":method": "POST", ":path": path, "content-type": "application/grpc", authorization: token };
  const stream = session.request(headers);
  stream.write(frameMessage(body instanceof Uint8Array ? body : new Uint8Array(0)));
  return new Promise<Outcome>((resolve, reject) => {
    const onHeaders = (fields: Readonly<Record<string, unknown>>): void => {
      if (fields["grpc-status"] === undefined) return;
      const status = Number(fields["grpc-status"]);
      resolve({ status, isRetryable: status === 14, text: String(fields["grpc-message"]) }); // UNAVAILABLE
    };
    session.on("error", reject);
    stream.on("response", onHeaders).on("trailers", onHeaders).on("error", reject);
    stream.on("data", (message: Buffer) =>
      resolve({ status: 0, isRetryable: false, text: message.toString("latin1") }),
    );
  }).finally(() => session.destroy());
}

async function send(node: SecuredNode, account: Account, read: Read): Promise<Outcome> {
  const { route, path, body } = read;
  if (route.startsWith("RPC ")) return await callRpc(node, account, read);
  const sent = body instanceof Uint8Array ? Buffer.from(body) : JSON.stringify(body ?? {});
  const init = route.startsWith("POST ") || body !== undefined ? { method: "POST", body: sent } : {};
  const response = await node.fetch(account, path, init);
  const text = await response.text();
  return { status: response.status, isRetryable: response.status === 503 || text.includes('"retry":"safe"'), text };
}

/** The last alternative is `canary-value` in Base64. */
function canariesOf({ text }: Outcome): readonly string[] {
  return text.match(/canary-(?:user|value|key|file|run)|Y2FuYXJ5LXZhbHVl/g) ?? [];
}

/** Writes a filler first, so that the keys which the reads ask for are in the second half of the snapshot. */
async function fill(node: SecuredNode): Promise<Account> {
  const account = await node.addUser(credentials.name, "admin");
  await node.administer("users", { name: "999", permissions: permissionsOf(["read etcd:canary-key"]) });
  await node.administer("roles", { name: "999" });
  for (let i = 0; i < 8; i++)
    await node.administer("/v3/kv/put", { key: btoa(`filler/${i}`), value: btoa("x".repeat(20_000)) });
  await node.administer("/v3/lease/grant", { ID: 1, TTL: 3_600 });
  const value = btoa("canary-value");
  for (const name of ["a/key", "a/canary-key"])
    await node.administer("/v3/kv/put", { key: btoa(name), value, lease: 1 });
  await node.administer("/v3/election/campaign", { name: btoa("a/lock"), lease: 1, value });
  await node.administer("files/create-bucket", bucket);
  await node.fetch(node.root, "files/aaa/file", { method: "PUT", body: "canary-file" });
  await node.administer("sagas/start", { ...run, input: '"canary-run"' });
  return account;
}

test("kv-store/no-read-in-install: every read on a follower is correct or fails with a retryable error", async () => {
  const peers = new Peers();
  const [first, second] = [await openNode(1, peers), await openNode(2, peers)];
  const follower = await openNode(FOLLOWER, peers);
  const { store } = follower.server.node;
  await expect.poll(() => [first, second, follower].flatMap(({ server }) => server.node.unreadiness())).toEqual([]);
  const account = await fill(first);
  await follower.administer("/v3/kv/range", { key: btoa("a/key") }); // it has caught up, and has loaded its routes
  const reads = readsOf(follower.server.routes);
  const sendAll = (): readonly Promise<Outcome>[] => reads.map((read) => send(follower, account, read));
  const before = await Promise.all(sendAll());

  const { reached, release } = holdInstallation(store);
  await peers.withoutFollower(async () => {
    await expect.poll(() => first.server.node.group.leader).toBeOneOf([1, 2]);
    for (let i = 0; i < 3; i++) {
      await first.administer("/v3/kv/put", { key: btoa("missed") });
      for (const { server } of [first, second]) await server.node.group.checkpoint();
    }
  });
  await reached.promise;
  // The snapshot needs only the leader's connection, but the audit log is collected from all nodes.
  await expect
    .poll(async () => await (await follower.fetch(account, "audit")).json())
    .toMatchObject({ unavailable: [] });
  expect(store.isComplete).toBe(false);
  expect(store.keyCount, "some of the keys have arrived").toBeGreaterThan(0);
  expect(store.keyCount, "only fillers have arrived").toBeLessThan(8);
  let answered = 0;
  const pending = Promise.all(sendAll().map((outcome) => outcome.finally(() => answered++)));
  const releaseWhenQuiet = async (): Promise<void> => {
    for (let seen = -1; seen < answered; await sleep(QUIET_MS)) seen = answered;
    release.resolve();
  };
  const [during] = await Promise.race([Promise.all([pending, releaseWhenQuiet()]), failureOf(follower)]);

  const wrong = reads.flatMap(({ title }, i) => {
    const [was, is] = [before[i] ?? expect.unreachable(), during[i] ?? expect.unreachable()];
    const isCorrect = is.status === was.status && canariesOf(was).every((canary) => is.text.includes(canary));
    return isCorrect || is.isRetryable ? [] : [{ title, was, is }];
  });
  expect(wrong).toEqual([]);
  expect(await follower.administer("/v3/kv/range", { key: btoa("missed") })).toMatchObject({ count: "1" });
});
