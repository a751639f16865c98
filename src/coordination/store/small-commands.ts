/** Commands that touch one key at most, or none. `large-commands.ts` has the others. */
import type { ApplyPoint } from "../../group/state-machine.ts";
import type { Kernels } from "../../ports/kernels.ts";
import { decodePut } from "../decode-put.ts";
import { AlarmAction, AlarmRequest, AlarmType, CompactionRequest, type PutRequest } from "../messages.ts";
import { reserve, restoredBound } from "../timestamps/timestamp-window.ts";
import {
  CommandTag,
  decodeDirectoryUpdate,
  LeaseCheckpoints,
  LeaseGrant,
  MemberIdRequest,
  OwnedRequest,
  TimestampReservation,
  TimestampsRestored,
} from "./command.ts";
import { validateUpdate } from "./directory-state.ts";
import type { StoreData } from "./store-data.ts";
import type { StoreResult } from "./store-result.ts";

/** The longest TTL that etcd accepts, in seconds: about 285 years. */
const LEASE_TTL_MAX = 9_000_000_000;

/** Throws BytesError on a malformed command. */
export function smallCommand(
  data: StoreData,
  kernels: Kernels,
  tag: number,
  body: Uint8Array,
  point: ApplyPoint,
): StoreResult {
  switch (tag) {
    case CommandTag.put:
      return put(data, kernels, decodePut(body));
    case CommandTag.ownedPut: {
      const { request, owner } = OwnedRequest.decode(body);
      return put(data, kernels, decodePut(request), owner);
    }
    case CommandTag.compact:
      return compact(data, CompactionRequest.decode(body));
    case CommandTag.leaseGrant:
      return grantLease(data, LeaseGrant.decode(body));
    case CommandTag.leaseCheckpoint:
      return checkpointLeases(data, LeaseCheckpoints.decode(body), point);
    case CommandTag.alarm:
      return changeAlarms(data, AlarmRequest.decode(body));
    case CommandTag.memberId:
      return allocateMemberId(data, MemberIdRequest.decode(body));
    case CommandTag.timestamps:
      return reserveTimestamps(data, TimestampReservation.decode(body), point);
    case CommandTag.timestampsRestored: {
      const after = data.timestampBound;
      data.timestampBound = restoredBound(after, TimestampsRestored.decode(body).wallUs);
      return { type: "timestamps", after, upTo: data.timestampBound };
    }
    case CommandTag.directory: {
      const update = decodeDirectoryUpdate(body);
      if (validateUpdate(update) !== undefined) return { type: "error", error: "REQUEST_MALFORMED" };
      return { type: "directory", outcome: data.directory.update(update) };
    }
    default:
      return { type: "error", error: "REQUEST_MALFORMED" };
  }
}

function put({ mvcc, leases, alarms }: StoreData, kernels: Kernels, request: PutRequest, owner = ""): StoreResult {
  const { key, lease } = request;
  if (key.length === 0) return { type: "error", error: "EMPTY_KEY" };
  if (alarms.has(AlarmType.NOSPACE)) return { type: "error", error: "NO_SPACE" };
  if (lease !== 0n && leases.get(lease, owner) === undefined) return { type: "error", error: "LEASE_NOT_FOUND" };
  const { ignoreValue, ignoreLease } = request;
  const needsPrevious = request.prevKv || ignoreValue || ignoreLease;
  const previous = needsPrevious ? mvcc.get(kernels.latin1(key)) : undefined;
  if ((ignoreValue || ignoreLease) && previous === undefined) return { type: "error", error: "KEY_NOT_FOUND" };
  mvcc.begin();
  mvcc.put(
    key,
    ignoreValue && previous !== undefined ? previous.value : request.value,
    ignoreLease && previous !== undefined ? previous.lease : lease,
  );
  return { type: "put", revision: mvcc.commit(), prevKv: request.prevKv ? previous : undefined };
}

function compact({ mvcc }: StoreData, request: CompactionRequest): StoreResult {
  const error = mvcc.compact(request.revision);
  return error === undefined ? { type: "compact", revision: mvcc.revision } : { type: "error", error };
}

function grantLease({ mvcc, leases, alarms }: StoreData, request: LeaseGrant): StoreResult {
  const { id } = request;
  if (alarms.has(AlarmType.NOSPACE)) return { type: "error", error: "NO_SPACE" };
  if (id === 0n) return { type: "error", error: "LEASE_NOT_FOUND" }; // `LeaseService` has chosen one
  if (request.ttl > LEASE_TTL_MAX) return { type: "error", error: "LEASE_TTL_TOO_LARGE" };
  if (leases.get(id) !== undefined) return { type: "error", error: "LEASE_EXISTS" };
  const ttl = Math.max(request.ttl, 1);
  leases.grant(id, ttl, request.owner);
  return { type: "lease-grant", revision: mvcc.revision, id, ttl };
}

function checkpointLeases(
  { mvcc, leases }: StoreData,
  { term, checkpoints }: LeaseCheckpoints,
  point: ApplyPoint,
): StoreResult {
  if (term !== point.term) return { type: "error", error: "FENCED" };
  for (const { id, serial, remainingTtl } of checkpoints) leases.checkpoint(id, serial, Math.max(remainingTtl, 0));
  return { type: "lease-checkpoint", revision: mvcc.revision };
}

function changeAlarms({ mvcc, alarms: table }: StoreData, request: AlarmRequest): StoreResult {
  const { alarm, memberId } = request;
  if (alarm < 0) return { type: "error", error: "REQUEST_MALFORMED" }; // a checkpoint could not encode it
  let alarms = table.all.filter((one) => alarm === AlarmType.NONE || one.alarm === alarm);
  if (request.action === AlarmAction.ACTIVATE) {
    if (alarm !== AlarmType.NONE) table.raise(alarm, memberId);
    alarms = [{ alarm, memberId }];
  } else if (request.action === AlarmAction.DEACTIVATE) {
    alarms = table.clear(alarm, memberId) ? [{ alarm, memberId }] : [];
  }
  return { type: "alarm", revision: mvcc.revision, alarms };
}

/** `used`: an id that must never be allocated again. Otherwise allocates a new id, which is at least `least`. */
function allocateMemberId(data: StoreData, { least, used }: MemberIdRequest): StoreResult {
  const last = data.lastMemberId;
  const id = used > 0 ? Math.max(last, used) : Math.max(last + 1, least);
  data.lastMemberId = id;
  return { type: "member-id", id };
}

function reserveTimestamps(
  data: StoreData,
  { term, upTo, isConfirmed }: TimestampReservation,
  point: ApplyPoint,
): StoreResult {
  if (term !== point.term) return { type: "error", error: "FENCED" }; // oracle/reserve-in-term
  const reservation = reserve(data.timestampBound, upTo, isConfirmed);
  data.timestampBound = reservation.upTo;
  return { type: "timestamps", ...reservation };
}
