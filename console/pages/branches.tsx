/** The branches with their ages and their own space, and the commands of `althing branch`. */

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { BRANCH_NAME_RULE, isBranchName } from "../../src/access/branch-name.ts";
import type { BranchInfo } from "../../src/api/branch-admin.ts";
import { announce } from "../components/announcement.tsx";
import { Alert } from "../components/basics.tsx";
import { Button, ConfirmButton } from "../components/buttons.tsx";
import { CheckField, FormDialog, Opener, SelectField, TextField } from "../components/form-dialog.tsx";
import { Table } from "../components/table.tsx";
import { reloadBranches, useBranches } from "../data/branches.ts";
import { formatBytes, formatDuration, formatTime } from "../data/format.ts";
import { useAction } from "../data/hooks.ts";
import { useObservable } from "../data/observable.ts";
import { type Need, useDenial } from "../data/permissions.ts";
import { sqlHref, usePlaces } from "../data/places.ts";
import { call } from "../data/request.ts";
import { hrefInBranch, MAIN, navigate, route } from "../data/route.ts";
import { BranchDiffPage } from "./branch-diff.tsx";

const POLL_MS = 5_000;
/** A fork waits for every tablet. */
const SLOW = { timeoutMs: 120_000 };
const OPERATE: Need = ["operate", "cluster"];

/** `compared`: the branch whose differences are shown. Empty for the list. */
export function Branches({ compared }: { readonly compared: string }): JSX.Element {
  const { branch: current } = useObservable(route);
  const { value, error } = useBranches(POLL_MS);
  const { isBusy, error: failure, run } = useAction(reloadBranches);
  const permitted = usePlaces("branch");
  const seesAll = useDenial(["monitor", "cluster"]) === undefined || permitted.includes("*");
  const none = seesAll ? "There are no branches." : "There are no branches that you may use.";
  const names = [MAIN, ...(value?.branches ?? []).map(({ name }) => name)];
  if (compared !== "") return <BranchDiffPage to={compared} names={names} />;
  const link = ({ name }: BranchInfo): JSX.Element => (
    <>
      {permitted.includes("*") || permitted.includes(name) ? <a href={sqlHref(name)}>{name}</a> : name}
      {name === current && <span class="badge">current</span>}
    </>
  );
  const actions = ({ name, parent, generation }: BranchInfo): JSX.Element => {
    const named = { branch: name, generation };
    const compare = (): void => navigate("data", `branches/${name}`, { base: names.includes(parent) ? parent : MAIN });
    const reset = async (): Promise<void> => {
      await call("POST branches/{branch}/reset", named, SLOW);
      announce(`Reset ${name} to ${parent}.`);
    };
    const remove = async (): Promise<void> => {
      await call("POST branches/{branch}/delete", named, SLOW);
      announce(`Deleted the branch ${name}.`);
      if (name === route.value.branch) location.replace(hrefInBranch(MAIN));
    };
    return (
      <>
        <Button class="small" needs={["backup", "cluster"]} aria-label={`Compare ${name}`} onClick={compare}>
          Compare
        </Button>
        <ConfirmButton
          label="Reset"
          of={name}
          consequence={`It becomes a new copy of ${parent}. All changes in ${name} are lost, and its sessions end.`}
          needs={OPERATE}
          isDisabled={isBusy || (!names.includes(parent) && `Its parent ${parent} was deleted.`)}
          onConfirm={() => run(reset)}
        />
        <ConfirmButton
          label="Delete"
          of={name}
          consequence="Its rows, files and saga runs are lost, and its credentials end. Other branches are not changed."
          needs={OPERATE}
          isDisabled={isBusy}
          onConfirm={() => run(remove)}
        />
      </>
    );
  };
  return (
    <section aria-label="Branches">
      <header>
        <h2>Branches</h2>
        <Opener label="New branch" needs={OPERATE} form={(close) => <NewBranch names={names} onClose={close} />} />
      </header>
      <Alert>{failure ?? error}</Alert>
      {isBusy && (
        <p class="notice" role="status">
          Changing the branch. With many tablets this takes several seconds…
        </p>
      )}
      <Table
        rows={value?.branches}
        keyOf={({ name }) => name}
        empty={`${none} A branch is a writable copy of all tables, files and saga runs.`}
        columns={[
          ["Branch", link, "header"],
          ["Parent", ({ parent, atMs }) => `${parent} as of ${formatTime(atMs)}`],
          ["Created by", ({ owner }) => owner ?? ""],
          ["Age", ({ createdMs }) => formatDuration(Math.max(0, Date.now() - createdMs)), "number"],
          ["Expires", ({ expiresMs }) => (expiresMs === null ? "never" : formatTime(expiresMs))],
          ["Own space", ({ exclusiveBytes: bytes }) => (bytes === null ? "unknown" : formatBytes(bytes)), "number"],
          ["", actions, "actions"],
        ]}
      />
    </section>
  );
}

const unlessBlank = (text: string): string | undefined => (text.trim() === "" ? undefined : text.trim());

function NewBranch({
  names,
  onClose,
}: {
  readonly names: readonly string[];
  readonly onClose: () => void;
}): JSX.Element {
  const [name, setName] = useState("");
  const [from, setFrom] = useState(names.includes(route.value.branch) ? route.value.branch : MAIN);
  const [at, setAt] = useState("");
  const [ttl, setTtl] = useState("");
  const [files, setFiles] = useState(true);
  const create = async (): Promise<void> => {
    const options = { from, files, at: unlessBlank(at), ttl: unlessBlank(ttl) };
    await call("POST branches/{branch}/create", { branch: name, ...options }, SLOW);
    announce(`Created the branch ${name}.`);
    reloadBranches();
  };
  return (
    <FormDialog
      title="New branch"
      action="Create branch"
      obstacle={!isBranchName(name) && `Enter a valid name: ${BRANCH_NAME_RULE}.`}
      onSubmit={create}
      onClose={onClose}
    >
      <TextField
        label="Name"
        hint="Lower-case letters, digits and . _ -, such as pr-142"
        value={name}
        onChange={setName}
      />
      <SelectField label="Copy of" choices={names.map((one) => [one, one])} value={from} onChange={setFrom} />
      <TextField
        label="As of"
        hint="A past time, such as -5m or an ISO 8601 time. Empty: now"
        value={at}
        onChange={setAt}
      />
      <TextField label="Delete after" hint="Such as 12h or 7d. Empty: never" value={ttl} onChange={setTtl} />
      <CheckField label="Include files" value={files} onChange={setFiles} />
      <small>Unfinished saga runs and schedules are paused in the copy.</small>
    </FormDialog>
  );
}
