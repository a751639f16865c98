/** The differences between two branches, as in `althing branch diff`. Leaving the page stops the comparison. */

import type { JSX } from "preact";
import { useEffect, useState } from "preact/hooks";
import type { BranchDiff, DiffProgress, DiffRequest } from "../../src/api/branch-admin.ts";
import { awaitDiff } from "../../src/client/branch-diff.ts";
import { Alert } from "../components/basics.tsx";
import { Button } from "../components/buttons.tsx";
import { Table } from "../components/table.tsx";
import { plural } from "../data/format.ts";
import { call, errorMessage } from "../data/request.ts";
import { hrefOf, MAIN, useQuery } from "../data/route.ts";

interface Comparison {
  readonly progress?: DiffProgress;
  readonly result?: BranchDiff;
  readonly error?: string;
}

export function BranchDiffPage({ to, names }: { readonly to: string; readonly names: readonly string[] }): JSX.Element {
  const [base, setBase] = useQuery("base");
  const from = base === "" ? MAIN : base;
  const [round, setRound] = useState(0);
  const [{ progress, result, error }, setComparison] = useState<Comparison>({});
  useEffect(() => {
    const abort = new AbortController();
    const { signal } = abort;
    const show = (next: Comparison): void => (signal.aborted ? undefined : setComparison(next));
    show({});
    const admin = { diff: (request: DiffRequest) => call("GET branch-diff", request, { signal }) };
    awaitDiff(admin, from, to, { signal, onProgress: (now) => show({ progress: now }) }).then(
      (found) => show({ result: found }),
      (cause: unknown) => show({ error: errorMessage(cause) }),
    );
    return () => abort.abort();
  }, [from, to, round]);
  const isRunning = result === undefined && error === undefined;
  return (
    <section aria-label="Differences">
      <header>
        <h2 class="path">
          <a href={hrefOf("data", "branches")}>Branches</a> / {to}
        </h2>
        <label>
          Compared with{" "}
          <select value={from} onChange={({ currentTarget }) => setBase(currentTarget.value)}>
            {[...new Set([...names.filter((name) => name !== to), from])].map((name) => (
              <option key={name}>{name}</option>
            ))}
          </select>
        </label>
        <Button isDisabled={isRunning} onClick={() => setRound(round + 1)}>
          Compare again
        </Button>
      </header>
      <Alert>{error}</Alert>
      {isRunning && (
        <p class="empty" role="status">
          Comparing{progress === undefined || progress.current === "" ? "…" : progressText(progress)}
        </p>
      )}
      {result !== undefined && <Differences diff={result} from={from} to={to} />}
    </section>
  );
}

const progressText = ({ current, rows, files }: DiffProgress): string =>
  ` ${current}: ${plural(rows, "row")} and ${plural(files, "file")} so far`;

const exact = (count: number): string => count.toLocaleString("en-US");

interface DifferencesProps {
  readonly diff: BranchDiff;
  readonly from: string;
  readonly to: string;
}

function Differences({ diff: { databases, buckets }, from, to }: DifferencesProps): JSX.Element {
  if (databases.length + buckets.length === 0) return <p class="empty">There are no differences.</p>;
  return (
    <>
      <p class="quiet">
        What turns {from} into {to}. Review the statements before you run them: they move no data, and guess renames.
      </p>
      {databases.map(({ database, change, statements, tables }) => (
        <section key={database} class="stack" aria-label={`Database ${database}`}>
          <h3 class="path">
            Database {database}
            <span class="badge">{change}</span>
          </h3>
          {statements.length > 0 && <pre tabIndex={0}>{statements.map((one) => `${one};`).join("\n")}</pre>}
          <Table
            rows={tables}
            keyOf={({ table }) => table}
            columns={[
              ["Table", ({ table }) => table, "header"],
              ["Rows inserted", ({ inserted }) => exact(inserted), "number"],
              ["Updated", ({ updated }) => exact(updated), "number"],
              ["Deleted", ({ deleted }) => exact(deleted), "number"],
            ]}
          />
        </section>
      ))}
      {buckets.length > 0 && (
        <section class="stack" aria-label="Files">
          <h3>Files</h3>
          <Table
            rows={buckets}
            keyOf={({ bucket }) => bucket}
            columns={[
              ["Bucket", ({ bucket, change }) => (change === "changed" ? bucket : `${bucket} (${change})`), "header"],
              ["Files added", ({ added }) => exact(added), "number"],
              ["Changed", ({ changed }) => exact(changed), "number"],
              ["Removed", ({ removed }) => exact(removed), "number"],
            ]}
          />
        </section>
      )}
    </>
  );
}
