/**
 * Names of the seeded runs, cheapest first. They have a file of their own, because `seeded-runs.ts` loads the whole
 * protocol.
 */
export const txnKinds = [
  ...([
    "crash",
    "steps",
    "increments",
    "large",
    "names",
    "meters",
    "late",
    "short",
    "hasty",
    "coups",
    "register",
    "journal",
    "moves",
    "repeatable",
    "bank",
    "append",
    "committed",
  ] as const),
];
export type TxnKind = (typeof txnKinds)[number];
