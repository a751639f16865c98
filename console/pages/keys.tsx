/** The etcd key browser. It shows one level of the `/` hierarchy and highlights rows that change. */

import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import type { KeyPage, KeyRow } from "../../src/api/console-pages.ts";
import { Alert, usePages } from "../components/basics.tsx";
import { ConfirmButton } from "../components/buttons.tsx";
import { Icon } from "../components/icon.tsx";
import { Table } from "../components/table.tsx";
import { formatBytes, formatCount } from "../data/format.ts";
import { useAction, usePolling } from "../data/hooks.ts";
import { formatName, keyIn, nameOf } from "../data/names.ts";
import { callEtcd } from "../data/request.ts";
import { hrefOf } from "../data/route.ts";

const ROWS = 100;

/** `prefix` is a byte string (one character per byte) that is empty or ends in `/`. */
export function Keys({ prefix }: { readonly prefix: string }): JSX.Element {
  const pages = usePages();
  const [selected, setSelected] = useState<string>();
  const query = { prefix, limit: ROWS, from: pages.from };
  const { value: page, error, refresh } = usePolling("GET console/keys", query, { keepPrevious: true });
  const changed = useChanged(page);
  const link = ({ name, isFolder }: KeyRow): JSX.Element => {
    const shown = formatName(name.slice(prefix.length));
    return (
      <>
        <Icon name={isFolder ? "files" : "file"} />
        {isFolder ? (
          <a href={hrefOf("data", `keys/${name}`)}>{shown}</a>
        ) : (
          <button type="button" class="plain" onClick={() => setSelected(name)}>
            {shown === "" ? "(empty)" : shown}
          </button>
        )}
      </>
    );
  };
  return (
    <section aria-label="Keys">
      <header>
        <Path prefix={prefix} />
        <span class="quiet">
          {page !== undefined && `${formatCount(page.total)} keys in total · revision ${page.revision}`}
        </span>
        <input
          type="search"
          aria-label="Jump to key"
          placeholder="Jump to key…"
          onInput={({ currentTarget: { value } }) => pages.restart(value === "" ? undefined : prefix + nameOf(value))}
        />
        <button type="button" onClick={() => setSelected("")}>
          New key
        </button>
      </header>
      <Alert>{error}</Alert>
      <div class={selected === undefined ? "" : "with-panel"}>
        <div>
          <Table
            rows={page?.rows}
            keyOf={({ name }) => name}
            empty="No keys with this prefix."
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
        {selected !== undefined && (
          <KeyPanel
            key={selected}
            name={selected}
            prefix={prefix}
            onChanged={refresh}
            onClose={() => setSelected(undefined)}
          />
        )}
      </div>
    </section>
  );
}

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

interface FoundKey {
  readonly kvs?: readonly { readonly value?: string; readonly mod_revision: string }[];
}

interface TxnResult {
  readonly header: { readonly revision: string };
  readonly succeeded?: boolean;
}

interface KeyPanelProps {
  /** Empty for a new key. */
  readonly name: string;
  readonly prefix: string;
  readonly onChanged: () => void;
  readonly onClose: () => void;
}

/** Larger values are truncated and read-only. */
const EDITABLE_BYTES_MAX = 100_000;

/** Returns undefined if a `<textarea>` preserves this byte string. */
function readOnlyReasonOf(value: string): string | undefined {
  if (value.length > EDITABLE_BYTES_MAX || nameOf(formatName(value)) !== value)
    return "it is binary or larger than 100 KB";
  return value.includes("\r") ? "it contains a carriage return, which the editor would not preserve" : undefined;
}

function KeyPanel({ name, prefix, onChanged, onClose }: KeyPanelProps): JSX.Element {
  const isNew = name === "";
  const [newName, setNewName] = useState(formatName(prefix));
  const [text, setText] = useState("");
  const [found, setFound] = useState<{ readonly bytes: number; readonly readOnlyReason: string | undefined }>();
  const { isBusy, error, run } = useAction();

  /** The `mod_revision` of the value shown. That of a key that does not exist is 0. */
  const revision = useRef("0");

  useEffect(() => {
    if (isNew) return;
    run(async () => {
      const { kvs = [] } = await callEtcd<FoundKey>("kv/range", { key: btoa(name) });
      if (kvs[0] === undefined) throw new Error("Cannot read the key: it was deleted");
      revision.current = kvs[0].mod_revision;
      const value = atob(kvs[0].value ?? "");
      setText(formatName(value.slice(0, EDITABLE_BYTES_MAX)));
      setFound({ bytes: value.length, readOnlyReason: readOnlyReasonOf(value) });
    });
  }, [name]);

  const key = isNew ? keyIn(prefix, newName) : name;
  const writeIfUnchanged = async (verb: string, operation: object): Promise<void> => {
    const compare = [{ key: btoa(key), target: "MOD", result: "EQUAL", mod_revision: revision.current }];
    const { succeeded, header } = await callEtcd<TxnResult>("kv/txn", { compare, success: [operation] });
    onChanged();
    if (succeeded !== true) {
      const reason = isNew ? "it already exists" : "it was changed or deleted after it was opened";
      throw new Error(`Cannot ${verb} the key: ${reason}; nothing was changed. Close this panel and open the key`);
    }
    revision.current = header.revision;
  };
  const save = (): void =>
    run(async () => {
      const put = { key: btoa(key), value: btoa(nameOf(text)), ignore_lease: !isNew };
      await writeIfUnchanged("save", { request_put: put });
      if (isNew) onClose();
    });
  const remove = (): void =>
    run(async () => {
      await writeIfUnchanged("delete", { request_delete_range: { key: btoa(key) } });
      onClose();
    });
  const canEdit = isNew || (found !== undefined && found.readOnlyReason === undefined);
  return (
    <aside class="panel" aria-label={isNew ? "New key" : "Key details"}>
      <header>
        <h3>{isNew ? "New key" : formatName(name)}</h3>
        <button type="button" class="small" onClick={onClose}>
          Close
        </button>
      </header>
      {isNew && (
        <label>
          Name
          <input value={newName} onInput={(event) => setNewName(event.currentTarget.value)} />
        </label>
      )}
      <label>
        Value {found !== undefined && <span class="quiet">{formatBytes(found.bytes)}</span>}
        <textarea
          rows={12}
          spellcheck={false}
          readOnly={!canEdit}
          value={text}
          onInput={(event) => setText(event.currentTarget.value)}
        />
      </label>
      {found?.readOnlyReason !== undefined && (
        <p class="quiet">This value is read-only because {found.readOnlyReason}.</p>
      )}
      <Alert>{error}</Alert>
      <div class="buttons">
        <button type="button" class="main" disabled={isBusy || !canEdit || key === ""} onClick={save}>
          Save
        </button>
        {!isNew && <ConfirmButton label="Delete" of={formatName(name)} isDisabled={isBusy} onConfirm={remove} />}
      </div>
    </aside>
  );
}
