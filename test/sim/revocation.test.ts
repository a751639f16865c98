/**
 * A revocation on one node ends the SQL sessions, watchers, streams and transactions on all nodes within a second of
 * virtual time (access/revocation-notifies). The cluster is idle before and after it, so no other entry carries the
 * commit index to the followers. `src/server/access-limits.test.ts` checks that the sockets are closed.
 */
import { expect } from "vitest";
import { ALL_ETCD_KEYS, type Permission } from "../../src/access/principal.ts";
import type { Users } from "../../src/access/users.ts";
import { utf8 } from "../../src/base/bytes.ts";
import { type KvSimNode, kvRun } from "../../src/cli/simulation/kv-scenario.ts";
import { LeaderRequest, WatchRequest, WatchResponse } from "../../src/coordination/messages.ts";
import { etcdServices } from "../../src/protocols/etcd/services.ts";
import type { StreamCall } from "../../src/protocols/grpc/method.ts";
import { SessionPermissions } from "../../src/services/sql-permissions.ts";
import type { SimClient } from "../../src/sim/sim-client.ts";
import { FRAME_HEADROOM } from "../../src/wire/grpc.ts";
import { testSeeds } from "./lib/seeds.ts";
import { runWithoutFaults } from "./lib/stalls.ts";

const KINDS = ["observer", "session", "transaction", "watcher"];
const permissions: readonly Permission[] = [
  { actions: ["read"], resource: ALL_ETCD_KEYS },
  { actions: ["connect"], resource: { type: "database", name: "shop" } },
];

/** The user and the role have the same name. */
const revocations: Readonly<Record<string, (users: Users, name: string) => Promise<void>>> = {
  permission: (users, name) => users.roles.change(name, () => []),
  role: (users, name) => users.roles.remove(name),
  token: (users, name) => users.removeToken(name, users.tokens(name)[0]?.id ?? ""),
  user: (users, name) => users.remove(name),
};

const usersOf = ({ node }: KvSimNode): Users => node.users ?? expect.unreachable();

/** Opens one of each kind, with the code of the protocols but without sockets. */
async function open({ node }: KvSimNode, token: string, onEnded: (kind: string) => void): Promise<void> {
  const authenticator = node.authenticator({ guestAccess: "none" });
  const client = { address: "192.0.2.1", token, certificate: undefined, isForwarded: false };
  await authenticator.users?.refresh();
  const principal = authenticator.identifyNow(client, "http");
  new SessionPermissions(authenticator.access, principal, "shop").watch(() => onEnded("session"));
  authenticator.access.watchAll(principal, () => onEnded("transaction"));
  const callOf = (kind: string): StreamCall => ({
    ...{ client, timeoutMs: undefined, send: () => true, hasSpace: () => true, end: () => onEnded(kind) },
    ...{ onCancel: () => undefined, pause: () => undefined, resume: () => undefined },
    sendFramed: (framed) => {
      if (kind === "watcher" && WatchResponse.decode(framed.subarray(FRAME_HEADROOM)).canceled) onEnded(kind);
      return true;
    },
  });
  const { services } = etcdServices(node.coordination, authenticator);
  const [watch, observe] = [services["etcdserverpb.Watch"]?.["Watch"], services["v3electionpb.Election"]?.["Observe"]];
  if (watch?.type !== "bidi" || observe?.type !== "server-stream") expect.unreachable();
  const key = utf8("a");
  watch
    .open(callOf("watcher"))
    .message(WatchRequest.encode({ requestUnion: { type: "createRequest", value: { key } } }));
  observe.open(LeaderRequest.encode({ name: key }), callOf("observer"));
}

async function run<T>(client: SimClient<KvSimNode>, node: number, work: (node: KvSimNode) => Promise<T>): Promise<T> {
  const result = await client.call(node, work);
  if (result.type !== "response") expect.unreachable(`the call has failed: ${JSON.stringify(result)}`);
  return result.value;
}

for (const [consensus, nodes] of [
  ["raft", 3],
  ["paxos", 5],
] as const) {
  testSeeds(`${consensus} with ${nodes} nodes`, { usual: 1, long: 30 }, async (seed) => {
    const { scenario } = kvRun({ seed, nodes, consensus, durationMs: 40_000, staleReads: false, faults: "none" });
    const numbers = Array.from({ length: nodes }, (_, i) => i + 1);
    const seen: Record<string, readonly (readonly string[])[]> = {};
    await runWithoutFaults<KvSimNode>({
      ...scenario,
      clients: 1,
      client: async (client) => {
        for (const [i, [name, revoke]] of Object.entries(revocations).entries()) {
          const { token } = await run(client, client.anyNode(), async (node) => {
            const users = usersOf(node);
            await users.roles.create({ name, permissions });
            await users.create({ name, isAdmin: false, permissions: [], roles: [name] });
            return await users.createToken(name, { description: "", expiresAtMs: undefined, permissions: undefined });
          });
          const ended = numbers.map((number) => ({ number, kinds: new Set<string>() }));
          for (const { number, kinds } of ended)
            await run(client, number, (node) => open(node, token, (kind) => kinds.add(kind)));
          const snapshot = (): readonly (readonly string[])[] => ended.map(({ kinds }) => [...kinds].sort());
          await client.sleep(8_000);
          seen[`before ${name}`] = snapshot();
          const second = client.sleep(1_000).then(snapshot); // from the request, not from its response
          await run(client, 1 + ((seed + i) % nodes), (node) => revoke(usersOf(node), name));
          seen[`after ${name}`] = await second;
        }
      },
    });
    const expected = Object.keys(revocations).flatMap((name) => [
      [`before ${name}`, numbers.map(() => [])],
      [`after ${name}`, numbers.map(() => KINDS)],
    ]);
    expect(seen).toEqual(Object.fromEntries(expected));
  });
}
