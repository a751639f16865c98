/**
 * Replaces or explains the status of a failed call where this node knows more than the layer that failed. A node that
 * was removed from its cluster reports "no leader" permanently. Its clients should use another node instead of waiting
 * for an election.
 */

import type { NodeId } from "../../base/ids.ts";
import { etcdErrors } from "../../coordination/etcd-error.ts";
import { grpcCode } from "../../coordination/grpc-code.ts";
import { listed, noMajorityText } from "../../group/members/majority.ts";
import { REMOVED_TEXT } from "../../wire/grpc.ts";
import { type GrpcStatus, grpcStatus } from "./status.ts";

export type StatusMapper = (status: GrpcStatus) => GrpcStatus;

export const unchangedStatus: StatusMapper = (status) => status;

export function removedNodeStatus(isRemoved: () => boolean): StatusMapper {
  return (status) =>
    status.message === etcdErrors.NO_LEADER.text && isRemoved()
      ? grpcStatus(grpcCode.unavailable, REMOVED_TEXT)
      : status;
}

/** The cluster problems that this node knows of. */
export interface KnownProblems {
  /** The unreachable voters, if there is no majority without them. */
  readonly missing: readonly NodeId[];
  /** The members whose disks are full. */
  readonly full: readonly number[];
  /** This node's index of keys is at or near its quota. Default false. */
  readonly isAtQuota?: boolean;
}

/** Adds the cause to a status that only names the symptom. */
export function explainedStatus(inner: StatusMapper, problems: () => KnownProblems): StatusMapper {
  return (status) => {
    const mapped = inner(status);
    const detail = causeOf(mapped.message, problems);
    return detail === undefined ? mapped : { ...mapped, detail };
  };
}

function causeOf(message: string, problems: () => KnownProblems): string | undefined {
  switch (message) {
    case etcdErrors.NO_LEADER.text:
    case etcdErrors.UNHEALTHY.text:
    case etcdErrors.TIMEOUT.text:
    case etcdErrors.TIMEOUT_CONNECTION_LOST.text: {
      const { missing } = problems();
      return missing.length === 0 ? undefined : noMajorityText(missing);
    }
    case etcdErrors.NO_SPACE.text: {
      const { full, isAtQuota = false } = problems();
      if (isAtQuota) return "the keys have reached limits.etcdIndexBytesMax; delete keys and compact, or raise it";
      if (full.length === 0) return undefined;
      return full.length === 1 ? `the disk of node ${full[0]} is full` : `the disks of nodes ${listed(full)} are full`;
    }
    default:
      return undefined;
  }
}
