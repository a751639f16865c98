/** A complete node in memory that admits no guests, and clients with the credentials of its users. For tests. */
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import pg from "pg";
import type { Users } from "../../access/users.ts";
import type { PermissionJson } from "../../api/permission-json.ts";
import { assert } from "../../base/assert.ts";
import { defaultLimits, defaultTimings } from "../../config/limits.ts";
import { nodeDefaults } from "../../config/node-config.ts";
import { API_PREFIX } from "../../database/remote/api-path.ts";
import { noopObserver } from "../../ports/observer.ts";
import { TOKEN_PARAMETER } from "../../wire/pg-startup.ts";
import { openAdminToken } from "../config/admin-token.ts";
import { openServer, type Server, type ServerOptions } from "../server.ts";

/** The password of every user. */
export const PASSWORD = "pässword";

/** An empty token: the client sends no credentials. */
export interface Account {
  readonly name: string;
  readonly token: string;
}

export interface Reply {
  readonly status: number;
  readonly json: Readonly<Record<string, unknown>>;
}

/** `read,write etcd:a/*` as the API takes it. */
export function permissionsOf(grants: readonly string[]): readonly PermissionJson[] {
  return grants.map((grant) => {
    const [actions = "", resource = ""] = grant.split(" ");
    return { actions: actions.split(","), resource };
  });
}

export class SecuredNode {
  readonly server: Server;
  /** Has the administrator's token of the node. */
  readonly root: Account;
  readonly #clients: pg.Client[] = [];

  static async open(
    options: Partial<ServerOptions> = {},
    limits = defaultLimits,
    timings = defaultTimings,
  ): Promise<SecuredNode> {
    const directory = await mkdtemp(join(tmpdir(), "althing-secured-"));
    try {
      const adminTokenFile = join(directory, "admin.token");
      const token = await openAdminToken(adminTokenFile);
      const clientUrls = typeof options.listen === "string" ? [`http://${options.listen}`] : [];
      const member = { id: 1, name: "node-1", clientUrls };
      const server = await openServer({
        node: {
          ...{ ...nodeDefaults, ...member, limits, timings },
          peerListen: "127.0.0.1:0",
          initialMembers: [{ ...member, address: "127.0.0.1:0" }],
        },
        ...{ dir: undefined, listen: "127.0.0.1:0", listensForPeers: false, insecure: false },
        ...{ guestAccess: "none", adminTokenFile, observer: noopObserver, version: "0", processMetrics: false },
        ...options,
      });
      return new SecuredNode(server, token);
    } finally {
      await rm(directory, { recursive: true });
    }
  }

  private constructor(server: Server, token: string) {
    this.server = server;
    this.root = { name: "(node)", token };
  }

  get endpoint(): string {
    return `http://${this.server.address}`;
  }

  get users(): Users {
    const { users } = this.server.node;
    assert(users !== undefined, "the node is no acceptor");
    return users;
  }

  /** `grants` are as for `permissionsOf`, or `admin`. */
  async addUser(name: string, ...grants: readonly string[]): Promise<Account> {
    const admin = grants.includes("admin");
    await this.administer("users", {
      name,
      admin,
      permissions: admin ? [] : permissionsOf(grants),
      password: PASSWORD,
    });
    return { name, token: String((await this.administer(`users/${name}/tokens`, {}))["token"]) };
  }

  async revoke({ name }: Account, ...grants: readonly string[]): Promise<void> {
    await this.administer(`users/${name}/revoke`, { permissions: permissionsOf(grants) });
  }

  /** Fails unless the request succeeds. */
  async administer(path: string, body: object): Promise<Reply["json"]> {
    const { status, json } = await this.post(this.root, path, body);
    if (status !== 200) throw new Error(`Cannot POST ${path}: ${JSON.stringify(json)}`);
    return json;
  }

  /** A `path` without a leading slash is relative to the prefix of the JSON API. */
  fetch({ token }: Account, path: string, init: RequestInit = {}): Promise<Response> {
    const headers = { accept: "text/html, */*", ...(token === "" ? {} : { authorization: `Bearer ${token}` }) };
    return fetch(this.endpoint + (path.startsWith("/") ? path : API_PREFIX + path), { headers, ...init });
  }

  async post(account: Account, path: string, body: object): Promise<Reply> {
    const response = await this.fetch(account, path, { method: "POST", body: JSON.stringify(body) });
    return { status: response.status, json: (await response.json()) as Reply["json"] }; // every response is an object
  }

  /** With an account, the client sends its token like `althing/client`. */
  async connectSql(who: string | Account, database = "althing", password = PASSWORD): Promise<pg.Client> {
    const { name: user, token } = typeof who === "string" ? { name: who, token: "" } : who;
    const client = new pg.Client({
      host: "127.0.0.1",
      port: Number(new URL(this.endpoint).port),
      user,
      password,
      database,
    });
    if (token !== "") Object.assign(client, { getStartupConf: () => ({ user, database, [TOKEN_PARAMETER]: token }) });
    client.on("error", () => undefined); // tests end sessions on purpose
    this.#clients.push(client);
    await client.connect();
    return client;
  }

  async close(): Promise<void> {
    await Promise.allSettled(this.#clients.map((client) => client.end()));
    await this.server.close();
  }
}
