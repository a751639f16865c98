/** The frame around all pages: navigation, the theme, and sentences about the cluster as a whole. */
import type { JSX } from "preact";
import { Component } from "preact";
import { useEffect, useState } from "preact/hooks";
import { textOf } from "./data/ask.ts";
import { type ClusterView, cluster } from "./data/cluster.ts";
import { addressOf, goTo, place } from "./data/place.ts";
import { useShared } from "./data/shared.ts";
import { switchTheme, theme } from "./data/theme.ts";
import { Data } from "./pages/data.tsx";
import { Files } from "./pages/files.tsx";
import { Jobs } from "./pages/jobs.tsx";
import { Overview } from "./pages/overview.tsx";
import { Sagas } from "./pages/sagas.tsx";
import { Sql } from "./pages/sql.tsx";
import { Problem } from "./parts/basics.tsx";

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
  const { page: wanted } = useShared(place);
  const view = useShared(cluster);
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
          <a key={name} href={addressOf(name)} aria-current={name === wanted ? "page" : undefined}>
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
        <Guard key={wanted}>{page === undefined ? <Missing name={wanted} /> : <page.show />}</Guard>
      </main>
    </>
  );
}

function ThemeButton(): JSX.Element {
  const now = useShared(theme);
  return (
    <button type="button" class="quiet" onClick={switchTheme}>
      {now === "dark" ? "Light" : "Dark"}
    </button>
  );
}

function Missing({ name }: { readonly name: string }): JSX.Element {
  return (
    <Problem>
      There is no page “{name}”. <a href={addressOf("overview")}>Go to the overview</a>
    </Problem>
  );
}

function Notices({ view }: { readonly view: ClusterView }): JSX.Element | null {
  const { query, page, rest } = useShared(place);
  const [isClosed, setClosed] = useState(false);
  const from = query.get("from");
  const nameOf = (id: number): string => view.nodes.find((node) => node.id === id)?.member.name ?? `node ${id}`;
  if (view.isLost) {
    return (
      <Problem>
        No node answers. This page goes on as soon as one does.
        {view.latest?.dev === null ? "" : " If you started them with `althing dev`, press r there."}
      </Problem>
    );
  }
  if (view.movingTo !== undefined) {
    return (
      <Problem>
        {nameOf(view.here)} does not answer. This page goes on with {view.movingTo.member.name} …
      </Problem>
    );
  }
  if (page !== "overview" && view.latest?.status.leader === "0") {
    return (
      <Problem>
        The cluster has no leader now, so this page may be old or empty, and changes may fail.{" "}
        <a href={addressOf("overview")}>The overview</a> says why, and what to do.
      </Problem>
    );
  }
  if (from === null || !/^\d+$/.test(from) || isClosed || view.here === 0) return null;
  const close = (): void => {
    setClosed(true);
    goTo(page, rest);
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
      if (page !== undefined) goTo(page.name);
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
class Guard extends Component<{ readonly children: JSX.Element }, { readonly error?: unknown }> {
  static override getDerivedStateFromError(error: unknown): { readonly error: unknown } {
    return { error };
  }

  override render(): JSX.Element {
    const { error } = this.state;
    if (error === undefined) return this.props.children;
    return <Problem>This page has failed, which is a bug of the console: {textOf(error)}</Problem>;
  }
}
