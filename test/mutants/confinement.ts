/** Bugs that let a job or a saga exceed the permissions of its user. */
import type { Mutant } from "./mutant.ts";

const onNode = "src/server/job-saga-access.test.ts";

const mutant = (
  name: string,
  invariant: string,
  test: string,
  edit: readonly [string, string, string],
  why: string,
) => {
  const [file, find, replace] = edit;
  return { name, invariant, test, why, engine: "unit", edits: [{ file, find, replace }] } satisfies Mutant;
};

export const confinementMutants: readonly Mutant[] = [
  mutant(
    "job-row-output-unchecked",
    "job-access/within-submitter",
    onNode,
    ["src/services/job-permissions.ts", "if (rows === null) return [];", "if (rows !== undefined) return [];"],
    "a job writes rows that its submitter may not write",
  ),
  mutant(
    "saga-namespace-granted-for-all-keys",
    "saga-access/own-namespace",
    onNode,
    ["src/services/authorized-service.ts", " || !containsKey(this.#granted.range, key)", ""],
    "a worker writes the journal of another namespace after one key of its own",
  ),
  mutant(
    "map-output-may-be-a-link",
    "stored-runs/regular-files",
    "src/jobs/stored-runs.test.ts",
    ["src/jobs/stored-runs.ts", "if (!lstatSync(checked).isFile())", "if (lstatSync(checked).isDirectory())"],
    "a confined job reads the node's files through a symbolic link in its map output",
  ),
];
