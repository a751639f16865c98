/** A protocol server that serves S3 from a database and contents in memory, and clients for it. For tests. */
import { createHash, createHmac } from "node:crypto";
import { request as httpRequest, type IncomingHttpHeaders } from "node:http";
import { S3Client, type S3ClientConfig } from "@aws-sdk/client-s3";
import { SignatureV4 } from "@smithy/signature-v4";
import type { StoredUsers } from "../../access/stored-users.ts";
import { memoryAccess } from "../../access/testing/memory-access.ts";
import type { AccessKey, NewUser } from "../../access/users.ts";
import { type ClusterSettings, clusterSettings, defaultSettings } from "../../config/cluster-settings.ts";
import { ChangeLogs } from "../../database/changes/change-logs.ts";
import { INLINE_BYTES_MAX } from "../../fs/contents/content-store.ts";
import type { ObjectStore } from "../../fs/objects/object-store.ts";
import { MemoryContents } from "../../fs/testing/memory-contents.ts";
import { ObjectWorld } from "../../fs/testing/object-world.ts";
import { NodeRandom } from "../../host/node-random.ts";
import { Subscriptions } from "../../node/events/subscriptions.ts";
import type { ObservedEvent } from "../../ports/observer.ts";
import type { ProtocolServer } from "../../server/protocol-server.ts";
import { openTestServer, type TestServerOptions } from "../../server/testing/test-server.ts";
import { memoryEtcd } from "./memory-etcd.ts";

export interface S3RigOptions extends TestServerOptions {
  /** False: the cluster has no users, and requires no authentication. */
  readonly hasUsers?: boolean;
}

/** The settings of a cluster that accepts presigned URLs of Signature Version 2. */
export const withV2Urls: ClusterSettings = {
  ...defaultSettings,
  get: (name) =>
    (name === "s3.presigned_urls_v2" ? clusterSettings[name].parse("on") : undefined) ?? defaultSettings.get(name),
};

export class S3Rig {
  readonly store: ObjectStore;
  readonly contents: MemoryContents;
  readonly users: StoredUsers;
  readonly server: ProtocolServer;
  readonly events: readonly ObservedEvent[];
  readonly #clients: S3Client[] = [];
  readonly #clock: NodeJS.Timeout;
  #admin: AccessKey | undefined;

  static async open({ hasUsers = true, ...options }: S3RigOptions = {}): Promise<S3Rig> {
    const contents = new MemoryContents({ inlineMax: INLINE_BYTES_MAX, blobBytes: 8 * 1024 * 1024 });
    const masterKeys = () => Promise.resolve([new Uint8Array(32).fill(7)]);
    const world = new ObjectWorld({ contents, masterKeys, tuning: {} }); // the sizes of real nodes
    const { users, authenticator } = memoryAccess();
    const events: ObservedEvent[] = [];
    const server = await openTestServer({
      coordination: memoryEtcd(),
      observer: { observe: (event) => events.push(event) },
      authenticator,
      objects: world.store,
      subscriptions: subscriptionsOf(world),
      ...options,
    });
    const rig = new S3Rig(world, contents, users, server, events);
    if (hasUsers) rig.#admin = await rig.addUser({ name: "ada", isAdmin: true, permissions: [] });
    return rig;
  }

  private constructor(
    world: ObjectWorld,
    contents: MemoryContents,
    users: StoredUsers,
    server: ProtocolServer,
    events: readonly ObservedEvent[],
  ) {
    this.store = world.store;
    this.contents = contents;
    this.users = users;
    this.server = server;
    this.events = events;
    // The clock of the in-memory database does not advance automatically.
    this.#clock = setInterval(() => void world.cluster.link.clock.advance(10), 10);
  }

  get endpoint(): string {
    return `http://${this.server.address}`;
  }

  get admin(): AccessKey {
    if (this.#admin === undefined) throw new Error("this cluster has no users");
    return this.#admin;
  }

  async addUser(user: NewUser): Promise<AccessKey> {
    await this.users.create(user);
    return await this.users.createKey(user.name);
  }

  /** An unmodified client with its defaults. It puts the bucket into the path, because the address is not a name. */
  client(key: AccessKey = this.admin, options: S3ClientConfig = {}): S3Client {
    const credentials = { accessKeyId: key.id, secretAccessKey: key.secret };
    const client = new S3Client({
      endpoint: this.endpoint,
      region: "us-east-1",
      credentials,
      maxAttempts: 1,
      ...options,
    });
    this.#clients.push(client);
    return client;
  }

  async close(): Promise<void> {
    for (const client of this.#clients) client.destroy();
    clearInterval(this.#clock);
    this.users.close();
    await this.server.close({ graceMs: 0 });
  }
}

/** The hash interface that the SDK's signer requires. */
class Sha256 {
  readonly #hash: ReturnType<typeof createHash>;

  constructor(secret?: string | Uint8Array) {
    // The same methods
    this.#hash = secret === undefined ? createHash("sha256") : (createHmac("sha256", secret) as never);
  }

  update(data: string | Uint8Array): void {
    this.#hash.update(data);
  }

  digest(): Promise<Uint8Array> {
    return Promise.resolve(new Uint8Array(this.#hash.digest()));
  }
}

export interface RawResponse {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly text: string;
  /** The code of S3's error in the body. */
  readonly code: string | undefined;
}

export interface RawCall {
  readonly method?: string;
  /** Sent as it is. */
  readonly path: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string | Uint8Array;
  /** Signs the request, before `tamper` changes it. */
  readonly key?: AccessKey;
  readonly service?: "s3" | "sts";
  /** The signature goes into the query. */
  readonly isPresigned?: boolean;
  readonly atMs?: number;
  readonly tamper?: (request: {
    method: string;
    path: string;
    headers: Record<string, string>;
    body: string | Uint8Array;
  }) => void;
}

/** One request without an SDK, which would repair what the test wants to be wrong. */
export async function rawCall(endpoint: string, call: RawCall): Promise<RawResponse> {
  const { method = "GET", path, body = "", key, atMs = Date.now() } = call;
  const { host, hostname, port } = new URL(endpoint);
  const hasLength = method === "PUT" || method === "POST";
  const given = {
    host,
    ...call.headers,
    // Last, and written before `end`: once node:http knows the length, it transcodes the bytes of Content-Disposition.
    ...(hasLength ? { "content-length": call.headers?.["content-length"] ?? String(body.length) } : {}),
  };
  const [pathname = "", query = ""] = path.split("?");
  let headers: Record<string, string> = given;
  let url = path;
  if (key !== undefined) {
    const signer = new SignatureV4({
      service: call.service ?? "s3",
      applyChecksum: call.service !== "sts" || method !== "POST",
      region: "us-east-1",
      sha256: Sha256 as never,
      credentials: { accessKeyId: key.id, secretAccessKey: key.secret },
      uriEscapePath: false,
    });
    const request = {
      method,
      protocol: "http:",
      hostname,
      path: pathname,
      query: Object.fromEntries(new URLSearchParams(query)),
      headers: given,
      body,
    };
    const signingDate = new Date(atMs);
    if (call.isPresigned === true) {
      const unsigned = { ...request, headers: { ...given, "X-Amz-Content-Sha256": "UNSIGNED-PAYLOAD" } };
      const unhoistableHeaders = new Set(Object.keys(given));
      const presigned = await signer.presign(unsigned, { signingDate, unhoistableHeaders });
      // No lists were given
      url = `${pathname}?${String(new URLSearchParams(presigned.query as Record<string, string>))}`;
    } else ({ headers } = await signer.sign(request, { signingDate }));
  }
  const sent = { method, path: url, headers: { ...headers }, body };
  call.tamper?.(sent);
  return await new Promise((resolve, reject) => {
    const request = httpRequest(
      { hostname, port, method: sent.method, path: sent.path, headers: sent.headers, agent: false },
      (response) => {
        const chunks: Buffer[] = [];
        response.on("data", (chunk: Buffer) => chunks.push(chunk)).on("error", reject);
        response.on("end", () => {
          const text = Buffer.concat(chunks).toString();
          const code = /<Code>(\w+)<\/Code>/.exec(text)?.[1];
          resolve({ status: response.statusCode ?? 0, headers: response.headers, text, code });
        });
      },
    );
    request.on("error", reject);
    if (hasLength) request.write(Buffer.from(sent.body));
    request.end(hasLength ? undefined : sent.body);
  });
}

/** Stores the notifications of buckets. No dispatcher delivers their events. */
function subscriptionsOf({ cluster }: ObjectWorld): Subscriptions {
  const logs = new ChangeLogs(cluster.gateway, { clock: cluster.link.clock, random: new NodeRandom() });
  const none = (): Promise<void> => Promise.reject(new Error("Cannot use a table: the rig has no SQL"));
  const directory = { update: () => Promise.resolve(true) };
  return new Subscriptions({ database: cluster.db, logs, directory, tables: { attach: none, detach: none } });
}
