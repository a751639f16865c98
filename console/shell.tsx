/** The frame around all pages: navigation, the theme, and sentences about the cluster as a whole. */
import type { JSX } from "preact";
import { Component } from "preact";
import { useEffect, useState } from "preact/hooks";
import { errorMessage } from "./data/request.ts";
import { type ClusterView, cluster } from "./data/cluster.ts";
import { hrefOf, navigate, route } from "./data/route.ts";
import { useObservable } from "./data/observable.ts";
import { switchTheme, theme } from "./data/theme.ts";
import { Data } from "./pages/data.tsx";
import { Files } from "./pages/files.tsx";
import { Jobs } from "./pages/jobs.tsx";
import { Overview } from "./pages/overview.tsx";
import { Sagas } from "./pages/sagas.tsx";
import { Sql } from "./pages/sql.tsx";
import { Alert } from "./components/basics.tsx";

interface Page {
  readonly name: string;
  readonly title: string;
  readonly show: () => JSX.Element;
}

const pages: readonly Page[] = [
  { name: "overview", title: "Overview", show: Overview },
  { name: "data", title: "Data", show: Data },
  { name: "sql", title: "SQL", show: Sql },
  { name: "files", title: "Files", show: Files },
  { name: "jobs", title: "Jobs", show: Jobs },
  { name: "sagas", title: "Sagas", show: Sagas },
];

export function Shell(): JSX.Element {
  const { page: wanted } = useObservable(route);
  const view = useObservable(cluster);
  const page = pages.find(({ name }) => name === wanted);
  useEffect(() => {
    document.title = `${page?.title ?? "Not found"} · ${view.latest?.cluster ?? "Althing"}`;
  }, [page, view.latest?.cluster]);
  useKeys();
  return (
    <>
      <a class="skip" href="#main" onClick={focusMain}>
        To the content
      </a>
      <nav aria-label="Pages">
        <strong>{view.latest?.cluster ?? "althing"}</strong>
        {pages.map(({ name, title }, i) => (
          <a key={name} href={hrefOf(name)} aria-current={name === wanted ? "page" : undefined}>
            {title} <kbd aria-hidden="true">{i + 1}</kbd>
          </a>
        ))}
        <a class="apart" href="lab/">
          Laboratory
        </a>
        <ThemeButton />
      </nav>
      <main id="main" tabIndex={-1}>
        <Notices view={view} />
        <ErrorBoundary key={wanted}>{page === undefined ? <NotFound name={wanted} /> : <page.show />}</ErrorBoundary>
      </main>
    </>
  );
}

function ThemeButton(): JSX.Element {
  const now = useObservable(theme);
  return (
    <button type="button" class="quiet" onClick={switchTheme}>
      {now === "dark" ? "Light" : "Dark"}
    </button>
  );
}

function NotFound({ name }: { readonly name: string }): JSX.Element {
  return (
    <Alert>
      There is no page “{name}”. <a href={hrefOf("overview")}>Go to the overview</a>
    </Alert>
  );
}

function Notices({ view }: { readonly view: ClusterView }): JSX.Element | null {
  const { query, page, rest } = useObservable(route);
  const [isClosed, setClosed] = useState(false);
  const from = query.get("from");
  const nameOf = (id: number): string => view.nodes.find((node) => node.id === id)?.member.name ?? `node ${id}`;
  if (view.isLost) {
    return (
      <Alert>
        No node answers. This page goes on as soon as one does.
        {view.latest?.dev === null ? "" : " If you started them with `althing dev`, press r there."}
      </Alert>
    );
  }
  if (view.failoverTarget !== undefined) {
    return (
      <Alert>
        {nameOf(view.here)} does not answer. This page goes on with {view.failoverTarget.member.name} …
      </Alert>
    );
  }
  if (page !== "overview" && view.latest?.status.leader === "0") {
    return (
      <Alert>
        The cluster has no leader now, so this page may be old or empty, and changes may fail.{" "}
        <a href={hrefOf("overview")}>The overview</a> says why, and what to do.
      </Alert>
    );
  }
  if (from === null || !/^\d+$/.test(from) || isClosed || view.here === 0) return null;
  const close = (): void => {
    setClosed(true);
    navigate(page, rest);
  };
  return (
    <p class="notice" role="status">
      {nameOf(Number(from))} did not answer, so this page goes on with {nameOf(view.here)}.
      <button type="button" class="small" onClick={close}>
        OK
      </button>
    </p>
  );
}

/** 1, 2, 3 … open the pages. */
function useKeys(): void {
  useEffect(() => {
    const onKey = (event: KeyboardEvent): void => {
      const isTyping = event.target instanceof HTMLElement && event.target.matches("input, textarea, select");
      if (isTyping || event.ctrlKey || event.metaKey || event.altKey) return;
      const page = pages[Number(event.key) - 1];
      if (page !== undefined) navigate(page.name);
      if (event.key !== "/") return;
      const search = document.querySelector<HTMLInputElement>("input[type=search]");
      if (search === null) return;
      event.preventDefault();
      search.focus();
    };
    addEventListener("keydown", onKey);
    return () => removeEventListener("keydown", onKey);
  }, []);
}

function focusMain(event: Event): void {
  event.preventDefault(); // the address belongs to the pages
  document.getElementById("main")?.focus();
}

/** A bug in one page is a sentence there, and the other pages still work. */
class ErrorBoundary extends Component<{ readonly children: JSX.Element }, { readonly error?: unknown }> {
  static override getDerivedStateFromError(error: unknown): { readonly error: unknown } {
    return { error };
  }

  override render(): JSX.Element {
    const { error } = this.state;
    if (error === undefined) return this.props.children;
    return <Alert>This page has failed, which is a bug of the console: {errorMessage(error)}</Alert>;
  }
}
