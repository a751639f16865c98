/** The bar at the top of every page, which shows the current branch and switches to another one. */

import type { JSX } from "preact";
import { useBranches } from "../data/branches.ts";
import { formatTime } from "../data/format.ts";
import { useObservable } from "../data/observable.ts";
import { usePlaces } from "../data/places.ts";
import { hrefInBranch, hrefOf, MAIN, route } from "../data/route.ts";
import { Icon } from "./icon.tsx";

const POLL_MS = 60_000;

export function BranchBar(): JSX.Element {
  const { branch } = useObservable(route);
  const { value, refresh } = useBranches(POLL_MS);
  const permitted = usePlaces("branch");
  const { branches = [] } = value ?? {};
  const current = branches.find(({ name }) => name === branch);
  const option = (name: string): JSX.Element => {
    const mayEnter = name === MAIN || permitted.includes("*") || permitted.includes(name);
    return (
      <option key={name} value={name} disabled={!mayEnter && name !== branch}>
        {mayEnter ? name : `${name} (needs connect)`}
      </option>
    );
  };
  return (
    <div class={branch === MAIN ? "branch-bar" : "branch-bar away"}>
      <Icon name="branch" />
      <label for="branch">Branch</label>
      <select
        id="branch"
        title="Shortcut: b"
        value={branch}
        onFocus={refresh}
        onChange={({ currentTarget }) => location.assign(hrefInBranch(currentTarget.value))}
      >
        {[...new Set([MAIN, ...branches.map(({ name }) => name), branch])].map(option)}
      </select>
      <span>
        {current !== undefined && `A copy of ${current.parent} as of ${formatTime(current.atMs)}`}
        {current !== undefined && current.expiresMs !== null && `, until ${formatTime(current.expiresMs)}`}
      </span>
      <a href={hrefOf("data", "branches")}>Manage</a>
    </div>
  );
}
