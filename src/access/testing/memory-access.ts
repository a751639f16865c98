/** Users, roles and their checks over a directory in memory. For tests. */
import { assert } from "../../base/assert.ts";
import { NodeClock } from "../../host/node-clock.ts";
import { nodeKernels } from "../../host/node-kernels.ts";
import { NodeRandom } from "../../host/node-random.ts";
import { MapDirectory } from "../../node/placement/testing/map-directory.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Authenticator } from "../authenticator.ts";
import type { Authorizer } from "../authorizer.ts";
import { type EntranceSettings, NodeAccess, type NodeAccessOptions } from "../node-access.ts";
import type { Permission, Principal } from "../principal.ts";
import type { StoredUsers } from "../stored-users.ts";

export const TEST_ADMIN_TOKEN = "alt_the-administrator-token-of-the-tests";

export interface MemoryAccess {
  readonly users: StoredUsers;
  readonly access: Authorizer;
  readonly authenticator: Authenticator;
  /** Creates a user with a token, and returns both the token and its principal. */
  readonly addUser: (
    name: string,
    ...permissions: readonly Permission[]
  ) => Promise<{ token: string; principal: Principal }>;
}

/** By default, clients without credentials have all permissions. */
export function memoryAccess(
  options: Partial<EntranceSettings & Omit<NodeAccessOptions, "ports"> & { readonly clock: Clock }> = {},
): MemoryAccess {
  const { clock = new NodeClock(), guestAccess = "all", adminToken = TEST_ADMIN_TOKEN, ...more } = options;
  const node = new NodeAccess({
    directory: new MapDirectory(),
    ports: { clock, kernels: nodeKernels, random: new NodeRandom() },
    clusterSecret: () => new Uint8Array(32),
    ...more,
  });
  const { users, access } = node;
  assert(users !== undefined, "there is a directory");
  const authenticator = node.authenticator({ guestAccess, adminToken });
  const addUser: MemoryAccess["addUser"] = async (name, ...permissions) => {
    await users.create({ name, isAdmin: false, permissions });
    const { token } = await users.createToken(name, {
      description: "",
      expiresAtMs: undefined,
      permissions: undefined,
    });
    const client = { address: "192.0.2.1", token, certificate: undefined, isForwarded: false };
    return { token, principal: authenticator.identifyNow(client, "http") };
  };
  return { users, access, authenticator, addUser };
}
