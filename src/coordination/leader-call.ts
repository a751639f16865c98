/**
 * RPCs for state that only the leader has, over the group's own connections. A call is one tag byte and a message. A
 * reply is one byte for success or failure, followed by a number or an error code.
 */
import { BytesError, concatBytes, fromUtf8, utf8 } from "../base/bytes.ts";
import { field, message } from "../base/protobuf.ts";
import { EtcdError, isEtcdErrorCode } from "./etcd-error.ts";
import { tagged } from "./store/command.ts";
import { isCount } from "./timestamps/timestamp-window.ts";

export type LeaderCall =
  /** `owner`: the user who must have granted the lease. Empty: any. */
  | { readonly type: "lease-renew"; readonly id: bigint; readonly owner: string }
  | { readonly type: "lease-time-to-live"; readonly id: bigint }
  /** Asks whether a learner has caught up. */
  | { readonly type: "learner-ready"; readonly member: number }
  /** Requests `count` consecutive timestamps. `term`: the caller's term at the time of sending. */
  | { readonly type: "timestamps"; readonly count: number; readonly term: number }
  /** The leader asks for a voter's wall clock, in milliseconds. */
  | { readonly type: "clock" }
  /** An acceptor asks whether a client's credentials are valid. Any member with state responds. */
  | { readonly type: "vouch"; readonly claim: Uint8Array };

/** Leases: seconds, or −1 if there is no such lease. `learner-ready`, `vouch`: 1 or 0. `timestamps`: the first. */
export type LeaderReply = number;

const Lease = message({ id: field(1, "int64"), owner: field(2, "string") });
const Learner = message({ member: field(1, "uint53") });
const Count = message({ count: field(1, "uint53"), term: field(2, "uint53") });
const Reply = message({ value: field(1, "int53") });

const SUCCEEDED = 0;
const FAILED = 1;

export function encodeLeaderCall(call: LeaderCall): Uint8Array {
  switch (call.type) {
    case "lease-renew":
      return tagged(1, Lease.encode(call, 1));
    case "lease-time-to-live":
      return tagged(2, Lease.encode(call, 1));
    case "learner-ready":
      return tagged(3, Learner.encode(call, 1));
    case "timestamps":
      return tagged(4, Count.encode(call, 1));
    case "clock":
      return Uint8Array.of(6);
    case "vouch":
      return concatBytes([Uint8Array.of(5), call.claim]);
  }
}

/** Throws BytesError. */
export function decodeLeaderCall(bytes: Uint8Array): LeaderCall {
  const body = bytes.subarray(1);
  switch (bytes[0]) {
    case 1:
      return { type: "lease-renew", ...Lease.decode(body) };
    case 2:
      return { type: "lease-time-to-live", id: Lease.decode(body).id };
    case 3:
      return { type: "learner-ready", member: Learner.decode(body).member };
    case 4: {
      const { count, term } = Count.decode(body);
      if (!isCount(count)) throw new BytesError(`a request for ${count} timestamps`);
      return { type: "timestamps", count, term };
    }
    case 5:
      return { type: "vouch", claim: body };
    case 6:
      return { type: "clock" };
    default:
      throw new BytesError(`unknown call ${bytes[0]}`);
  }
}

/** Runs `handle` and encodes its result. An EtcdError is sent to the caller; any other error is thrown here. */
export async function encodeLeaderReply(handle: () => Promise<LeaderReply>): Promise<Uint8Array> {
  try {
    return tagged(SUCCEEDED, Reply.encode({ value: await handle() }, 1));
  } catch (error) {
    if (!(error instanceof EtcdError)) throw error;
    return concatBytes([Uint8Array.of(FAILED), utf8(error.code)]);
  }
}

/** Throws the EtcdError that the leader sent, or BytesError on malformed bytes. */
export function decodeLeaderReply(bytes: Uint8Array): LeaderReply {
  const body = bytes.subarray(1);
  if (bytes[0] === SUCCEEDED) return Reply.decode(body).value;
  const code = fromUtf8(body);
  if (bytes[0] !== FAILED || !isEtcdErrorCode(code)) throw new BytesError("unknown reply");
  throw new EtcdError(code);
}
