/** The Data page: etcd keys, leases and locks, tablets, branches, imports, and blocked or in-doubt transactions. */
import type { JSX } from "preact";
import { Tabs } from "../components/basics.tsx";
import { type Conditions, Gate } from "../components/gate.tsx";
import { useObservable } from "../data/observable.ts";
import { keysHref } from "../data/places.ts";
import { hrefOf, route } from "../data/route.ts";
import { Branches } from "./branches.tsx";
import { Imports } from "./imports.tsx";
import { InDoubt } from "./in-doubt.tsx";
import { Keys } from "./keys.tsx";
import { Leases } from "./leases.tsx";
import { Replication } from "./replication.tsx";
import { Tablets } from "./tablets.tsx";
import { Transactions } from "./waits.tsx";

interface View extends Conditions {
  readonly name: string;
  readonly title: string;
  readonly render: (rest: string) => JSX.Element;
}

const ofEtcd: Conditions = { needs: ["read", "etcd"], scope: { onlyMain: "A branch has no etcd keys or leases." } };
const ofCluster: Conditions = { needs: ["monitor", "cluster"], scope: "cluster" };

const views: readonly View[] = [
  { name: "keys", title: "Keys", ...ofEtcd, render: (prefix) => <Keys key={prefix} prefix={prefix} /> },
  { name: "leases", title: "Leases and locks", ...ofEtcd, render: () => <Leases /> },
  { name: "branches", title: "Branches", render: (name) => <Branches compared={name} /> },
  { name: "imports", title: "Imports", ...ofCluster, render: () => <Imports /> },
  { name: "tablets", title: "Tablets", ...ofCluster, render: () => <Tablets /> },
  { name: "replication", title: "Replication", ...ofCluster, render: () => <Replication /> },
  { name: "transactions", title: "Transactions", ...ofCluster, render: () => <Transactions /> },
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
        tabs={views.map((one) => ({
          title: one.title,
          href: one.name === "keys" ? keysHref() : hrefOf("data", one.name),
          isOpen: one === view,
        }))}
      />
      <Gate key={view?.name} needs={view?.needs} scope={view?.scope}>
        {view?.render(slash === -1 ? "" : rest.slice(slash + 1))}
      </Gate>
    </>
  );
}
