/** The Data page: etcd keys, leases and locks, tablets, branches, and transactions that are blocked or in doubt. */
import type { JSX } from "preact";
import { Tabs } from "../components/basics.tsx";
import { useObservable } from "../data/observable.ts";
import { hrefOf, route } from "../data/route.ts";
import { Branches } from "./branches.tsx";
import { InDoubt } from "./in-doubt.tsx";
import { Keys } from "./keys.tsx";
import { Leases } from "./leases.tsx";
import { Replication } from "./replication.tsx";
import { Tablets } from "./tablets.tsx";
import { Transactions } from "./waits.tsx";

const views: readonly {
  readonly name: string;
  readonly title: string;
  readonly render: (rest: string) => JSX.Element;
}[] = [
  { name: "keys", title: "Keys", render: (prefix) => <Keys key={prefix} prefix={prefix} /> },
  { name: "leases", title: "Leases and locks", render: () => <Leases /> },
  { name: "tablets", title: "Tablets", render: () => <Tablets /> },
  { name: "replication", title: "Replication", render: () => <Replication /> },
  { name: "branches", title: "Branches", render: () => <Branches /> },
  { name: "transactions", title: "Transactions", render: () => <Transactions /> },
  { name: "in-doubt", title: "In doubt", render: (rest) => <InDoubt rest={rest} /> },
];

export function Data(): JSX.Element {
  const { rest } = useObservable(route);
  const slash = rest.indexOf("/");
  const name = slash === -1 ? rest : rest.slice(0, slash);
  const view = views.find((one) => one.name === name) ?? views[0];
  return (
    <>
      <header>
        <h1>Data</h1>
      </header>
      <Tabs
        label="Data"
        tabs={views.map((one) => ({ title: one.title, href: hrefOf("data", one.name), isOpen: one === view }))}
      />
      {view?.render(slash === -1 ? "" : rest.slice(slash + 1))}
    </>
  );
}
