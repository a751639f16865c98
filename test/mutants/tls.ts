/** Bugs that let an attacker on the network pose as a node or a user. */
import type { Mutant } from "./mutant.ts";

const ofPeers = "src/host/network/peer-tls.test.ts";
const ofClients = "src/protocols/client-tls.test.ts";

export const tlsMutants: readonly Mutant[] = [
  {
    name: "tls-any-certificate",
    engine: "unit",
    invariant: "tls/verified-or-closed",
    test: ofPeers,
    edits: [{ file: "src/host/tls/tls-acceptor.ts", find: "&& !socket.authorized", replace: "&& socket.destroyed" }],
    why: "a self-signed certificate makes its owner any node or user",
  },
  {
    name: "tls-any-node-id",
    engine: "unit",
    invariant: "handshake/certified-id",
    test: "src/group/peers/handshake.test.ts",
    edits: [
      { file: "src/group/peers/hello.ts", find: "certified.nodeId === claimed", replace: "certified.nodeId > 0" },
    ],
    why: "one node's key is enough to vote as a majority",
  },
  {
    name: "tls-secret-to-any-address",
    engine: "unit",
    invariant: "enrolment/certified-only",
    test: "src/group/peers/enrolment.test.ts",
    edits: [
      {
        file: "src/group/peers/enrolment.ts",
        find: "if (mismatch !== undefined) {",
        replace: 'if (mismatch === "") {',
      },
    ],
    why: "any process that responds at the address of a new member receives the cluster secret",
  },
  {
    name: "tls-optional-everywhere",
    engine: "unit",
    invariant: "listener/tls-required",
    test: ofClients,
    edits: [
      { file: "src/protocols/listener.ts", find: 'request === "cancel" ||', replace: "request !== undefined ||" },
    ],
    why: "SQL clients on other machines send their data unencrypted",
  },
  {
    name: "tls-skipped-after-request",
    engine: "unit",
    invariant: "listener/nothing-before-tls",
    test: ofClients,
    edits: [
      {
        file: "src/protocols/listener.ts",
        find: 'if (stage === "ssl-requested") return void socket.destroy();',
        replace: "",
      },
    ],
    why: "an attacker on the path continues in plaintext a connection that the client takes for encrypted",
  },
  {
    name: "tls-binding-unchecked",
    engine: "unit",
    invariant: "scram/channel-bound",
    test: "src/protocols/pg/scram-exchange.test.ts",
    edits: [
      { file: "src/protocols/pg/scram-exchange.ts", find: "binding !== this.#binding", replace: 'binding === ""' },
    ],
    why: "an attacker with another certificate relays the login, and takes over the session",
  },
  {
    name: "tls-join-token-twice",
    engine: "unit",
    invariant: "join/one-time",
    test: "src/access/join-tokens.test.ts",
    edits: [
      { file: "src/access/join-tokens.ts", find: "expect: [{ name, version: entry.version }]", replace: "expect: []" },
    ],
    why: "a thief who races the new node gets its key too, and no operator notices",
  },
  {
    name: "tls-token-to-any-port",
    engine: "unit",
    invariant: "credentials/only-to-their-cluster",
    test: "src/client/connection-settings.test.ts",
    edits: [
      { file: "src/client/connection-settings.ts", find: "own.includes(address)", replace: "address !== undefined" },
    ],
    why: "another user's server on this machine receives the administrator's token",
  },
];
