/** The Files page: buckets, folders, uploads, downloads and object versions. */

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { layoutText } from "../../src/fs/erasure/shard-layout.ts";
import type { FileInfo } from "../../src/fs/files/file-service.ts";
import { Alert, ProgressBar, usePages } from "../components/basics.tsx";
import { ConfirmButton } from "../components/buttons.tsx";
import { DownloadLink } from "../components/download-link.tsx";
import { FileSessions } from "../components/file-sessions.tsx";
import { Icon, type IconName } from "../components/icon.tsx";
import { Table } from "../components/table.tsx";
import { formatBytes, formatTime, plural } from "../data/format.ts";
import { useAction, usePolling } from "../data/hooks.ts";
import { useObservable } from "../data/observable.ts";
import { call } from "../data/request.ts";
import { hrefOf, route } from "../data/route.ts";
import { mayAdminister } from "../data/session.ts";
import { clearFailures, filesIn, upload, uploads } from "../data/uploads.ts";

export function Files(): JSX.Element {
  const { rest } = useObservable(route);
  return (
    <>
      <Uploads />
      {rest === "" ? <Buckets /> : <Folder key={rest} path={rest.includes("/") ? rest : `${rest}/`} />}
      {rest === "" && mayAdminister("monitor") && <FileSessions />}
    </>
  );
}

function Buckets(): JSX.Element {
  const { value, error, refresh } = usePolling("POST files/buckets", {});
  const { isBusy, error: failure, run } = useAction(refresh);
  const [name, setName] = useState("");
  const create = (event: Event): void => {
    event.preventDefault();
    run(async () => {
      await call("POST files/create-bucket", { bucket: name });
      setName("");
    });
  };
  const deleteButton = ({ name: bucket }: { readonly name: string }): JSX.Element => {
    const remove = (): void => run(() => call("POST files/remove-bucket", { bucket }));
    return <ConfirmButton label="Delete" of={bucket} isDisabled={isBusy} onConfirm={remove} />;
  };
  return (
    <section aria-label="Buckets">
      <header>
        <h1>Buckets</h1>
        <form onSubmit={create}>
          <input
            aria-label="Bucket name"
            placeholder="new-bucket"
            value={name}
            onInput={(event) => setName(event.currentTarget.value)}
          />
          <button type="submit" disabled={isBusy || name === ""}>
            Create bucket
          </button>
        </form>
      </header>
      <Alert>{failure ?? error}</Alert>
      <Table
        rows={value?.buckets}
        keyOf={(bucket) => bucket.name}
        empty="No buckets yet. Create a bucket to upload files."
        columns={[
          ["Name", (bucket) => <FolderLink icon="data" path={`${bucket.name}/`} name={bucket.name} />, "header"],
          ["Created", ({ createdMs }) => formatTime(createdMs)],
          ["Storage", ({ erasure }) => (erasure === undefined ? "replicated" : `erasure-coded ${layoutText(erasure)}`)],
          ["", deleteButton, "number"],
        ]}
      />
    </section>
  );
}

function FolderLink(props: { readonly icon: IconName; readonly path: string; readonly name: string }): JSX.Element {
  return (
    <>
      <Icon name={props.icon} />
      <a href={hrefOf("files", props.path)}>{props.name}</a>
    </>
  );
}

/** A folder has no `file`. */
interface Entry {
  readonly path: string;
  readonly name: string;
  readonly file?: FileInfo;
}

function entryLink({ path, name, file }: Entry): JSX.Element {
  if (file === undefined) return <FolderLink icon="files" path={path} name={name} />;
  return (
    <>
      <Icon name="file" />
      <DownloadLink path={path} name={name.slice(name.lastIndexOf("/") + 1)}>
        {name === "" ? "(empty)" : name}
      </DownloadLink>
    </>
  );
}

const ROWS = 100;

/** Lists one folder. `path` starts with the bucket name and ends in `/`. */
function Folder({ path }: { readonly path: string }): JSX.Element {
  const pages = usePages();
  const [isOver, setOver] = useState(false);
  const [open, setOpen] = useState<string>();
  const body = { path, delimiter: "/", limit: ROWS, next: pages.from };
  const { value, error, refresh } = usePolling("POST files/list", body, { intervalMs: 4_000 });
  const { isBusy, error: failure, run } = useAction(refresh);
  const send = (files: readonly { readonly name: string; readonly file: File }[]): void => {
    for (const { name, file } of files) upload(`${path}${name}`, file, refresh);
  };
  const drop = (event: DragEvent): void => {
    event.preventDefault();
    setOver(false);
    const { dataTransfer } = event;
    if (dataTransfer !== null) run(async () => send(await filesIn(dataTransfer)));
  };
  const actions = ({ path: file, name }: Entry): JSX.Element => {
    const toggle = (): void => setOpen(open === file ? undefined : file);
    const remove = (): void => run(() => call("POST files/remove", { paths: [file] }));
    return (
      <>
        <button type="button" class="small" aria-expanded={open === file} onClick={toggle}>
          Versions
        </button>{" "}
        <ConfirmButton label="Delete" of={name} isDisabled={isBusy} onConfirm={remove} />
      </>
    );
  };
  const entries: readonly Entry[] | undefined = value && [
    ...value.folders.map((folder) => ({ path: folder, name: folder.slice(path.length) })),
    ...value.files.map((file) => ({ path: file.path, name: file.path.slice(path.length), file })),
  ];
  return (
    <section
      aria-label="Files"
      class={isOver ? "drop over" : "drop"}
      onDragOver={(event) => {
        event.preventDefault();
        setOver(true);
      }}
      onDragLeave={() => setOver(false)}
      onDrop={drop}
    >
      <header>
        <Path path={path} />
        <LockBadge bucket={path.slice(0, path.indexOf("/"))} />
        <label class="button">
          Upload
          <input
            type="file"
            multiple
            onChange={({ currentTarget }) => {
              send(Array.from(currentTarget.files ?? [], (file) => ({ name: file.name, file })));
              currentTarget.value = ""; // the same file may be chosen again
            }}
          />
        </label>
      </header>
      <Alert>{failure ?? error}</Alert>
      <Table
        rows={entries}
        keyOf={(entry) => entry.path}
        empty="Drop files or folders here."
        detailsOf={(entry) => open === entry.path && <Versions path={entry.path} name={entry.name} />}
        columns={[
          ["Name", entryLink, "header"],
          ["Size", ({ file }) => file && formatBytes(file.size), "number"],
          ["Last modified", ({ file }) => file && formatTime(file.modifiedMs)],
          ["", (entry) => entry.file && actions(entry), "number"],
        ]}
      />
      {pages.pager(value?.next)}
    </section>
  );
}

function LockBadge({ bucket }: { readonly bucket: string }): JSX.Element | null {
  const { value } = usePolling("POST files/object-lock", { bucket }, { intervalMs: 60_000 });
  if (value?.enabled !== true) return null;
  const { defaultRetention: rule } = value;
  const unit = rule?.count === 1 ? rule.unit.slice(0, -1) : rule?.unit;
  return (
    <span class="badge">{rule === null ? "object lock" : `object lock: ${rule.mode}, ${rule.count} ${unit}`}</span>
  );
}

function Path({ path }: { readonly path: string }): JSX.Element {
  const parts = path.split("/").slice(0, -1);
  return (
    <h1 class="path">
      <a href={hrefOf("files")}>Buckets</a>
      {parts.map((part, i) => (
        <span key={i}>
          {" / "}
          <a href={hrefOf("files", `${parts.slice(0, i + 1).join("/")}/`)}>{part}</a>
        </span>
      ))}
    </h1>
  );
}

function Versions({ path, name }: { readonly path: string; readonly name: string }): JSX.Element {
  const { value, error } = usePolling("POST console/versions", { path });
  return (
    <>
      {error !== undefined && (
        <tr>
          <td colSpan={4}>
            <Alert>{error}</Alert>
          </td>
        </tr>
      )}
      {value?.versions.map(({ version, byteCount, modifiedMs, isLatest, isDeleteMarker, lock, encryption }) => (
        <tr key={version} class="detail">
          <td>
            {isDeleteMarker ? (
              "Delete marker"
            ) : (
              <DownloadLink path={path} version={version ?? "null"} name={name}>
                {version ?? "Unversioned"}
              </DownloadLink>
            )}
            {isLatest && <span class="badge">latest</span>}
            {encryption !== undefined && <span class="badge">{encryption}</span>}
            {lock?.retention !== undefined && (
              <span class="badge">{`${lock.retention.mode} until ${formatTime(lock.retention.untilMs)}`}</span>
            )}
            {lock?.legalHold === true && <span class="badge">legal hold</span>}
          </td>
          <td class="number">{isDeleteMarker ? "" : formatBytes(byteCount)}</td>
          <td>{formatTime(modifiedMs)}</td>
          <td />
        </tr>
      ))}
    </>
  );
}

function Uploads(): JSX.Element | null {
  const all = useObservable(uploads);
  if (all.length === 0) return null;
  const left = all.filter(({ state }) => state === "waiting" || state === "running").length;
  const shown = all.filter(({ state }) => state !== "waiting").slice(-8);
  const replacements = all.flatMap(({ replace }) => replace ?? []);
  const replaceAll = (): void => {
    for (const replace of replacements) replace();
  };
  return (
    <section aria-label="Uploads" class="uploads">
      <header>
        <h2>{left === 0 ? "Uploads" : `${left} ${left === 1 ? "file" : "files"} to upload`}</h2>
        {replacements.length > 0 && (
          <button type="button" class="small confirm" onClick={replaceAll}>
            Replace {plural(replacements.length, "existing file")}
          </button>
        )}
        {all.some(({ state }) => state === "failed") && (
          <button type="button" class="small" onClick={clearFailures}>
            Clear
          </button>
        )}
      </header>
      <ul>
        {shown.map(({ path, bytes, sent, state, why, replace }) => (
          <li key={path}>
            <span>{path}</span> <ProgressBar value={bytes === 0 ? 1 : sent / bytes} label={path} />{" "}
            <span class={state === "failed" ? "bad" : "quiet"}>
              {replace !== undefined
                ? "not uploaded: the file exists"
                : state === "failed"
                  ? `failed: ${why ?? ""}`
                  : state}
            </span>
          </li>
        ))}
      </ul>
    </section>
  );
}
