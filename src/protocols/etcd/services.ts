/**
 * etcd's services as one table: each RPC with its messages and its paths in the JSON gateway, if any. The gRPC server
 * and the gateway are both built from this table, so they cannot differ.
 * Source  rpc.proto, v3lock.proto and v3election.proto of etcd 3.4 (names and `google.api.http` paths).
 */
import type { Message } from "../../base/protobuf.ts";
import type { Coordination } from "../../coordination/coordination.ts";
import * as m from "../../coordination/messages.ts";
import type { CallOptions } from "../../group/handle.ts";
import type { Method, Services } from "../grpc/method.ts";
import { authService } from "./auth.ts";
import type { AnyMessage, JsonGatewayRoute } from "./json-gateway.ts";
import { inOrder, serverStream, unary, unaryBytes, unaryLarge } from "./rpc.ts";
import { watchMethod } from "./watch-method.ts";

/**
 * The methods of `coordination/` that etcd's protocol calls. Tests of the protocol pass a small store of their own
 * instead. They fail with an `EtcdError` (etcd's own code and text) or an `AlthingError`.
 */
export interface EtcdBackend {
  readonly kv: Pick<Coordination["kv"], "rangeBytes" | "putBytes" | "deleteRangeBytes" | "txnBytes" | "compact">;
  readonly watches: Pick<Coordination["watches"], "open">;
  readonly leases: Pick<Coordination["leases"], "grant" | "revoke" | "keepAlive" | "timeToLive" | "list">;
  readonly locks: Pick<Coordination["locks"], "lock" | "unlock">;
  readonly elections: Pick<Coordination["elections"], "campaign" | "proclaim" | "leader" | "observe" | "resign">;
  readonly cluster: Pick<Coordination["cluster"], "list" | "add" | "remove" | "update" | "promote">;
  readonly maintenance: Pick<
    Coordination["maintenance"],
    "alarm" | "status" | "defragment" | "hash" | "hashKv" | "snapshot" | "etcdSnapshot" | "moveLeader"
  >;
}

interface Rpc {
  /** `service/method`, as in a gRPC path. */
  readonly name: string;
  readonly method: Method;
  readonly request: AnyMessage;
  readonly response: AnyMessage;
  /** Paths in the JSON gateway, without their prefix `/v3`. */
  readonly paths: readonly string[];
}

export interface EtcdServices {
  readonly services: Services;
  readonly routes: ReadonlyMap<string, JsonGatewayRoute>;
}

/** All of etcd's services, implemented by `backend`. */
export function etcdServices(backend: EtcdBackend): EtcdServices {
  const services: Record<string, Record<string, Method>> = {};
  const routes = new Map<string, JsonGatewayRoute>();
  const rpcs = [
    ...kvRpcs(backend),
    ...leaseRpcs(backend),
    ...clusterRpcs(backend),
    ...maintenanceRpcs(backend),
    ...lockRpcs(backend),
    ...electionRpcs(backend),
  ];
  for (const { name, method, request, response, paths } of rpcs) {
    const slash = name.indexOf("/");
    const methods = (services[name.slice(0, slash)] ??= {});
    methods[name.slice(slash + 1)] = method;
    for (const path of paths) routes.set(path, { method, request, response });
  }
  const auth = authService(async () => (await backend.cluster.list({ linearizable: false })).header);
  for (const [path, name] of authPaths) {
    const method = auth[name];
    if (method === undefined) continue;
    // Names and passwords are not read, because the response does not depend on them.
    routes.set(path, { method, request: untyped(m.AuthStatusRequest), response: untyped(m.AuthStatusResponse) });
  }
  return { services: { ...services, "etcdserverpb.Auth": auth }, routes };
}

const authPaths: readonly (readonly [string, string])[] = [
  ["/auth/enable", "AuthEnable"],
  ["/auth/disable", "AuthDisable"],
  ["/auth/status", "AuthStatus"],
  ["/auth/authenticate", "Authenticate"],
  ["/auth/user/add", "UserAdd"],
  ["/auth/user/get", "UserGet"],
  ["/auth/user/list", "UserList"],
  ["/auth/user/delete", "UserDelete"],
  ["/auth/user/changepw", "UserChangePassword"],
  ["/auth/user/grant", "UserGrantRole"],
  ["/auth/user/revoke", "UserRevokeRole"],
  ["/auth/role/add", "RoleAdd"],
  ["/auth/role/get", "RoleGet"],
  ["/auth/role/list", "RoleList"],
  ["/auth/role/delete", "RoleDelete"],
  ["/auth/role/grant", "RoleGrantPermission"],
  ["/auth/role/revoke", "RoleRevokePermission"],
];

/** The gateway needs the fields of a message only. The types were checked where the RPC was declared. */
function untyped(message: unknown): AnyMessage {
  return message as AnyMessage;
}

function rpc(name: string, request: unknown, response: unknown, method: Method, paths: readonly string[]): Rpc {
  return { name, method, request: untyped(request), response: untyped(response), paths };
}

/** An RPC with one request and one response. */
function call<Request, RequestIn, Response, ResponseIn>(
  name: string,
  request: Message<Request, RequestIn>,
  response: Message<Response, ResponseIn>,
  handle: (request: Request, options: CallOptions) => Promise<ResponseIn>,
  ...paths: readonly string[]
): Rpc {
  return rpc(name, request, response, unary(request, response, handle), paths);
}

/** An RPC with one request and a stream of responses. */
function stream<Request, RequestIn, Response, ResponseIn>(
  name: string,
  request: Message<Request, RequestIn>,
  response: Message<Response, ResponseIn>,
  handle: (request: Request, options: CallOptions) => AsyncIterable<ResponseIn>,
  ...paths: readonly string[]
): Rpc {
  return rpc(name, request, response, serverStream(request, response, handle), paths);
}

function kvRpcs({ kv, watches }: EtcdBackend): readonly Rpc[] {
  const service = "etcdserverpb.KV";
  const range = unaryBytes((bytes, done, headroom, admit) => kv.rangeBytes(bytes, done, headroom, admit));
  const put = unaryBytes((bytes, done, headroom) => kv.putBytes(bytes, done, headroom));
  const deletion = unaryLarge(m.DeleteRangeRequest, (q, o, answering) => kv.deleteRangeBytes(q, o, answering));
  const txn = unaryLarge(m.TxnRequest, (q, o, answering) => kv.txnBytes(q, o, answering));
  return [
    rpc(`${service}/Range`, m.RangeRequest, m.RangeResponse, range, ["/kv/range"]),
    rpc(`${service}/Put`, m.PutRequest, m.PutResponse, put, ["/kv/put"]),
    rpc(`${service}/DeleteRange`, m.DeleteRangeRequest, m.DeleteRangeResponse, deletion, ["/kv/deleterange"]),
    rpc(`${service}/Txn`, m.TxnRequest, m.TxnResponse, txn, ["/kv/txn"]),
    call(`${service}/Compact`, m.CompactionRequest, m.CompactionResponse, (q, o) => kv.compact(q, o), "/kv/compaction"),
    rpc("etcdserverpb.Watch/Watch", m.WatchRequest, m.WatchResponse, watchMethod(watches), ["/watch"]),
  ];
}

function leaseRpcs({ leases }: EtcdBackend): readonly Rpc[] {
  const service = "etcdserverpb.Lease";
  const keepAlive = inOrder(m.LeaseKeepAliveRequest, m.LeaseKeepAliveResponse, (q, o) => leases.keepAlive(q, o));
  return [
    call(
      `${service}/LeaseGrant`,
      m.LeaseGrantRequest,
      m.LeaseGrantResponse,
      (q, o) => leases.grant(q, o),
      "/lease/grant",
    ),
    call(
      `${service}/LeaseRevoke`,
      m.LeaseRevokeRequest,
      m.LeaseRevokeResponse,
      (q, o) => leases.revoke(q, o),
      "/lease/revoke",
      "/kv/lease/revoke",
    ),
    rpc(`${service}/LeaseKeepAlive`, m.LeaseKeepAliveRequest, m.LeaseKeepAliveResponse, keepAlive, [
      "/lease/keepalive",
    ]),
    call(
      `${service}/LeaseTimeToLive`,
      m.LeaseTimeToLiveRequest,
      m.LeaseTimeToLiveResponse,
      (q, o) => leases.timeToLive(q, o),
      "/lease/timetolive",
      "/kv/lease/timetolive",
    ),
    call(
      `${service}/LeaseLeases`,
      m.LeaseLeasesRequest,
      m.LeaseLeasesResponse,
      (_, o) => leases.list(o),
      "/lease/leases",
      "/kv/lease/leases",
    ),
  ];
}

function clusterRpcs({ cluster }: EtcdBackend): readonly Rpc[] {
  const service = "etcdserverpb.Cluster";
  const path = "/cluster/member";
  return [
    call(`${service}/MemberAdd`, m.MemberAddRequest, m.MemberAddResponse, (q, o) => cluster.add(q, o), `${path}/add`),
    call(
      `${service}/MemberRemove`,
      m.MemberRemoveRequest,
      m.MemberRemoveResponse,
      (q, o) => cluster.remove(q, o),
      `${path}/remove`,
    ),
    call(
      `${service}/MemberUpdate`,
      m.MemberUpdateRequest,
      m.MemberUpdateResponse,
      (q, o) => cluster.update(q, o),
      `${path}/update`,
    ),
    call(
      `${service}/MemberList`,
      m.MemberListRequest,
      m.MemberListResponse,
      (q, o) => cluster.list(q, o),
      `${path}/list`,
    ),
    call(
      `${service}/MemberPromote`,
      m.MemberPromoteRequest,
      m.MemberPromoteResponse,
      (q, o) => cluster.promote(q, o),
      `${path}/promote`,
    ),
  ];
}

function maintenanceRpcs({ maintenance }: EtcdBackend): readonly Rpc[] {
  const service = "etcdserverpb.Maintenance";
  const path = "/maintenance";
  return [
    call(`${service}/Alarm`, m.AlarmRequest, m.AlarmResponse, (q, o) => maintenance.alarm(q, o), `${path}/alarm`),
    call(`${service}/Status`, m.StatusRequest, m.StatusResponse, () => maintenance.status(), `${path}/status`),
    call(
      `${service}/Defragment`,
      m.DefragmentRequest,
      m.DefragmentResponse,
      () => maintenance.defragment(),
      `${path}/defragment`,
    ),
    // etcd gives HashKV the same path as Hash, and Hash wins there. So HashKV has none here.
    call(`${service}/Hash`, m.HashRequest, m.HashResponse, (_, o) => maintenance.hash(o), `${path}/hash`),
    call(`${service}/HashKV`, m.HashKVRequest, m.HashKVResponse, (q, o) => maintenance.hashKv(q, o)),
    stream(
      `${service}/Snapshot`,
      m.SnapshotRequest,
      m.SnapshotResponse,
      ({ own }, o) => (own ? maintenance.snapshot(o) : maintenance.etcdSnapshot(o)),
      `${path}/snapshot`,
    ),
    call(
      `${service}/MoveLeader`,
      m.MoveLeaderRequest,
      m.MoveLeaderResponse,
      (q, o) => maintenance.moveLeader(q, o),
      `${path}/transfer-leadership`,
    ),
  ];
}

function lockRpcs({ locks }: EtcdBackend): readonly Rpc[] {
  return [
    call("v3lockpb.Lock/Lock", m.LockRequest, m.LockResponse, (q, o) => locks.lock(q, o), "/lock/lock"),
    call("v3lockpb.Lock/Unlock", m.UnlockRequest, m.UnlockResponse, (q, o) => locks.unlock(q, o), "/lock/unlock"),
  ];
}

function electionRpcs({ elections }: EtcdBackend): readonly Rpc[] {
  const service = "v3electionpb.Election";
  const path = "/election";
  return [
    call(
      `${service}/Campaign`,
      m.CampaignRequest,
      m.CampaignResponse,
      (q, o) => elections.campaign(q, o),
      `${path}/campaign`,
    ),
    call(
      `${service}/Proclaim`,
      m.ProclaimRequest,
      m.ProclaimResponse,
      (q, o) => elections.proclaim(q, o),
      `${path}/proclaim`,
    ),
    call(`${service}/Leader`, m.LeaderRequest, m.LeaderResponse, (q, o) => elections.leader(q, o), `${path}/leader`),
    stream(
      `${service}/Observe`,
      m.LeaderRequest,
      m.LeaderResponse,
      (q, o) => elections.observe(q, o),
      `${path}/observe`,
    ),
    call(`${service}/Resign`, m.ResignRequest, m.ResignResponse, (q, o) => elections.resign(q, o), `${path}/resign`),
  ];
}
