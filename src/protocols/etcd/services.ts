/**
 * etcd's services as one table: each RPC of `api/etcd.ts` with its access rule and its paths in the JSON gateway.
 * The gRPC server and the gateway are both built from this table, so they cannot differ.
 * Source  rpc.proto, v3lock.proto and v3election.proto of etcd 3.4 (names and `google.api.http` paths).
 */

import type { Authenticator } from "../../access/authenticator.ts";
import type { ActionOn } from "../../access/principal.ts";
import * as api from "../../api/etcd.ts";
import { concatBytes, EMPTY_BYTES, utf8 } from "../../base/bytes.ts";
import { defaultLimits, type Limits } from "../../config/limits.ts";
import type { Coordination } from "../../coordination/coordination.ts";
import { EtcdError } from "../../coordination/etcd-error.ts";
import * as m from "../../coordination/messages.ts";
import type { Method, Services } from "../grpc/method.ts";
import { authRpcs } from "./auth-rpcs.ts";
import { type EtcdCaller, etcdKeys } from "./etcd-caller.ts";
import {
  call,
  isAuthenticated,
  RpcGuard,
  type Rpc,
  type RpcOptions,
  type Rpcs,
  type Rule,
  rpc,
} from "./guarded-rpc.ts";
import type { JsonGatewayRoute } from "./json-gateway.ts";
import { inOrder, serverStream, unaryBytes, unaryLarge } from "./rpc.ts";
import { checkTxnSize, txnPartsMax } from "./txn-size.ts";
import { watchMethod } from "./watch-method.ts";

/**
 * The methods of `coordination/` that etcd's protocol calls. Tests of the protocol pass a small store of their own
 * instead. They fail with an `EtcdError` (etcd's own code and text) or an `AlthingError`.
 */
export interface EtcdBackend {
  /** Absent: nothing is rationed. */
  readonly quota?: Coordination["quota"];
  readonly kv: Pick<Coordination["kv"], "rangeBytes" | "putBytes" | "deleteRangeBytes" | "txnBytes" | "compact">;
  readonly watches: Pick<Coordination["watches"], "open">;
  readonly leases: Pick<Coordination["leases"], "grant" | "revoke" | "keepAlive" | "timeToLive" | "list" | "find">;
  readonly locks: Pick<Coordination["locks"], "lock" | "unlock">;
  readonly elections: Pick<Coordination["elections"], "campaign" | "proclaim" | "leader" | "observe" | "resign">;
  readonly cluster: Pick<Coordination["cluster"], "list" | "add" | "remove" | "update" | "promote">;
  readonly maintenance: Pick<
    Coordination["maintenance"],
    "alarm" | "status" | "defragment" | "hash" | "hashKv" | "snapshot" | "etcdSnapshot" | "moveLeader"
  >;
}

export interface EtcdServices {
  readonly services: Services;
  readonly routes: ReadonlyMap<string, JsonGatewayRoute>;
}

/** All of etcd's services, implemented by `backend`. */
export function etcdServices(
  backend: EtcdBackend,
  authenticator: Authenticator,
  { txnOperationsMax }: Pick<Limits, "txnOperationsMax"> = defaultLimits,
): EtcdServices {
  const services: Record<string, Record<string, Method>> = {};
  const routes = new Map<string, JsonGatewayRoute>();
  const guard = new RpcGuard(authenticator, backend.leases, backend.quota);
  const header = async (): Promise<m.ResponseHeader | undefined> =>
    (await backend.cluster.list({ linearizable: false })).header;
  const auth = Object.entries(authRpcs(authenticator, header));
  const all = [
    ...byPath(api.kv, kvRpcs(backend, txnPartsMax(txnOperationsMax))),
    [api.watch.path, watchRpc(backend)] as const,
    ...byPath(api.lease, leaseRpcs(backend)),
    ...byPath(api.cluster, clusterRpcs(backend)),
    ...byPath(api.maintenance, maintenanceRpcs(backend)),
    ...auth.map(([name, one]) => [`/etcdserverpb.Auth/${name}`, one] as const),
    ...byPath(api.lock, lockRpcs(backend)),
    ...byPath(api.election, electionRpcs(backend)),
  ];
  for (const [fullName, one] of all) {
    const [, service = "", name = ""] = fullName.split("/");
    const method = guard.methodOf(one);
    (services[service] ??= {})[name] = method;
    for (const path of one.paths) routes.set(path, { method, request: one.request, response: one.response });
  }
  return { services, routes };
}

function byPath<Name extends string>(
  declared: Readonly<Record<Name, { readonly path: string }>>,
  rpcs: Readonly<Record<Name, Rpc>>,
): readonly (readonly [string, Rpc])[] {
  return (Object.keys(declared) as Name[]).map((name) => [declared[name].path, rpcs[name]]);
}

/** A rule about keys or leases. It is skipped for a caller that may use them all. */
function onKeys<Request>(rule: (caller: EtcdCaller, request: Request) => boolean): Rule<Request> {
  return (caller, request) => caller.isUnrestricted || (caller.isAuthenticated && rule(caller, request()));
}

function onCluster(action: ActionOn<"cluster">): Rule<unknown> {
  return (caller) => caller.mayAdminister(action);
}

const isLocal = (): boolean => true;

/** The keys that either branch puts. */
function putsOf({ success, failure }: m.TxnRequest): readonly Uint8Array[] {
  return [...success, ...failure].flatMap(({ request }) => {
    if (request?.type === "requestTxn") return putsOf(request.value);
    return request?.type === "requestPut" ? [request.value.key] : [];
  });
}

function kvRpcs({ kv }: EtcdBackend, partsMax: number): Rpcs<typeof api.kv> {
  return {
    range: rpc(
      api.kv.range,
      {
        paths: ["/kv/range"],
        rule: onKeys((caller, q) => caller.may("read", etcdKeys(q))),
        isLocal: (request) => request().serializable,
      },
      unaryBytes((bytes, done, headroom, admit) => kv.rangeBytes(bytes, done, headroom, admit)),
    ),
    put: rpc(
      api.kv.put,
      { paths: ["/kv/put"], rule: onKeys((caller, q) => caller.mayPut(q)), puts: ({ key }) => [key] },
      (caller) => unaryBytes((bytes, done, headroom) => kv.putBytes(bytes, done, headroom, caller.requiredOwner)),
    ),
    deleteRange: rpc(
      api.kv.deleteRange,
      { paths: ["/kv/deleterange"], rule: onKeys((caller, q) => caller.mayDelete(q)) },
      unaryLarge(m.DeleteRangeRequest, (q, o, responder) => kv.deleteRangeBytes(q, o, responder)),
    ),
    txn: rpc(
      api.kv.txn,
      {
        paths: ["/kv/txn"],
        rule: onKeys((caller, q) => caller.mayRun(q)),
        puts: putsOf,
        checkSize: (bytes) => checkTxnSize(bytes, partsMax),
      },
      (caller) => unaryLarge(m.TxnRequest, (q, o, responder) => kv.txnBytes(q, o, responder, caller.requiredOwner)),
    ),
    // It deletes the history of all keys.
    compact: call(
      api.kv.compact,
      { paths: ["/kv/compaction"], rule: (caller) => caller.mayUseAll("write") || caller.mayAdminister("operate") },
      (q, o, caller) => caller.audited("admin", "etcd.compact", String(q.revision), () => kv.compact(q, o)),
    ),
  };
}

function watchRpc({ watches }: EtcdBackend): Rpc {
  const options = { paths: ["/watch"], rule: isAuthenticated }; // each watcher is checked when it is created
  return rpc(api.watch, options, (caller) => watchMethod(watches, caller));
}

function leaseRpcs({ leases }: EtcdBackend): Rpcs<typeof api.lease> {
  const paths = (name: string): readonly string[] => [`/lease/${name}`, `/kv/lease/${name}`];
  const keepAlive = (caller: EtcdCaller): Method =>
    inOrder(m.LeaseKeepAliveRequest, m.LeaseKeepAliveResponse, async (q, o) => {
      if (!caller.mayUseLease(q.id, "write")) {
        await caller.access.whenCurrent(caller.principal, false); // another node may have just granted the lease
        const exists = leases.find(q.id) !== undefined;
        if (exists && !caller.mayUseLease(q.id, "write")) throw caller.denial();
      }
      return await leases.keepAlive(q, o, caller.requiredOwner);
    });
  return {
    grant: call(
      api.lease.grant,
      { paths: ["/lease/grant"], rule: (caller) => caller.mayGrantLeases, puts: () => [EMPTY_BYTES] },
      (q, o, caller) => leases.grant(q, o, caller.leaseOwner),
    ),
    revoke: call(
      api.lease.revoke,
      { paths: paths("revoke"), rule: onKeys((caller, q) => caller.mayUseLease(q.id, "write")) },
      async (q, o, caller) => {
        if (caller.mayUseAll("write")) return await leases.revoke(q, o);
        if (leases.find(q.id) === undefined) throw new EtcdError("LEASE_NOT_FOUND"); // the rule has checked no keys
        return await leases.revoke(q, o, caller.leaseOwner);
      },
    ),
    keepAlive: rpc(
      api.lease.keepAlive,
      { paths: ["/lease/keepalive"], rule: (caller) => caller.mayGrantLeases },
      keepAlive,
    ),
    timeToLive: call(
      api.lease.timeToLive,
      {
        paths: paths("timetolive"),
        rule: (caller, request) => {
          if (caller.mayUseAll("read")) return true;
          const { id, keys } = request();
          return caller.mayUseLease(id, keys ? "read" : undefined);
        },
      },
      async (q, o, caller) => {
        if (caller.mayUseAll("read")) return await leases.timeToLive(q, o);
        const response = await leases.timeToLive(q, o, caller.requiredOwner);
        // Keys may have been attached since the rule was checked.
        if (!response.keys.every((key) => caller.mayUseKey("read", key))) throw caller.denial();
        return response;
      },
    ),
    list: call(api.lease.list, { paths: paths("leases"), rule: isAuthenticated }, (_, o, caller) =>
      leases.list(o, caller.mayUseAll("read") ? undefined : caller.leaseOwner),
    ),
  };
}

function clusterRpcs({ cluster }: EtcdBackend): Rpcs<typeof api.cluster> {
  const change = (name: string): RpcOptions<unknown> => ({
    paths: [`/cluster/member/${name}`],
    rule: onCluster("members"),
    changesAccess: name === "add" || name === "update",
  });
  return {
    add: call(api.cluster.add, change("add"), (q, o, caller) =>
      caller.audited("membership", "member.add", q.peerUrls.join(","), () => cluster.add(q, o)),
    ),
    remove: call(api.cluster.remove, change("remove"), (q, o, caller) =>
      caller.audited("membership", "member.remove", String(q.id), () => cluster.remove(q, o)),
    ),
    update: call(api.cluster.update, change("update"), (q, o, caller) =>
      caller.audited("membership", "member.update", String(q.id), () => cluster.update(q, o)),
    ),
    // Clients discover the endpoints with it.
    list: call(api.cluster.list, { paths: ["/cluster/member/list"], rule: isAuthenticated, isLocal }, (q, o) =>
      cluster.list(q, o),
    ),
    promote: call(api.cluster.promote, change("promote"), (q, o, caller) =>
      caller.audited("membership", "member.promote", String(q.id), () => cluster.promote(q, o)),
    ),
  };
}

function maintenanceRpcs({ maintenance }: EtcdBackend): Rpcs<typeof api.maintenance> {
  const paths = (name: string): readonly string[] => [`/maintenance/${name}`];
  const readsAll: Rule<unknown> = (caller) => caller.mayUseAll("read") || caller.mayAdminister("operate");
  const isQuery = ({ action }: m.AlarmRequest): boolean => action === m.AlarmAction.GET;
  return {
    alarm: call(
      api.maintenance.alarm,
      {
        paths: paths("alarm"),
        rule: (caller, request) => (isQuery(request()) ? caller.isAuthenticated : caller.mayAdminister("operate")),
        isLocal: (request) => isQuery(request()),
      },
      (q, o, caller) =>
        isQuery(q)
          ? maintenance.alarm(q, o)
          : caller.audited("admin", "alarm.change", String(q.memberId), () => maintenance.alarm(q, o)),
    ),
    status: call(api.maintenance.status, { paths: paths("status"), rule: isAuthenticated, isLocal }, () =>
      maintenance.status(),
    ),
    defragment: call(
      api.maintenance.defragment,
      { paths: paths("defragment"), rule: onCluster("operate"), isLocal },
      (_, __, caller) => caller.audited("admin", "etcd.defragment", undefined, () => maintenance.defragment()),
    ),
    // etcd gives HashKV the same path as Hash, and Hash wins there. So HashKV has none here.
    hash: call(api.maintenance.hash, { paths: paths("hash"), rule: readsAll, isLocal }, (_, o) => maintenance.hash(o)),
    hashKv: call(api.maintenance.hashKv, { paths: [], rule: readsAll, isLocal }, (q, o) => maintenance.hashKv(q, o)),
    // A snapshot also contains the users and their password verifiers.
    snapshot: rpc(
      api.maintenance.snapshot,
      { paths: paths("snapshot"), rule: onCluster("backup") },
      ({ access, principal }) =>
        serverStream(m.SnapshotRequest, m.SnapshotResponse, ({ own }, o) => {
          access.record(principal, { category: "admin", action: "etcd.snapshot", outcome: "success" });
          return own ? maintenance.snapshot(o) : maintenance.etcdSnapshot(o);
        }),
    ),
    moveLeader: call(
      api.maintenance.moveLeader,
      { paths: paths("transfer-leadership"), rule: onCluster("operate") },
      (q, o, caller) => caller.audited("admin", "leader.move", String(q.targetId), () => maintenance.moveLeader(q, o)),
    ),
  };
}

/** A waiter reads the keys of the earlier ones, and writes its own. */
const mayEnterQueue: Rule<{ readonly name: Uint8Array; readonly lease: bigint }> = onKeys(
  (caller, { name, lease }) =>
    caller.mayUseQueue("read", name) && caller.mayUseQueue("write", name) && caller.mayAttachTo(lease),
);

const queuedKey = ({ name, lease }: { readonly name: Uint8Array; readonly lease: bigint }): readonly Uint8Array[] => [
  concatBytes([name, utf8(`/${lease.toString(16)}`)]),
];

function lockRpcs({ locks }: EtcdBackend): Rpcs<typeof api.lock> {
  return {
    lock: call(
      api.lock.lock,
      { paths: ["/lock/lock"], rule: mayEnterQueue, blocks: true, puts: queuedKey },
      (q, o, caller) => locks.lock(q, o, caller.requiredOwner),
    ),
    unlock: call(
      api.lock.unlock,
      { paths: ["/lock/unlock"], rule: onKeys((caller, q) => caller.mayUseKey("write", q.key)) },
      (q, o) => locks.unlock(q, o),
    ),
  };
}

function electionRpcs({ elections }: EtcdBackend): Rpcs<typeof api.election> {
  const paths = (name: string): readonly string[] => [`/election/${name}`];
  const mayObserve: Rule<m.LeaderRequest> = onKeys((caller, { name }) => caller.mayUseQueue("read", name));
  // The client chooses the key, which need not be under the election's name. It is compared, and then written.
  const mayLead: Rule<{ readonly leader: m.LeaderKey | undefined }> = onKeys((caller, { leader }) =>
    leader === undefined
      ? caller.isAuthenticated
      : caller.mayUseKey("read", leader.key) &&
        caller.mayUseKey("write", leader.key) &&
        caller.mayUseLease(leader.lease),
  );
  return {
    campaign: call(
      api.election.campaign,
      { paths: paths("campaign"), rule: mayEnterQueue, blocks: true, puts: queuedKey },
      (q, o, caller) => elections.campaign(q, o, caller.requiredOwner),
    ),
    proclaim: call(
      api.election.proclaim,
      { paths: paths("proclaim"), rule: mayLead, puts: ({ leader }) => [leader?.key ?? EMPTY_BYTES] },
      (q, o, caller) => elections.proclaim(q, o, caller.requiredOwner),
    ),
    leader: call(api.election.leader, { paths: paths("leader"), rule: mayObserve }, (q, o) => elections.leader(q, o)),
    observe: rpc(
      api.election.observe,
      { paths: paths("observe"), rule: mayObserve },
      serverStream(m.LeaderRequest, m.LeaderResponse, (q, o) => elections.observe(q, o)),
    ),
    resign: call(api.election.resign, { paths: paths("resign"), rule: mayLead }, (q, o) => elections.resign(q, o)),
  };
}
