/** etcd's keys, leases and locks; the tablets of the database; and who waits for whom. */
import type { JSX } from "preact";
import { hrefOf, route } from "../data/route.ts";
import { useObservable } from "../data/observable.ts";
import { Tabs } from "../components/basics.tsx";
import { Keys } from "./keys.tsx";
import { Leases } from "./leases.tsx";
import { Tablets } from "./tablets.tsx";
import { Waits } from "./waits.tsx";

const views: readonly {
  readonly name: string;
  readonly title: string;
  readonly show: (rest: string) => JSX.Element;
}[] = [
  { name: "keys", title: "Keys", show: (prefix) => <Keys key={prefix} prefix={prefix} /> },
  { name: "leases", title: "Leases and locks", show: () => <Leases /> },
  { name: "tablets", title: "Tablets", show: () => <Tablets /> },
  { name: "waits", title: "Who waits for whom", show: () => <Waits /> },
];

export function Data(): JSX.Element {
  const { rest } = useObservable(route);
  const slash = rest.indexOf("/");
  const name = slash === -1 ? rest : rest.slice(0, slash);
  const view = views.find((one) => one.name === name) ?? views[0];
  return (
    <>
      <Tabs
        label="Data"
        tabs={views.map((one) => ({ title: one.title, address: hrefOf("data", one.name), isOpen: one === view }))}
      />
      {view?.show(slash === -1 ? "" : rest.slice(slash + 1))}
    </>
  );
}
