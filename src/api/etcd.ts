/**
 * The methods of etcd's v3 protocol, declared once for the server, the clients and the thread of an embedded node. Each
 * is a read, an idempotent write, or a write that must be sent at most once. `Coordination` has the same names.
 * Source  etcd 3.4: rpc.proto, v3lock.proto and v3election.proto.
 * Leaves  the Auth service, which only the server uses, to `protocols/etcd/auth-rpcs.ts`.
 */
import * as m from "../coordination/messages.ts";
import type { Effect } from "./route.ts";

const service =
  (name: string) =>
  <Request, Response>(method: string, request: Request, response: Response, effect: Effect) => ({
    path: `/${name}/${method}` as const,
    request,
    response,
    idempotent: effect !== "once",
    reads: effect === "read",
  });

const ofKv = service("etcdserverpb.KV");
export const kv = {
  range: ofKv("Range", m.RangeRequest, m.RangeResponse, "read"),
  put: ofKv("Put", m.PutRequest, m.PutResponse, "once"),
  deleteRange: ofKv("DeleteRange", m.DeleteRangeRequest, m.DeleteRangeResponse, "once"),
  txn: ofKv("Txn", m.TxnRequest, m.TxnResponse, "once"),
  compact: ofKv("Compact", m.CompactionRequest, m.CompactionResponse, "once"),
};

export const watch = service("etcdserverpb.Watch")("Watch", m.WatchRequest, m.WatchResponse, "read");

const ofLease = service("etcdserverpb.Lease");
export const lease = {
  grant: ofLease("LeaseGrant", m.LeaseGrantRequest, m.LeaseGrantResponse, "once"),
  revoke: ofLease("LeaseRevoke", m.LeaseRevokeRequest, m.LeaseRevokeResponse, "once"),
  keepAlive: ofLease("LeaseKeepAlive", m.LeaseKeepAliveRequest, m.LeaseKeepAliveResponse, "idempotent"),
  timeToLive: ofLease("LeaseTimeToLive", m.LeaseTimeToLiveRequest, m.LeaseTimeToLiveResponse, "read"),
  list: ofLease("LeaseLeases", m.LeaseLeasesRequest, m.LeaseLeasesResponse, "read"),
};

const ofCluster = service("etcdserverpb.Cluster");
export const cluster = {
  add: ofCluster("MemberAdd", m.MemberAddRequest, m.MemberAddResponse, "once"),
  remove: ofCluster("MemberRemove", m.MemberRemoveRequest, m.MemberRemoveResponse, "once"),
  update: ofCluster("MemberUpdate", m.MemberUpdateRequest, m.MemberUpdateResponse, "idempotent"),
  list: ofCluster("MemberList", m.MemberListRequest, m.MemberListResponse, "read"),
  promote: ofCluster("MemberPromote", m.MemberPromoteRequest, m.MemberPromoteResponse, "once"),
};

const ofMaintenance = service("etcdserverpb.Maintenance");
export const maintenance = {
  alarm: ofMaintenance("Alarm", m.AlarmRequest, m.AlarmResponse, "once"),
  status: ofMaintenance("Status", m.StatusRequest, m.StatusResponse, "read"),
  defragment: ofMaintenance("Defragment", m.DefragmentRequest, m.DefragmentResponse, "once"),
  hash: ofMaintenance("Hash", m.HashRequest, m.HashResponse, "read"),
  hashKv: ofMaintenance("HashKV", m.HashKVRequest, m.HashKVResponse, "read"),
  snapshot: ofMaintenance("Snapshot", m.SnapshotRequest, m.SnapshotResponse, "read"),
  moveLeader: ofMaintenance("MoveLeader", m.MoveLeaderRequest, m.MoveLeaderResponse, "once"),
};

const ofLock = service("v3lockpb.Lock");
export const lock = {
  /** A second call with the same lease finds the key that the first one created. So does a second campaign. */
  lock: ofLock("Lock", m.LockRequest, m.LockResponse, "idempotent"),
  unlock: ofLock("Unlock", m.UnlockRequest, m.UnlockResponse, "once"),
};

const ofElection = service("v3electionpb.Election");
export const election = {
  campaign: ofElection("Campaign", m.CampaignRequest, m.CampaignResponse, "idempotent"),
  proclaim: ofElection("Proclaim", m.ProclaimRequest, m.ProclaimResponse, "once"),
  leader: ofElection("Leader", m.LeaderRequest, m.LeaderResponse, "read"),
  observe: ofElection("Observe", m.LeaderRequest, m.LeaderResponse, "read"),
  resign: ofElection("Resign", m.ResignRequest, m.ResignResponse, "once"),
};
