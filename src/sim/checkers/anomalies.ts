/**
 * The names of the anomalies between transactions, and the isolation levels that each one rules out.
 * Source  Adya 1999, chapter 3 and 4 (G0, G1a–c, G-single, G2-item by level); Berenson et al. 1995 (lost update);
 *         Cerone & Gotsman 2016 (snapshot isolation allows only cycles with two anti-dependencies in a row); Kingsbury
 *         & Alvaro 2020, section 6 (the direct anomalies, session and real-time variants).
 */

/** From the weakest to the strongest. PostgreSQL calls snapshot isolation REPEATABLE READ. */
export const levels = [
  "read-uncommitted",
  "read-committed",
  "snapshot-isolation",
  "serializable",
  "strict-serializable",
] as const;
export type Level = (typeof levels)[number];

/** The anomalies with their meanings, under the weakest level that forbids them. */
const ruledOut = {
  "read-uncommitted": {
    "duplicate-elements": "a list contains one append twice",
    "garbage-read": "a value was read that no transaction wrote",
    G0: "writes of transactions are interleaved: a cycle of overwrites",
  },
  "read-committed": {
    G1a: "a committed transaction read what an aborted one wrote",
    G1b: "a transaction read a value that its writer then replaced",
    G1c: "transactions saw each other's effects: a cycle",
    "dirty-update": "a committed write builds on that of an aborted transaction",
    "incompatible-order": "two reads of one list, or a read and a writer, disagree on its order",
  },
  "snapshot-isolation": {
    internal: "a transaction did not see its own writes, or saw a key change while it ran",
    "lost-update": "two transactions read one version of a key, and both replaced it",
    "G-single": "a transaction saw part of another's effects: a cycle with one missed write",
    "G-nonadjacent": "a cycle with several missed writes, no two of them in a row",
  },
  serializable: {
    "G2-item": "transactions missed each other's writes (write skew)",
  },
  "strict-serializable": {
    "cyclic-versions": "the stated order of the versions of one key is a cycle",
    "G0-process": "G0, if each client's transactions take effect in its order",
    "G1c-process": "G1c, if each client's transactions take effect in its order",
    "G-single-process": "G-single, if each client's transactions take effect in its order",
    "G-nonadjacent-process": "G-nonadjacent, if each client's transactions take effect in its order",
    "G2-item-process": "G2-item, if each client's transactions take effect in its order",
    "G0-realtime": "G0, if a transaction takes effect before those that begin after its end",
    "G1c-realtime": "G1c, if a transaction takes effect before those that begin after its end",
    "G-single-realtime": "G-single, if a transaction takes effect before those that begin after its end",
    "G-nonadjacent-realtime": "G-nonadjacent, if a transaction takes effect before those that begin after its end",
    "G2-item-realtime": "G2-item, if a transaction takes effect before those that begin after its end",
  },
} as const;
export type AnomalyName = { [L in Level]: keyof (typeof ruledOut)[L] }[Level];

const meanings = new Map(levels.flatMap((level) => Object.entries<string>(ruledOut[level])));

/** All names, the most severe first. */
export const anomalyNames: readonly AnomalyName[] = [...meanings.keys()] as AnomalyName[]; // the keys of a constant

export function anomalyText(name: AnomalyName): string {
  return meanings.get(name) ?? name;
}

/** The weakest level that forbids an anomaly. All stronger levels forbid it too. */
export function weakestLevelWithout(name: AnomalyName): Level {
  return levels.find((level) => name in ruledOut[level]) ?? "strict-serializable";
}

export function forbids(level: Level, name: AnomalyName): boolean {
  return levels.indexOf(level) >= levels.indexOf(weakestLevelWithout(name));
}

/** The strongest level that none of the anomalies rules out; undefined if they rule out all levels. */
export function strongestPossibleLevel(names: Iterable<AnomalyName>): Level | undefined {
  let left: readonly Level[] = levels;
  for (const name of names) left = left.filter((level) => !forbids(level, name));
  return left.at(-1);
}
