/** The panel that shows, changes and creates one etcd key. It never overwrites a write that the user has not seen. */

import type { JSX } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { announce } from "../components/announcement.tsx";
import { Alert } from "../components/basics.tsx";
import { Button, ConfirmButton } from "../components/buttons.tsx";
import { useDraft } from "../data/drafts.ts";
import { formatBytes } from "../data/format.ts";
import { useAction } from "../data/hooks.ts";
import { formatName, keyIn, nameOf } from "../data/names.ts";
import { useDenial } from "../data/permissions.ts";
import { callEtcd } from "../data/request.ts";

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

interface StoredValue {
  readonly text: string;
  readonly bytes: number;
  /** The `mod_revision`. */
  readonly revision: string;
  readonly readOnlyReason: string | undefined;
}

const storedValue = (value: string, revision: string): StoredValue => ({
  ...{ text: formatName(value.slice(0, EDITABLE_BYTES_MAX)), bytes: value.length },
  ...{ revision, readOnlyReason: readOnlyReasonOf(value) },
});

export function KeyPanel({ name, prefix, onChanged, onClose }: KeyPanelProps): JSX.Element {
  const isNew = name === "";
  const [found, setFound] = useState<StoredValue>();
  const [draft, setDraft] = useDraft(isNew ? `new key in ${prefix}` : `key ${name}`);
  // A draft keeps the revision on which it is based. That of a key that does not exist is 0.
  const { newName = formatName(prefix), text = found?.text ?? "", revision = found?.revision ?? "0" } = draft ?? {};
  const edit = (changes: Readonly<Record<string, string>>): void => setDraft({ newName, text, revision, ...changes });
  const { isBusy, error, run } = useAction();

  const load = (): void =>
    run(async () => {
      if (isNew) return;
      const { kvs = [] } = await callEtcd<FoundKey>("kv/range", { key: btoa(name) });
      if (kvs[0] === undefined) throw new Error("Cannot read the key: there is no key with this name");
      setFound(storedValue(atob(kvs[0].value ?? ""), kvs[0].mod_revision));
    });
  useEffect(load, [name]);

  const key = isNew ? keyIn(prefix, newName) : name;
  /** Returns the new revision. */
  const writeIfUnchanged = async (verb: string, operation: object): Promise<string> => {
    const compare = [{ key: btoa(key), target: "MOD", result: "EQUAL", mod_revision: revision }];
    const { succeeded, header } = await callEtcd<TxnResult>("kv/txn", { compare, success: [operation] });
    onChanged();
    if (succeeded !== true) {
      const reason = isNew ? "it already exists" : "it was changed or deleted after it was opened";
      const next = isNew ? "Choose another name" : "Revert shows its current value";
      throw new Error(`Cannot ${verb} the key: ${reason}; nothing was changed. ${next}`);
    }
    setDraft(undefined);
    return header.revision;
  };
  const save = (): void =>
    run(async () => {
      const value = nameOf(text);
      const put = { key: btoa(key), value: btoa(value), ignore_lease: !isNew };
      setFound(storedValue(value, await writeIfUnchanged("save", { request_put: put })));
      announce(`Saved ${formatName(key)}: ${formatBytes(value.length)}.`);
      if (isNew) onClose();
    });
  const remove = (): void =>
    run(async () => {
      await writeIfUnchanged("delete", { request_delete_range: { key: btoa(key) } });
      announce(`Deleted ${formatName(key)}.`);
      onClose();
    });
  const revert = (): void => {
    setDraft(undefined);
    load();
  };
  const denial = useDenial(key === "" ? undefined : ["write", "etcd", key]);
  const canEdit = isNew || (found !== undefined && found.readOnlyReason === undefined && denial === undefined);
  const panel = useRef<HTMLElement>(null);
  useLayoutEffect(() => {
    const opener = document.activeElement;
    panel.current?.querySelector<HTMLElement>("input, textarea")?.focus();
    return () =>
      opener instanceof HTMLElement && panel.current?.contains(document.activeElement) ? opener.focus() : undefined;
  }, []);
  const closeOnEscape = (event: KeyboardEvent): void => {
    if (event.key === "Escape" && panel.current?.querySelector("dialog") === null) onClose();
  };
  return (
    <aside ref={panel} onKeyDown={closeOnEscape} class="panel" aria-label={isNew ? "New key" : "Key details"}>
      <header>
        <h3>{isNew ? "New key" : formatName(name)}</h3>
        <button type="button" class="small" onClick={onClose}>
          Close
        </button>
      </header>
      {isNew && (
        <label>
          Name
          <input value={newName} onInput={(event) => edit({ newName: event.currentTarget.value })} />
        </label>
      )}
      <label>
        Value {found !== undefined && <span class="quiet">{formatBytes(found.bytes)}</span>}
        {draft !== undefined && <span class="badge">not saved</span>}
        <textarea
          rows={12}
          spellcheck={false}
          readOnly={!canEdit || isBusy}
          value={text}
          onInput={(event) => edit({ text: event.currentTarget.value })}
        />
      </label>
      {found?.readOnlyReason !== undefined && (
        <p class="quiet">This value is read-only because {found.readOnlyReason}.</p>
      )}
      {denial !== undefined && !isNew && <p class="quiet">{denial}</p>}
      <Alert>{error}</Alert>
      <div class="buttons">
        <Button class="main" isDisabled={denial ?? (isBusy || !canEdit || key === "")} onClick={save}>
          Save
        </Button>
        <Button isDisabled={isBusy} onClick={revert}>
          Revert
        </Button>
        {!isNew && (
          <ConfirmButton
            label="Delete"
            of={formatName(name)}
            isDisabled={denial ?? (isBusy || found === undefined)}
            onConfirm={remove}
          />
        )}
      </div>
    </aside>
  );
}
