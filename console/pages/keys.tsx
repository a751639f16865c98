/** The etcd key browser. It shows one level of the `/` hierarchy and highlights rows that change. */

import type { JSX } from "preact";
import { useRef } from "preact/hooks";
import type { KeyPage, KeyRow } from "../../src/api/console-pages.ts";
import { Alert, usePages } from "../components/basics.tsx";
import { Button } from "../components/buttons.tsx";
import { Icon } from "../components/icon.tsx";
import { Table } from "../components/table.tsx";
import { plural } from "../data/format.ts";
import { usePolling } from "../data/hooks.ts";
import { formatName, keyIn, nameOf } from "../data/names.ts";
import { hrefOf, useQuery } from "../data/route.ts";
import { KeyPanel } from "./key-panel.tsx";

const ROWS = 100;

/** `prefix` is a byte string (one character per byte) that is empty or ends in `/`. */
export function Keys({ prefix }: { readonly prefix: string }): JSX.Element {
  const pages = usePages();
  const [search, setSearch] = useQuery("find");
  const [selected, setSelected] = useQuery("key");
  const [creating, setCreating] = useQuery("new");
  /** The search is a full name, or one in this folder. */
  const sought = search.startsWith(formatName(prefix)) ? keyIn(prefix, search) : prefix + nameOf(search);
  const query = { prefix: sought, limit: ROWS, from: pages.from };
  const { value: page, error, refresh } = usePolling("GET console/keys", query, { keepPrevious: true });
  const changed = useChanged(page);
  const open = (name: string, isNew = false): void => {
    setSelected(name);
    setCreating(isNew ? "key" : "");
  };
  const link = ({ name, isFolder }: KeyRow): JSX.Element => {
    const shown = formatName(name.slice(prefix.length));
    return (
      <>
        <Icon name={isFolder ? "files" : "file"} />
        {isFolder ? (
          <a href={hrefOf("data", `keys/${name}`)}>{shown}</a>
        ) : (
          <button type="button" class="plain" onClick={() => open(name)}>
            {shown === "" ? "(empty)" : shown}
          </button>
        )}
      </>
    );
  };
  const noMatch = (
    <>
      No key begins with “{formatName(sought)}”.{" "}
      {sought !== keyIn(prefix, search) && <a href={hrefOf("data", "keys", { find: search })}>Search from the top</a>}
    </>
  );
  const hasPanel = selected !== "" || creating !== "";
  return (
    <section aria-label="Keys">
      <header>
        <Path prefix={prefix} />
        <span class="quiet">
          {typeof page?.total === "number" && `${plural(page.total, "key")} in total · `}
          {page !== undefined && `revision ${page.revision}`}
        </span>
        <input
          type="search"
          aria-label="Jump to key"
          placeholder="Jump to key…"
          value={search}
          onInput={({ currentTarget }) => {
            setSearch(currentTarget.value);
            pages.restart();
          }}
          onKeyDown={(event) => {
            if (event.key !== "Enter" || search === "") return;
            event.preventDefault(); // the key must not reach the editor, which gets the focus
            open(sought);
          }}
        />
        <Button needs={["write", "etcd"]} onClick={() => open("", true)}>
          New key
        </Button>
      </header>
      <Alert>{error}</Alert>
      <div class={hasPanel ? "with-panel" : ""}>
        <div>
          <Table
            rows={page?.rows}
            keyOf={({ name }) => name}
            empty={emptyText(page) ?? (search === "" ? "No keys with this prefix." : noMatch)}
            attributesOf={({ name, isFolder }) => ({
              class: changed.has(name) ? "changed" : "",
              "aria-selected": name === selected && !isFolder,
            })}
            columns={[
              ["Name", link, "header"],
              ["Revision", ({ revision }) => revision, "number"],
              ["Version", ({ version }) => version, "number"],
              ["Lease", ({ lease = "0" }) => (lease === "0" ? "" : BigInt(lease).toString(16)), "number"],
            ]}
          />
          {pages.pager(page?.next)}
        </div>
        {hasPanel && (
          <KeyPanel key={selected} name={selected} prefix={prefix} onChanged={refresh} onClose={() => open("")} />
        )}
      </div>
    </section>
  );
}

/** folder-page/bounded-cost */
const emptyText = (page: KeyPage | undefined): string | undefined =>
  typeof page?.next === "string" ? "This page has only deleted keys. The next page continues the list." : undefined;

/** Breadcrumbs for the prefix. */
function Path({ prefix }: { readonly prefix: string }): JSX.Element {
  const parts = prefix.split("/").slice(0, -1);
  return (
    <h2 class="path">
      <a href={hrefOf("data", "keys")}>All keys</a>
      {parts.map((part, i) => (
        <span key={i}>
          {" / "}
          <a href={hrefOf("data", `keys/${parts.slice(0, i + 1).join("/")}/`)}>
            {part === "" ? "(empty)" : formatName(part)}
          </a>
        </span>
      ))}
    </h2>
  );
}

/** Returns the names of the rows modified since the previous poll. */
function useChanged(page: KeyPage | undefined): ReadonlySet<string> {
  const last = useRef<KeyPage>(undefined);
  const changed = useRef<ReadonlySet<string>>(new Set());
  if (page !== last.current) {
    const before = last.current;
    last.current = page;
    const rows = before === undefined || page === undefined ? [] : page.rows;
    changed.current = new Set(
      rows.filter(({ revision = 0 }) => revision > (before?.revision ?? 0)).map(({ name }) => name),
    );
  }
  return changed.current;
}
