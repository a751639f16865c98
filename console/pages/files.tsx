/** The Files page: buckets, folders, uploads, downloads and object versions. */

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { layoutText } from "../../src/fs/erasure/shard-layout.ts";
import type { FileInfo } from "../../src/fs/files/file-service.ts";
import { Alert, ConfirmButton, Pager, ProgressBar } from "../components/basics.tsx";
import { DownloadLink } from "../components/download-link.tsx";
import { FileSessions } from "../components/file-sessions.tsx";
import { Icon } from "../components/icon.tsx";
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
  const { isBusy, error: failure, run } = useAction();
  const [name, setName] = useState("");
  const create = (event: Event): void => {
    event.preventDefault();
    run(async () => {
      await call("POST files/create-bucket", { bucket: name });
      setName("");
      refresh();
    });
  };
  const remove = (bucket: string): void =>
    run(async () => {
      await call("POST files/remove-bucket", { bucket });
      refresh();
    });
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
      {(failure ?? error) !== undefined && <Alert>{failure ?? error}</Alert>}
      {value?.buckets.length === 0 && <p class="empty">No buckets yet. Create a bucket to upload files.</p>}
      {value !== undefined && value.buckets.length > 0 && (
        <div class="scroll">
          <table>
            <thead>
              <tr>
                <th>Name</th>
                <th>Created</th>
                <th>Storage</th>
                <th />
              </tr>
            </thead>
            <tbody>
              {value.buckets.map((bucket) => (
                <tr key={bucket.name}>
                  <th scope="row">
                    <Icon name="data" />
                    <a href={hrefOf("files", `${bucket.name}/`)}>{bucket.name}</a>
                  </th>
                  <td>{formatTime(bucket.createdMs)}</td>
                  <td>{bucket.erasure === undefined ? "replicated" : `erasure-coded ${layoutText(bucket.erasure)}`}</td>
                  <td class="number">
                    <ConfirmButton
                      label="Delete"
                      of={bucket.name}
                      isDisabled={isBusy}
                      onConfirm={() => remove(bucket.name)}
                    />
                  </td>
                </tr>
              ))}
            </tbody>
          </table>
        </div>
      )}
    </section>
  );
}

const ROWS = 100;

/** Lists one folder. `path` starts with the bucket name and ends in `/`. */
function Folder({ path }: { readonly path: string }): JSX.Element {
  const [starts, setStarts] = useState<readonly string[]>([""]);
  const [isOver, setOver] = useState(false);
  const [open, setOpen] = useState<string>();
  const from = starts.at(-1) ?? "";
  const body = { path, delimiter: "/", limit: ROWS, ...(from === "" ? {} : { next: from }) };
  const { value, error, refresh } = usePolling("POST files/list", body, { intervalMs: 4_000 });
  const { isBusy, error: failure, run } = useAction();
  const send = (files: readonly { readonly name: string; readonly file: File }[]): void => {
    for (const { name, file } of files) upload(`${path}${name}`, file, refresh);
  };
  const drop = (event: DragEvent): void => {
    event.preventDefault();
    setOver(false);
    const { dataTransfer } = event;
    if (dataTransfer !== null) run(async () => send(await filesIn(dataTransfer)));
  };
  const remove = (file: string): void =>
    run(async () => {
      await call("POST files/remove", { paths: [file] });
      refresh();
    });
  const { files = [], folders = [], next } = value ?? {};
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
      {(failure ?? error) !== undefined && <Alert>{failure ?? error}</Alert>}
      {value !== undefined && files.length + folders.length === 0 && <p class="empty">Drop files or folders here.</p>}
      {files.length + folders.length > 0 && (
        <div class="scroll">
          <table>
            <thead>
              <tr>
                <th>Name</th>
                <th class="number">Size</th>
                <th>Last modified</th>
                <th />
              </tr>
            </thead>
            <tbody>
              {folders.map((folder) => (
                <tr key={folder}>
                  <th scope="row">
                    <Icon name="files" />
                    <a href={hrefOf("files", folder)}>{folder.slice(path.length)}</a>
                  </th>
                  <td />
                  <td />
                  <td />
                </tr>
              ))}
              {files.map((file) => (
                <FileRows
                  key={file.path}
                  file={file}
                  name={file.path.slice(path.length)}
                  isOpen={open === file.path}
                  isBusy={isBusy}
                  onOpen={() => setOpen(open === file.path ? undefined : file.path)}
                  onRemove={() => remove(file.path)}
                />
              ))}
            </tbody>
          </table>
        </div>
      )}
      <Pager
        text={`Page ${starts.length}`}
        onBack={starts.length === 1 ? undefined : () => setStarts(starts.slice(0, -1))}
        onNext={next === undefined ? undefined : () => setStarts([...starts, next])}
      />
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

interface FileRowsProps {
  readonly file: FileInfo;
  readonly name: string;
  readonly isOpen: boolean;
  readonly isBusy: boolean;
  readonly onOpen: () => void;
  readonly onRemove: () => void;
}

function FileRows({ file, name, isOpen, isBusy, onOpen, onRemove }: FileRowsProps): JSX.Element {
  return (
    <>
      <tr>
        <th scope="row">
          <Icon name="file" />
          <DownloadLink path={file.path} name={name.slice(name.lastIndexOf("/") + 1)}>
            {name === "" ? "(empty)" : name}
          </DownloadLink>
        </th>
        <td class="number">{formatBytes(file.size)}</td>
        <td>{formatTime(file.modifiedMs)}</td>
        <td class="number">
          <button type="button" class="small" aria-expanded={isOpen} onClick={onOpen}>
            Versions
          </button>{" "}
          <ConfirmButton label="Delete" of={name} isDisabled={isBusy} onConfirm={onRemove} />
        </td>
      </tr>
      {isOpen && <Versions path={file.path} name={name} />}
    </>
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
