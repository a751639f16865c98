/**
 * `althing/client`: the services of a cluster, for applications that do not run a node.
 *
 * ```ts
 * import { connect } from "althing/client";
 * await using client = await connect("127.0.0.1:7400,127.0.0.1:7410,127.0.0.1:7420");
 * await client.db.transaction(async (tx) => tx.put("visits", ((await tx.get("visits")) ?? 0) + 1));
 * ```
 *
 * `kv`, `db`, `sql` and `files` have the same interfaces as those of an embedded node (`start` in `althing`). The guide
 * is `docs/guide/choosing-an-api.md`.
 */

import { AlthingError } from "./base/errors.ts";
import { checkKnownOptions, checkNoOptions } from "./base/known-options.ts";
import { ClientBranches, type Connections, clientOver, noKeys } from "./client/branches.ts";
import type { Client } from "./client/client-api.ts";
import { clock } from "./client/clock.ts";
import { resolveConnection } from "./client/connection-settings.ts";
import { type Credentials, credentialsByEndpoints } from "./client/credentials.ts";
import { endpointList, urlsOf } from "./client/endpoint-url.ts";
import { KvClient } from "./client/etcd/key-value.ts";
import { RemoteKv } from "./client/etcd/remote-kv.ts";
import { openHttpFiles } from "./client/http-files.ts";
import { remoteBranchAdmin } from "./client/remote-branches.ts";
import { openRemoteTransactions } from "./client/remote-database.ts";
import type { AccessKey } from "./client/request-signer.ts";
import { ClusterPg } from "./client/sql/cluster-pg.ts";
import { checkSqlLogin, remoteSqlSessions, resolveLogin, type SqlLogin } from "./client/sql/remote-sql.ts";
import { openSql } from "./client/sql/sql.ts";
import { openDatabase } from "./database/database.ts";
import type { RemoteTransactions } from "./database/remote/remote-transactions.ts";
import { NodeRandom } from "./host/node-random.ts";
import { type WaitOptions, withDeadline } from "./ports/deadline.ts";

export type { BranchDiff, BranchInfo, DiffProgress } from "./api/branch-admin.ts";
export { AlthingError, type ErrorCode, errors } from "./base/errors.ts";
export type { Branch, BranchCredentials, Branches, BranchOptions, Client } from "./client/client-api.ts";
export type { KeyValue, KvEntry, KvEvent, KvPutOptions, KvWatchOptions } from "./client/etcd/key-value.ts";
export type { AccessKey } from "./client/request-signer.ts";
export type { PgConfig } from "./client/sql/failover-socket.ts";
export type { SqlLogin } from "./client/sql/remote-sql.ts";
export { EtcdError } from "./coordination/etcd-error.ts";
export type { Change, ChangeFeed, ChangeFeedOptions } from "./database/change-feed-api.ts";
export type { Database, DatabaseTransaction, SnapshotOptions } from "./database/database-api.ts";
export type { Key } from "./database/database-key.ts";
export type { LockOptions, Reader, ScanOptions } from "./database/database-transaction.ts";
export type { KeyChange, KeyWatch } from "./database/key-watch.ts";
export type {
  CopySource,
  ListenOptions,
  Sql,
  ChannelListener,
  SqlOptions,
  SqlParameter,
  SqlRows,
  SqlTransactionOptions,
} from "./database/sql-api.ts";
export type { TransactionOptions } from "./database/transaction-runner.ts";
export { byteValues, jsonOf, textValues, type ValueCodec } from "./database/value-codec.ts";
export type { ErasureLayout } from "./fs/erasure/shard-layout.ts";
export type { CorsRule } from "./fs/files/browser-access.ts";
export type { FileData } from "./fs/files/file-data.ts";
export type { FileHandle, FileStats } from "./fs/files/file-handle.ts";
export type { OpenFlags } from "./fs/files/file-opener.ts";
export type { BlockLocation, BucketEntry, FileInfo, Quota, Usage } from "./fs/files/file-service.ts";
export type {
  AppendOptions,
  BucketOptions,
  FileApi as Files,
  FileEntry,
  ListOptions,
  PresignOptions,
  ReadOptions,
  WriteOptions,
} from "./fs/files/files.ts";

import { savepointScope } from "./host/savepoint-scope.ts";

export type { FileSplit } from "./fs/files/splits.ts";
export { float64 } from "./keyspace/tuple.ts";
export type { WaitOptions } from "./ports/deadline.ts";
export { SqlError, type SqlErrorFields } from "./sql/sql-error.ts";

/** `signal` and `timeoutMs` apply to the `connect` call only. */
export interface ConnectOptions extends WaitOptions {
  /**
   * The path of a profile with endpoints, a CA and credentials, as `althing init` writes it. Default:
   * `ALTHING_PROFILE`, else the directory of the nearest `althing dev`, for that cluster's endpoints.
   */
  readonly profile?: string;
  /** The CAs that verify the nodes, in PEM. Default: `ALTHING_CA_FILE`, the profile, or those of Node.js. */
  readonly ca?: string;
  /** A client certificate in PEM, whose common name is the user. Default: `ALTHING_CERT_FILE`, or the profile. */
  readonly cert?: string;
  /** The private key of `cert`, in PEM. Default: `ALTHING_KEY_FILE`, or the profile. */
  readonly key?: string;
  /** Also for `sql`, unless that has a login. Default: `ALTHING_TOKEN`, `ALTHING_TOKEN_FILE`, or the profile. */
  readonly token?: string;
  /** Signs the requests of `db` and `files`. `althing key create` creates one. */
  readonly accessKey?: AccessKey;
  /** Connects to this branch. Default: the one that the credentials name, else `main`. */
  readonly branch?: string;
  /** The login for `sql`. */
  readonly sql?: SqlLogin;
}

const STRING_OPTIONS = ["profile", "ca", "cert", "key", "token", "branch"] as const;

/**
 * Connects to a cluster. `endpoints` names some of its nodes, as an array or separated by commas; the default is those
 * of the profile, else `127.0.0.1:7400`. The client uses the first node that responds, and fails over to the next one.
 * Fails with AlthingError CONFIG_INVALID, UNREACHABLE, UNAUTHENTICATED, or REQUEST_INVALID for another kind of server.
 */
export async function connect(endpoints?: string | readonly string[], options: ConnectOptions = {}): Promise<Client> {
  const listed = endpoints === undefined ? undefined : endpointList(endpoints);
  checkKnownOptions("connect", options, [...STRING_OPTIONS, "accessKey", "sql", "signal", "timeoutMs"]);
  for (const name of STRING_OPTIONS) {
    if (options[name] !== undefined && typeof options[name] !== "string")
      throw new AlthingError("CONFIG_INVALID", `Cannot connect: ${name} must be a string`);
  }
  const request = { ...options, endpoints: listed, user: options.sql?.user, password: options.sql?.password };
  const settings = resolveConnection(request, process.env, process.cwd());
  const { credentials } = settings;
  const urls = urlsOf(settings.endpoints);
  checkSqlLogin(options.sql);
  const transactions = await withDeadline(clock, "connect", options, async (signal) => {
    const opened = await openRemoteTransactions(urls, credentials);
    if (signal?.aborted === true) opened.close();
    return opened;
  });
  // The others connect on first use. A write to an endpoint that has not responded could have an unknown outcome.
  const ordered = [...urls.slice(transactions.node), ...urls.slice(0, transactions.node)];
  const connectionsOf = (own: Credentials, service: RemoteTransactions, endpoints: readonly string[]): Connections => {
    credentialsByEndpoints.set(endpoints, own);
    return { ...openConnections(ordered, own, service, options.sql), endpoints };
  };
  const branches = new ClientBranches({
    admin: (signal) => remoteBranchAdmin(ordered, { ...credentials, branch: undefined }, signal),
    connect: async ({ name, generation }) => {
      const own = { ...credentials, branch: name, generation };
      return connectionsOf(own, await openRemoteTransactions(ordered, own, transactions.limits), [...urls]);
    },
  });
  const connections = connectionsOf(credentials, transactions, urls);
  const kv = new RemoteKv(ordered, credentials);
  const close = async (): Promise<void> => {
    await Promise.all([connections.close(), kv.close(), branches.close()]);
  };
  const { branch } = credentials;
  const keys = branch === undefined ? new KvClient(kv, clock) : noKeys(branch);
  return clientOver({ ...connections, close }, keys, branches.of(branch === undefined ? undefined : { name: branch }));
}

function openConnections(
  urls: readonly string[],
  credentials: Credentials,
  transactions: RemoteTransactions,
  login: SqlLogin | undefined,
): Omit<Connections, "endpoints"> {
  const files = openHttpFiles(urls, credentials);
  const sessions = remoteSqlSessions(urls, login, credentials);
  const pg = new ClusterPg(urls, resolveLogin(login, credentials));
  const ports = { clock, random: new NodeRandom() };
  return {
    db: openDatabase(transactions, { ...ports, savepointScope, branch: credentials.branch }),
    sql: openSql(sessions, ports),
    files,
    pgConfig: (none) => {
      checkNoOptions("create the pg configuration", none);
      return pg.config();
    },
    close: async () => {
      transactions.close();
      files.rejectNewCalls();
      files.close();
      pg.close();
      await sessions.end();
    },
  };
}
