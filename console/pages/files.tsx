/** Buckets and their folders: drop files to upload them, click to download. */
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import type { BucketEntry, FileInfo } from "../../src/fs/files/file-service.ts";
import type { VersionRow } from "../../src/protocols/console/console-routes.ts";
import { useAnswer, useDeed } from "../data/answer.ts";
import { ask } from "../data/ask.ts";
import { addressOf, place } from "../data/place.ts";
import { useShared } from "../data/shared.ts";
import { showBytes, showTime } from "../data/show.ts";
import { filesIn, fileUrl, forgetFailures, upload, uploads } from "../data/uploads.ts";
import { Pager, Problem, Share, SureButton } from "../parts/basics.tsx";

export function Files(): JSX.Element {
  const { rest } = useShared(place);
  return (
    <>
      <Uploads />
      {rest === "" ? <Buckets /> : <Folder key={rest} path={rest.includes("/") ? rest : `${rest}/`} />}
    </>
  );
}

function Buckets(): JSX.Element {
  const { value, error, again } = useAnswer<{ readonly buckets: readonly BucketEntry[] }>("files/buckets", {
    body: {},
  });
  const { isBusy, error: failure, run } = useDeed();
  const [name, setName] = useState("");
  const make = (event: Event): void => {
    event.preventDefault();
    run(async () => {
      await ask("files/create-bucket", { body: { bucket: name } });
      setName("");
      again();
    });
  };
  const remove = (bucket: string): void =>
    run(async () => {
      await ask("files/remove-bucket", { body: { bucket } });
      again();
    });
  return (
    <section aria-label="Buckets">
      <header>
        <h2>Buckets</h2>
        <form onSubmit={make}>
          <input
            aria-label="Name of a new bucket"
            placeholder="new-bucket"
            value={name}
            onInput={(event) => setName(event.currentTarget.value)}
          />
          <button type="submit" disabled={isBusy || name === ""}>
            Create
          </button>
        </form>
      </header>
      {(failure ?? error) !== undefined && <Problem>{failure ?? error}</Problem>}
      {value?.buckets.length === 0 && <p class="quiet">There are no buckets. Create one, and drop files into it.</p>}
      {value !== undefined && value.buckets.length > 0 && (
        <div class="scroll">
          <table>
            <thead>
              <tr>
                <th>Name</th>
                <th>Created</th>
                <th />
              </tr>
            </thead>
            <tbody>
              {value.buckets.map((bucket) => (
                <tr key={bucket.name}>
                  <th scope="row">
                    <a href={addressOf("files", `${bucket.name}/`)}>{bucket.name}</a>
                  </th>
                  <td>{showTime(bucket.createdMs)}</td>
                  <td class="number">
                    <SureButton
                      label="Delete"
                      of={bucket.name}
                      isDisabled={isBusy}
                      onSure={() => remove(bucket.name)}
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

interface Listing {
  readonly files: readonly FileInfo[];
  readonly folders: readonly string[];
  readonly next?: string;
}

const ROWS = 100;

/** `path` is a bucket and a folder in it, and ends in `/`. */
function Folder({ path }: { readonly path: string }): JSX.Element {
  const [starts, setStarts] = useState<readonly string[]>([""]);
  const [isOver, setOver] = useState(false);
  const [open, setOpen] = useState<string>();
  const from = starts.at(-1) ?? "";
  const body = { path, delimiter: "/", limit: ROWS, ...(from === "" ? {} : { next: from }) };
  const { value, error, again } = useAnswer<Listing>("files/list", { body, everyMs: 4_000 });
  const { isBusy, error: failure, run } = useDeed();
  const send = (files: readonly { readonly name: string; readonly file: File }[]): void => {
    for (const { name, file } of files) upload(`${path}${name}`, file, again);
  };
  const drop = (event: DragEvent): void => {
    event.preventDefault();
    setOver(false);
    const { dataTransfer } = event;
    if (dataTransfer !== null) run(async () => send(await filesIn(dataTransfer)));
  };
  const remove = (file: string): void =>
    run(async () => {
      await ask("files/remove", { body: { paths: [file] } });
      again();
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
      {(failure ?? error) !== undefined && <Problem>{failure ?? error}</Problem>}
      {value !== undefined && files.length + folders.length === 0 && <p class="quiet">Drop files or folders here.</p>}
      {files.length + folders.length > 0 && (
        <div class="scroll">
          <table>
            <thead>
              <tr>
                <th>Name</th>
                <th class="number">Size</th>
                <th>Changed</th>
                <th />
              </tr>
            </thead>
            <tbody>
              {folders.map((folder) => (
                <tr key={folder}>
                  <th scope="row">
                    <a href={addressOf("files", folder)}>{folder.slice(path.length)}</a>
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
        text={`page ${starts.length}`}
        onBack={starts.length === 1 ? undefined : () => setStarts(starts.slice(0, -1))}
        onNext={next === undefined ? undefined : () => setStarts([...starts, next])}
      />
    </section>
  );
}

function Path({ path }: { readonly path: string }): JSX.Element {
  const parts = path.split("/").slice(0, -1);
  return (
    <h2 class="path">
      <a href={addressOf("files")}>Buckets</a>
      {parts.map((part, i) => (
        <span key={i}>
          {" / "}
          <a href={addressOf("files", `${parts.slice(0, i + 1).join("/")}/`)}>{part}</a>
        </span>
      ))}
    </h2>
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
          <a href={fileUrl(file.path)} download={name.slice(name.lastIndexOf("/") + 1)}>
            {name === "" ? "(empty)" : name}
          </a>
        </th>
        <td class="number">{showBytes(file.size)}</td>
        <td>{showTime(file.modifiedMs)}</td>
        <td class="number">
          <button type="button" class="small" aria-expanded={isOpen} onClick={onOpen}>
            Versions
          </button>{" "}
          <SureButton label="Delete" of={name} isDisabled={isBusy} onSure={onRemove} />
        </td>
      </tr>
      {isOpen && <Versions path={file.path} name={name} />}
    </>
  );
}

function Versions({ path, name }: { readonly path: string; readonly name: string }): JSX.Element {
  const { value, error } = useAnswer<{ readonly versions: readonly VersionRow[] }>("console/versions", {
    body: { path },
  });
  return (
    <>
      {error !== undefined && (
        <tr>
          <td colSpan={4}>
            <Problem>{error}</Problem>
          </td>
        </tr>
      )}
      {value?.versions.map(({ version, byteCount, modifiedMs, isLatest, isDeleteMarker }) => (
        <tr key={version} class="detail">
          <td>
            {isDeleteMarker ? (
              "deleted"
            ) : (
              <a href={`${fileUrl(path)}?version=${encodeURIComponent(version ?? "null")}`} download={name}>
                {version ?? "without versions"}
              </a>
            )}
            {isLatest && <span class="quiet"> newest</span>}
          </td>
          <td class="number">{isDeleteMarker ? "" : showBytes(byteCount)}</td>
          <td>{showTime(modifiedMs)}</td>
          <td />
        </tr>
      ))}
    </>
  );
}

function Uploads(): JSX.Element | null {
  const all = useShared(uploads);
  if (all.length === 0) return null;
  const left = all.filter(({ state }) => state === "waiting" || state === "running").length;
  const shown = all.filter(({ state }) => state !== "waiting").slice(-8);
  return (
    <section aria-label="Uploads" class="uploads">
      <header>
        <h2>{left === 0 ? "Uploads" : `${left} ${left === 1 ? "file" : "files"} to upload`}</h2>
        {all.some(({ state }) => state === "failed") && (
          <button type="button" class="small" onClick={forgetFailures}>
            Clear
          </button>
        )}
      </header>
      <ul>
        {shown.map(({ path, bytes, sent, state, why }) => (
          <li key={path}>
            <span>{path}</span> <Share value={bytes === 0 ? 1 : sent / bytes} label={path} />{" "}
            <span class={state === "failed" ? "bad" : "quiet"}>
              {state === "failed" ? `failed: ${why ?? ""}` : state}
            </span>
          </li>
        ))}
      </ul>
    </section>
  );
}
