/** The Files page: buckets, folders, previews, uploads, downloads and object versions. */

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { layoutText } from "../../src/fs/erasure/shard-layout.ts";
import type { FileInfo } from "../../src/fs/files/file-service.ts";
import { announce } from "../components/announcement.tsx";
import { Alert, ProgressBar, usePages } from "../components/basics.tsx";
import { Button, ConfirmButton } from "../components/buttons.tsx";
import { DownloadLink } from "../components/download-link.tsx";
import { FilePreview } from "../components/file-preview.tsx";
import { FileSessions } from "../components/file-sessions.tsx";
import { Icon, type IconName } from "../components/icon.tsx";
import { Table } from "../components/table.tsx";
import { formatBytes, formatTime, plural } from "../data/format.ts";
import { useAction, usePolling } from "../data/hooks.ts";
import { useObservable } from "../data/observable.ts";
import { useDenial } from "../data/permissions.ts";
import { usePlaces } from "../data/places.ts";
import { call } from "../data/request.ts";
import { hrefOf, MAIN, navigate, route } from "../data/route.ts";
import { mayAdminister } from "../data/session.ts";
import { clearFailures, filesIn, upload, uploads } from "../data/uploads.ts";

export function Files(): JSX.Element {
  const { rest, branch } = useObservable(route);
  return (
    <>
      <Uploads />
      {rest === "" ? <Buckets /> : <Folder key={rest} path={rest.includes("/") ? rest : `${rest}/`} />}
      {rest === "" && branch === MAIN && mayAdminister("monitor") && <FileSessions />}
    </>
  );
}

function Buckets(): JSX.Element {
  const { value, error, refresh } = usePolling("POST files/buckets", {});
  const { isBusy, error: failure, run } = useAction(refresh);
  const [name, setName] = useState("");
  /** Their buckets cannot be listed from the top. */
  const folders = usePlaces("bucket").filter((place) => /^[^*]+\/.+\/$/.test(place));
  const create = (event: Event): void => {
    event.preventDefault();
    run(async () => {
      await call("POST files/create-bucket", { bucket: name });
      setName("");
    });
  };
  const deleteButton = ({ name: bucket }: { readonly name: string }): JSX.Element => {
    const remove = (): void => run(() => call("POST files/remove-bucket", { bucket }));
    return (
      <ConfirmButton
        label="Delete"
        of={bucket}
        consequence="Only an empty bucket can be deleted."
        needs={["manage", "bucket", bucket]}
        isDisabled={isBusy}
        onConfirm={remove}
      />
    );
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
          <Button type="submit" needs={["manage", "bucket"]} isDisabled={isBusy || name === ""}>
            Create bucket
          </Button>
        </form>
      </header>
      <Alert>{failure ?? error}</Alert>
      {folders.map((folder) => (
        <p key={folder}>
          You have access to <a href={hrefOf("files", folder)}>{folder}</a>
        </p>
      ))}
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
      <a href={hrefOf("files", path.slice(0, path.length - name.length), { preview: name })}>
        {name === "" ? "(empty)" : name}
      </a>
    </>
  );
}

const ROWS = 100;

/** Lists one folder. `path` starts with the bucket name and ends in `/`. */
function Folder({ path }: { readonly path: string }): JSX.Element {
  const pages = usePages();
  const [isOver, setOver] = useState(false);
  const [open, setOpen] = useState<string>();
  const [prefix, setPrefix] = useState("");
  const preview = useObservable(route).query.get("preview");
  const cannotUpload = useDenial(["write", "bucket", path]);
  const body = { path: path + prefix, delimiter: "/", limit: ROWS, next: pages.from };
  const { value, error, refresh } = usePolling("POST files/list", body, { intervalMs: 4_000, keepPrevious: true });
  const { isBusy, error: failure, run } = useAction(refresh);
  const send = (files: readonly { readonly name: string; readonly file: File }[]): void => {
    for (const { name, file } of files) upload(`${path}${name}`, file, refresh);
  };
  const drop = (event: DragEvent): void => {
    event.preventDefault();
    setOver(false);
    const { dataTransfer } = event;
    if (cannotUpload !== undefined) announce(cannotUpload);
    else if (dataTransfer !== null) run(async () => send(await filesIn(dataTransfer)));
  };
  const actions = ({ path: file, name }: Entry): JSX.Element => {
    const toggle = (): void => setOpen(open === file ? undefined : file);
    const remove = (): void => run(() => call("POST files/remove", { paths: [file] }));
    return (
      <>
        <DownloadLink path={file} name={name.slice(name.lastIndexOf("/") + 1)} isButton>
          Download
        </DownloadLink>{" "}
        <button type="button" class="small" aria-expanded={open === file} onClick={toggle}>
          Versions
        </button>{" "}
        <ConfirmButton
          label="Delete"
          of={name}
          needs={["delete", "bucket", file]}
          isDisabled={isBusy}
          onConfirm={remove}
        />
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
        <input
          type="search"
          aria-label="Names that begin with"
          placeholder="Find by prefix…"
          onInput={({ currentTarget }) => {
            setPrefix(currentTarget.value);
            pages.restart();
          }}
        />
        {cannotUpload === undefined ? (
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
        ) : (
          <Button isDisabled={cannotUpload}>Upload</Button>
        )}
      </header>
      <Alert>{failure ?? error}</Alert>
      <Table
        rows={entries}
        keyOf={(entry) => entry.path}
        empty={
          prefix !== ""
            ? "No name begins like this."
            : cannotUpload === undefined
              ? "Drop files or folders here."
              : "No files."
        }
        detailsOf={(entry) => open === entry.path && <Versions path={entry.path} name={entry.name} />}
        columns={[
          ["Name", entryLink, "header"],
          ["Size", ({ file }) => file && formatBytes(file.size), "number"],
          ["Last modified", ({ file }) => file && formatTime(file.modifiedMs)],
          ["", (entry) => entry.file && actions(entry), "number"],
        ]}
      />
      {pages.pager(value?.next)}
      {preview !== null && <FilePreview key={preview} path={path + preview} onClose={() => navigate("files", path)} />}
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
          <ConfirmButton
            label="Replace"
            of={plural(replacements.length, "existing file")}
            consequence="The old contents are lost, unless the bucket keeps versions."
            onConfirm={replaceAll}
          />
        )}
        {all.some(({ state }) => state === "failed") && (
          <button type="button" class="small" onClick={clearFailures}>
            Clear
          </button>
        )}
      </header>
      <ul>
        {shown.map(({ branch, path, bytes, sent, state, why, replace }) => (
          <li key={`${branch} ${path}`}>
            <span>{path}</span>
            {branch !== route.value.branch && <span class="badge">{branch}</span>}{" "}
            <ProgressBar value={bytes === 0 ? 1 : sent / bytes} label={path} />{" "}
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
