/** The cluster key for unit tests whose nodes are members from the start. */
import type { EnrolmentOptions } from "../peers/enrolment.ts";

export const enrolled: EnrolmentOptions = {
  key: { identity: new Uint8Array(16).fill(1), secret: new Uint8Array(32).fill(2) },
  hasJoined: false,
  isFounder: false,
  keep: () => Promise.reject(new Error("a node with a key takes no other")),
};
