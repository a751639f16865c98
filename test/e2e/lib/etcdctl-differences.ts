/**
 * The intended differences between Althing and etcd in etcdctl's commands, with the reasons. A test that meets one
 * names it, and checks each side against its own pattern (`exit CODE`, stdout and stderr). If a difference disappears,
 * the test fails too.
 */

interface Difference {
  readonly why: string;
  readonly etcd: RegExp;
  readonly althing: RegExp;
}

export const differences = {
  "more than one learner": {
    why: "etcd 3.4 allows a single learner at a time, because each costs the leader much; in Althing flow control limits this cost",
    etcd: /^exit 1\n[\s\S]*too many learner members in cluster/,
    althing: /^exit 0\nMember/,
  },
  "a learner that was updated": {
    why: "etcd 3.4 forgets that a member is a learner when its address changes; in Althing it stays one",
    etcd: /unstarted, , http:\/\/127\.0\.0\.1:\d+3, , false/,
    althing: /unstarted, , http:\/\/127\.0\.0\.1:\d+3, , true/,
  },
} as const satisfies Readonly<Record<string, Difference>>;

export type DifferenceName = keyof typeof differences;
