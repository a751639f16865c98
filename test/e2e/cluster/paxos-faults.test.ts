/**
 * The tests of faults on real processes, repeated on Paxos: damaged and lost data, disks that fail or are full, cut
 * networks, a leader that dies while the etcd3 client uses it, and a short torture run. On Raft they run in their own
 * files. `paxos-surface.test.ts` explains how.
 */
process.env["ALTHING_CONSENSUS"] = "paxos";

await import("../faults/faults-damage.test.ts");
await import("../faults/faults-disk-errors.test.ts");
await import("../faults/faults-lost-disk.test.ts");
await import("../faults/faults-network.test.ts");
await import("../etcd/etcd3-failover.test.ts");
await import("../torture.test.ts");

export {};
