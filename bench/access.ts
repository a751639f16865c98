/** The CPU time of one permission check, for a user with 20 roles of 50 permissions each. `node bench/access.ts` */
import type { Action, Permission, Principal, Resource } from "../src/access/principal.ts";
import { GUEST } from "../src/access/principal.ts";
import { memoryAccess } from "../src/access/testing/memory-access.ts";
import { utf8 } from "../src/base/bytes.ts";
import { prefixRange } from "../src/keyspace/key-range.ts";

const CHECKS = 1_000_000;
const { access, authenticator, users, addUser } = memoryAccess();
const { principal } = await addUser("anna");
const roles = Array.from({ length: 20 }, (_, i) => `role-${i}`);
for (const name of roles) {
  const permissions = Array.from({ length: 50 }, (_, i): Permission => {
    const resource: Resource =
      i % 10 === 0
        ? { type: "database", name: `${name}-${i}` }
        : i % 10 === 1
          ? { type: "bucket", name, prefix: `folder-${i}/` }
          : { type: "etcd", ...prefixRange(utf8(`/registry/${name}/${i}/`)) };
    return { actions: ["read"], resource };
  });
  await users.roles.create({ name, permissions });
}
await users.change("anna", () => ({ roles }));

const key: Resource = { type: "etcd", key: utf8("/registry/role-7/23/pods/default/web") };
const token = access.issueToken(principal, { ttlMs: 3_600_000, permissions: [{ actions: ["read"], resource: key }] });
const narrowed = authenticator.identifyNow({ address: "", token, certificate: undefined, isForwarded: false }, "etcd");
const cases: readonly (readonly [string, Principal, Action, Resource])[] = [
  ["etcd key", principal, "read", key],
  ["etcd key, narrowed and expiring token", narrowed, "read", key],
  ["etcd key, guest", GUEST, "write", key],
  ["database", principal, "read", { type: "database", name: "role-7-20" }],
  ["bucket prefix", principal, "read", { type: "bucket", name: "role-7", prefix: "folder-41/a.png" }],
];
for (const [name, who, action, resource] of cases) {
  const before = process.cpuUsage();
  let allowed = 0;
  for (let i = 0; i < CHECKS; i++) if (access.allow(who, action, resource)) allowed++;
  const { user, system } = process.cpuUsage(before);
  if (allowed !== CHECKS) throw new Error(`Cannot measure ${name}: the check was denied`);
  console.log(`${name}: ${(((user + system) * 1_000) / CHECKS).toFixed(0)} ns`);
}
users.close();
