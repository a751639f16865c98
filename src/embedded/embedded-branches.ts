/** `branches` of an embedded node and of an attached process. The application has all permissions in each branch. */
import type { BranchIdentity } from "../access/branch-name.ts";
import { ClientBranches, type Connections } from "../client/branches.ts";
import { credentialsByEndpoints } from "../client/credentials.ts";
import { adminOver, type SendAdminCall } from "./branch-calls.ts";

export function embeddedBranches(
  send: SendAdminCall,
  endpoints: readonly string[],
  connect: (branch: BranchIdentity) => Omit<Connections, "endpoints">,
): ClientBranches {
  return new ClientBranches({
    admin: (signal) => adminOver(send, signal),
    connect: async (branch, signal) => {
      // A saga engine also connects to the port, for its heartbeats. Without this token it would reach `main`.
      const own = [...endpoints];
      const { token } = await adminOver(send, signal).credentials(branch.name, branch.generation);
      credentialsByEndpoints.set(own, { branch: branch.name, token });
      return { ...connect(branch), endpoints: own };
    },
  });
}
