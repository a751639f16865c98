/**
 * Mutants: the product with one deliberate protocol bug, as data. A test of a protocol is worth what it finds; the gate
 * (`gate.ts`) makes every one of these bugs for real and demands that simulation finds it.
 * Source  DeMillo, Lipton & Sayward 1978 (mutation analysis); the bugs are those that consensus systems really had.
 */

/**
 * `host`: what drives a core, in `src/group`; `oracle`: the timestamps of `src/coordination`; `txn`: transactions over
 * tablets, and the tablets' stores; `node`: whole nodes with many tablets. The engine decides which runs hunt a mutant
 * (`killers.ts`). `saga`: sagas whose processes die. `unit`: a test next to the code has to see it.
 */
export const engines = ["raft", "paxos", "host", "wal", "oracle", "txn", "node", "saga", "unit"] as const;
export type Engine = (typeof engines)[number];

/** What an attempt begins with that runs a test file: the file's path follows. */
export const UNIT = "unit/";

/** A string that occurs exactly once in its file, and its replacement. */
export interface Edit {
  /** From the root of the repository. */
  readonly file: string;
  readonly find: string;
  readonly replace: string;
}

export interface Mutant {
  readonly name: string;
  readonly engine: Engine;
  /** The name of the invariant that it breaks: `raft/commit-own-term`. */
  readonly invariant: string;
  /**
   * More than one where a second line of defence is behind the first, usually an assertion: the bug must show in what
   * the cluster does.
   */
  readonly edits: readonly Edit[];
  /** Engine `unit`: the test file that must see it. No other run hunts it. */
  readonly test?: string;
  /** What goes wrong because of it. */
  readonly why: string;
}

/** The text with one edit made. Throws if `find` does not occur exactly once. */
export function edited(text: string, { file, find, replace }: Edit): string {
  const at = text.indexOf(find);
  if (at < 0) throw new Error(`Cannot edit ${file}: it does not contain ${JSON.stringify(find)}`);
  if (text.indexOf(find, at + 1) >= 0)
    throw new Error(`Cannot edit ${file}: it contains ${JSON.stringify(find)} twice`);
  return text.slice(0, at) + replace + text.slice(at + find.length);
}

/** The files of a mutant: path → new text. `read` gives the text of a file of the product. */
export function mutatedFiles(mutant: Mutant, read: (file: string) => string): ReadonlyMap<string, string> {
  const files = new Map<string, string>();
  for (const edit of mutant.edits) {
    const before = files.get(edit.file) ?? read(edit.file);
    const after = edited(before, edit);
    if (after === before) throw new Error(`Cannot make ${mutant.name}: an edit of ${edit.file} changes nothing`);
    files.set(edit.file, after);
  }
  return files;
}
