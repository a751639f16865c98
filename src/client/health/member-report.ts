/** What one member says of itself, or why it says nothing. */
import type { Member, StatusResponse } from "../../coordination/messages.ts";

export interface MemberReport {
  readonly member: Member;
  /** Undefined: the member does not answer, because of `trouble`. */
  readonly status: StatusResponse | undefined;
  readonly trouble: string | undefined;
  /** True for a node that answers at an endpoint but is not a member. */
  readonly isOutsider?: boolean;
}

/** True if the node knows that it was removed. */
export function isRemoved(status: StatusResponse | undefined): boolean {
  return status !== undefined && status.removedAsOf > 0;
}
