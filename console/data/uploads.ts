/** The upload queue. Uploads continue while the user opens other pages. */

import { Observable } from "./observable.ts";
import { API, parseError, RequestError } from "./request.ts";
import { route } from "./route.ts";
import { authorization } from "./session.ts";

export interface Upload {
  /** The one that was open when the file was chosen. */
  readonly branch: string;
  readonly path: string;
  readonly bytes: number;
  readonly sent: number;
  readonly state: "waiting" | "running" | "done" | "failed";
  readonly why: string | undefined;
  /** Set if it has failed because the file exists. Uploads it again, in place of that file. */
  readonly replace?: () => void;
}

const CONCURRENCY = 3;
/** How long a finished upload stays in the list. */
const RETENTION_MS = 4_000;

export const uploads: Observable<readonly Upload[]> = new Observable<readonly Upload[]>([]);

interface Task {
  readonly branch: string;
  readonly path: string;
  readonly file: File;
  readonly onSettled: () => void;
  readonly mayReplace: boolean;
}

const waiting: Task[] = [];
let running = 0;

/** Queues an upload. `onSettled` is called when it succeeds or fails. */
export function upload(path: string, file: File, onSettled: () => void): void {
  enqueue({ branch: route.value.branch, path, file, onSettled, mayReplace: false });
}

const isOf = (task: Task, one: Upload): boolean => one.path === task.path && one.branch === task.branch;

function enqueue(task: Task): void {
  const { branch, path, file } = task;
  const fresh: Upload = { branch, path, bytes: file.size, sent: 0, state: "waiting", why: undefined };
  uploads.set([...uploads.value.filter((one) => !isOf(task, one)), fresh]);
  waiting.push(task);
  next();
}

export function clearFailures(): void {
  uploads.set(uploads.value.filter(({ state }) => state !== "failed"));
}

function next(): void {
  const task = running < CONCURRENCY ? waiting.shift() : undefined;
  if (task === undefined) return;
  running++;
  update(task, { state: "running" });
  send(task)
    .then(
      () => {
        update(task, { state: "done", sent: task.file.size });
        setTimeout(
          () => uploads.set(uploads.value.filter((one) => !isOf(task, one) || one.state !== "done")),
          RETENTION_MS,
        );
      },
      (error: unknown) => {
        update(task, { state: "failed", why: error instanceof Error ? error.message : undefined });
        if (error instanceof RequestError && ["ALREADY_EXISTS", "CHECK_FAILED"].includes(error.code))
          update(task, { replace: () => enqueue({ ...task, mayReplace: true }) });
      },
    )
    .finally(() => {
      running--;
      task.onSettled();
      next();
    });
  next();
}

function update(task: Task, by: Partial<Upload>): void {
  uploads.set(uploads.value.map((one) => (isOf(task, one) ? { ...one, ...by } : one)));
}

/** A browser resolves the segments `.` and `..`, even encoded ones. So such a path is sent as one segment. */
export function fileUrl(path: string): string {
  const parts = path.split("/");
  const segments = parts.includes(".") || parts.includes("..") ? [path] : parts;
  return `${API}files/${segments.map(encodeURIComponent).join("/")}`;
}

/** Uses XMLHttpRequest, because `fetch` does not report upload progress. */
function send(task: Task): Promise<void> {
  const { branch, path, file, mayReplace } = task;
  return new Promise((resolve, reject) => {
    const request = new XMLHttpRequest();
    request.open("PUT", fileUrl(path));
    for (const [name, value] of Object.entries(authorization(branch))) request.setRequestHeader(name, value);
    if (!mayReplace) request.setRequestHeader("if-none-match", "*");
    if (file.type !== "") request.setRequestHeader("content-type", file.type);
    request.upload.onprogress = ({ loaded }) => update(task, { sent: loaded });
    request.onerror = () => reject(new RequestError("UNREACHABLE", "the connection was lost"));
    request.onload = () => {
      if (request.status === 200) resolve();
      else reject(parseError(parsed(request.responseText), request.status));
    };
    request.send(file);
  });
}

function parsed(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** Lists the dropped files, including those in dropped directories. Names are relative to the drop target. */
export async function filesIn(data: DataTransfer): Promise<readonly { readonly name: string; readonly file: File }[]> {
  const entries = [...data.items].flatMap((item) => item.webkitGetAsEntry() ?? []);
  const found: { name: string; file: File }[] = [];
  for (const entry of entries) await collect(entry, found);
  return found;
}

async function collect(entry: FileSystemEntry, found: { name: string; file: File }[]): Promise<void> {
  if (entry.isFile) {
    const file = await new Promise<File>((resolve, reject) => (entry as FileSystemFileEntry).file(resolve, reject));
    found.push({ name: entry.fullPath.replace(/^\//, ""), file });
    return;
  }
  const reader = (entry as FileSystemDirectoryEntry).createReader();
  for (;;) {
    const some = await new Promise<FileSystemEntry[]>((resolve, reject) => reader.readEntries(resolve, reject));
    if (some.length === 0) return; // readEntries() returns at most 100 entries per call
    for (const one of some) await collect(one, found);
  }
}
