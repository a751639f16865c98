/** Bugs that expose a cluster's data to unauthorized clients. */
import type { Mutant } from "./mutant.ts";

const users = "src/access/stored-users.ts";
const ofUsers = "src/access/stored-users.test.ts";
const ofAuthorizer = "src/access/authorizer.test.ts";
const ofBranches = "src/server/branch-access.test.ts";
const ofLimits = "src/server/access-limits.test.ts";

export const accessMutants: readonly Mutant[] = [
  {
    name: "branch-key-ignores-generation",
    engine: "unit",
    invariant: "branch-access/own-keys",
    test: ofBranches,
    edits: [{ file: "src/access/token-signer.ts", find: "\\0${branch.generation}", replace: "" }],
    why: "the credentials of a deleted branch work in the next one of its name",
  },
  {
    name: "branch-admits-every-user",
    engine: "unit",
    invariant: "branch-access/connect-first",
    test: ofBranches,
    edits: [
      {
        file: "src/access/authorizer.ts",
        find: "name === undefined || grants?.covers",
        replace: "true || grants?.covers",
      },
    ],
    why: "a user reads a branch of a past time, in which a revoked privilege still holds",
  },
  {
    name: "branch-shows-verifiers",
    engine: "unit",
    invariant: "branch-roles/no-passwords",
    test: ofBranches,
    edits: [
      {
        file: "src/access/branch-roles.ts",
        find: "...role, verifier: undefined, grantedIn",
        replace: "...role, grantedIn",
      },
    ],
    why: "a preview's credentials read the password verifiers of the cluster",
  },
  {
    name: "keys-outlive-their-user",
    engine: "unit",
    invariant: "users/key-has-user",
    test: ofUsers,
    edits: [{ file: users, find: "...record.keys.map(", replace: "...[].map(" }],
    why: "the access keys of a user who was removed stay in the directory, and the next user of this name has them",
  },
  {
    name: "key-for-a-user-who-has-just-gone",
    engine: "unit",
    invariant: "users/key-has-user",
    test: ofUsers,
    edits: [
      {
        file: users,
        find: "expect: [...expect, { name, version: before?.version ?? 0 }],",
        replace: "expect: [{ name, version: before?.version ?? 0 }],",
      },
    ],
    why: "a key that is created while its user is removed brings the user back",
  },
  {
    name: "no-users-for-ever",
    engine: "unit",
    invariant: "users/no-stale-lookup",
    test: ofUsers,
    edits: [{ file: users, find: "this.#empty.version !== directory.version", replace: "this.#empty.version === -1" }],
    why: "a node keeps serving unsigned S3 requests as a guest's after the first user is created",
  },
  {
    name: "no-users-before-the-log-was-read",
    engine: "unit",
    invariant: "users/empty-after-catch-up",
    test: ofUsers,
    edits: [{ file: users, find: "if (!this.#isCurrent) return false;", replace: "" }],
    why: "a node that starts with an empty disk serves unsigned S3 requests as a guest's until it has the users",
  },
  {
    name: "secrets-without-the-clusters-secret",
    engine: "unit",
    invariant: "secret-box/needs-cluster-secret",
    test: ofUsers,
    edits: [
      {
        file: "src/access/secret-box.ts",
        find: "kernels.hmacSha256(clusterSecret, PURPOSE)",
        replace: "kernels.hmacSha256(PURPOSE, clusterSecret.subarray(0, 0))",
      },
    ],
    why: "a backup reveals the secrets of all access keys",
  },
  {
    name: "secret-of-another-user",
    engine: "unit",
    invariant: "secret-box/bound-to-owner",
    test: ofUsers,
    edits: [
      {
        file: "src/access/secret-box.ts",
        find: "SecretOwner): Uint8Array => utf8(`${id}\\n${user}`)",
        replace: "SecretOwner): Uint8Array => utf8(`${id}\\n${user}`.slice(0, 0))",
      },
    ],
    why: "an attacker who can write the directory, but not read secrets, sets a known secret on an administrator's key",
  },
  {
    name: "routes-without-their-rule",
    engine: "unit",
    invariant: "http-access/rule-first",
    test: "src/protocols/api/user-routes.test.ts",
    edits: [
      {
        file: "src/protocols/http/http-access.ts",
        find: "|| this.#satisfies(principal, rule)) return;",
        replace: "|| this.access.isAuthenticated(principal)) return;",
      },
    ],
    why: "a guest can create an administrator",
  },
  {
    name: "derived-token-replaces-restrictions",
    engine: "unit",
    invariant: "access/tokens-only-narrow",
    test: ofAuthorizer,
    edits: [
      { file: "src/access/authorizer.ts", find: "[...principal.restrictions, permissions]", replace: "[permissions]" },
    ],
    why: "a narrowed token issues a wider one",
  },
  {
    name: "range-checked-by-its-start",
    engine: "unit",
    invariant: "grants/whole-resource",
    test: ofAuthorizer,
    edits: [
      {
        file: "src/access/grants.ts",
        find: "compareEnds(resource.to, range.to) <= 0",
        replace: "compareEnds(resource.from, range.to) <= 0",
      },
    ],
    why: "a user reads every key after the first permitted one",
  },
  {
    name: "role-by-name-only",
    engine: "unit",
    invariant: "roles/removal-is-final",
    test: ofAuthorizer,
    edits: [
      {
        file: "src/access/stored-roles.ts",
        find: "record?.serial === serial ?",
        replace: "record !== undefined && serial > 0 ?",
      },
    ],
    why: "a new role is granted to the users of a removed one with the same name",
  },
  {
    name: "sessions-outlive-permissions",
    engine: "unit",
    invariant: "access/revocation-notifies",
    test: ofAuthorizer,
    edits: [
      {
        file: "src/access/authorizer.ts",
        find: "if (grants === undefined || !subscription.isAllowed())",
        replace: "if (grants === undefined)",
      },
    ],
    why: "sessions and streams continue after their permission was revoked",
  },
  {
    name: "unsigned-tokens",
    engine: "unit",
    invariant: "token/signed",
    test: ofAuthorizer,
    edits: [
      {
        file: "src/access/token-signer.ts",
        find: "return isSigned ?",
        replace: "return isSigned || token.length > 0 ?",
      },
    ],
    why: "any client can write an administrator's token",
  },
  {
    name: "failure-branch-unchecked",
    engine: "unit",
    invariant: "etcd-access/whole-txn",
    test: ofLimits,
    edits: [
      {
        file: "src/protocols/etcd/etcd-caller.ts",
        find: "mayRunAll(success) && mayRunAll(failure)",
        replace: "mayRunAll(success) && mayRunAll(failure.slice(0, 0))",
      },
    ],
    why: "a transaction reads any key in its failure branch",
  },
  {
    name: "leases-without-owners",
    engine: "unit",
    invariant: "etcd-access/lease-owner",
    test: ofLimits,
    edits: [
      {
        file: "src/protocols/etcd/etcd-caller.ts",
        find: "lease.owner !== this.leaseOwner ||",
        replace: "lease.owner === undefined ||",
      },
    ],
    why: "a user revokes the lease of another, and so takes the lock",
  },
  {
    name: "guests-before-the-log-was-read",
    engine: "unit",
    invariant: "access/current-before-deciding",
    test: "src/protocols/etcd/guarded-rpc.test.ts",
    edits: [{ file: "src/access/authorizer.ts", find: "if (!users.isCurrent) return users.refresh();", replace: "" }],
    why: "a node that starts with an empty disk serves guests although authentication is enabled",
  },
  {
    name: "console-token-works-everywhere",
    engine: "unit",
    invariant: "authenticate/audience",
    test: "src/protocols/console/console-token.test.ts",
    edits: [
      {
        file: "src/access/authenticator.ts",
        find: "return isHere ? atAddress(",
        replace: "return isHere || true ? atAddress(",
      },
    ],
    why: "a program on the port of a stopped node uses the console's token on another node",
  },
  {
    name: "console-token-for-any-instance",
    engine: "unit",
    invariant: "console/token-ends-with-node",
    test: "src/protocols/console/console-token.test.ts",
    edits: [
      {
        file: "src/protocols/console/console-token.ts",
        find: " || !node.instance.startsWith(`${member.id}-`)",
        replace: "",
      },
    ],
    why: "a program on the port of a stopped node obtains the token for a running one",
  },
  {
    name: "lagging-node-changes-users",
    engine: "unit",
    invariant: "access/current-before-changing",
    test: "src/protocols/api/user-routes.test.ts",
    edits: [{ file: "src/protocols/api/api.ts", find: 'action === "users" ||', replace: "" }],
    why: "a demoted administrator grants itself the role again through a node that was paused",
  },
  {
    name: "lagging-node-commits-ddl",
    engine: "unit",
    invariant: "access/current-before-changing",
    test: "src/server/missed-revocation.test.ts",
    edits: [
      {
        file: "src/sql/session/statement-runner.ts",
        find: " || (hasDdl && block === this.session.block)",
        replace: "",
      },
    ],
    why: "a demoted administrator grants a table to PUBLIC through a node that was paused",
  },
  {
    name: "narrowed-administrator-defines",
    engine: "unit",
    invariant: "session-roles/narrowed-ddl",
    test: "src/server/sql-roles.test.ts",
    edits: [
      {
        file: "src/sql/execution/session-roles.ts",
        find: "if (!roles.some(reachesBeyondDatabase)) return;",
        replace: "if (roles.length > 0) return;",
      },
    ],
    why: "a narrowed token defines a function that later runs as the administrator",
  },
  {
    name: "login-token-creates-credentials",
    engine: "unit",
    invariant: "user-api/current-password",
    test: "src/protocols/api/user-routes.test.ts",
    edits: [
      {
        file: "src/protocols/api/user-routes.ts",
        find: 'needsPassword = !action.endsWith(".remove");',
        replace: 'needsPassword = action === "user.password";',
      },
    ],
    why: "a stolen login creates a token that survives a change of the password",
  },
  {
    name: "guesses-in-parallel",
    engine: "unit",
    invariant: "authenticate/serial-guesses",
    test: "src/access/audit/node-audit.test.ts",
    edits: [{ file: "src/access/authenticator.ts", find: "this.#lastLogins.set(network, login);", replace: "" }],
    why: "a stranger's burst of logins occupies the CPU with key derivations",
  },
  {
    name: "folders-of-a-restore-differ",
    engine: "unit",
    invariant: "restore/same-state",
    test: "src/backup/restored-node.test.ts",
    edits: [
      {
        file: "src/access/secret-box.ts",
        find: "owner, sealed.subarray(0, NONCE_BYTES));",
        replace: "owner, sealed.subarray(0, NONCE_BYTES).map(() => Math.random() * 256));",
      },
    ],
    why: "the replicas of a restored cluster have different states under the same log position",
  },
];
