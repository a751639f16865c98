/** The layout shared by all pages: navigation, the theme switch and cluster-wide alerts. */

import type { JSX } from "preact";
import { Component } from "preact";
import { useEffect, useState } from "preact/hooks";
import { Announcement } from "./components/announcement.tsx";
import { Alert } from "./components/basics.tsx";
import { Icon, type IconName } from "./components/icon.tsx";
import { type ClusterView, cluster } from "./data/cluster.ts";
import { logOut } from "./data/login.ts";
import { useObservable } from "./data/observable.ts";
import { errorMessage } from "./data/request.ts";
import { hrefOf, navigate, route } from "./data/route.ts";
import { hasToken, mayAdminister, session } from "./data/session.ts";
import { switchTheme, theme } from "./data/theme.ts";
import { Audit } from "./pages/audit.tsx";
import { Data } from "./pages/data.tsx";
import { Files } from "./pages/files.tsx";
import { Jobs } from "./pages/jobs.tsx";
import { Login } from "./pages/login.tsx";
import { NodePage } from "./pages/node.tsx";
import { Overview } from "./pages/overview.tsx";
import { Sagas } from "./pages/sagas.tsx";
import { Sessions } from "./pages/sessions.tsx";
import { Sql } from "./pages/sql.tsx";
import { Users } from "./pages/users.tsx";

interface Page {
  readonly name: IconName;
  readonly title: string;
  readonly Content: () => JSX.Element;
  /** The action on the cluster without which the page has nothing to show. */
  readonly needs?: string;
}

const pages: readonly Page[] = [
  { name: "overview", title: "Overview", Content: Overview, needs: "monitor" },
  { name: "data", title: "Data", Content: Data },
  { name: "sql", title: "SQL", Content: Sql },
  { name: "files", title: "Files", Content: Files },
  { name: "jobs", title: "Jobs", Content: Jobs },
  { name: "sagas", title: "Sagas", Content: Sagas },
  { name: "users", title: "Users", Content: Users, needs: "users" },
  { name: "audit", title: "Audit", Content: Audit, needs: "audit" },
  { name: "sessions", title: "Sessions", Content: Sessions, needs: "monitor" },
];

/** Reached from the overview's node table, so it has no entry in the navigation. */
const nodePage = { title: "Node", Content: NodePage, needs: "monitor" };
const loginPage = { title: "Log in", Content: Login };

export function Shell(): JSX.Element {
  const { page: current, branch } = useObservable(route);
  const view = useObservable(cluster);
  const needsLogin = useObservable(session).type === "login" || current === "login";
  const page = needsLogin ? loginPage : current === "nodes" ? nodePage : pages.find(({ name }) => name === current);
  useEffect(() => {
    document.title = `${page?.title ?? "Not found"} · ${view.latest?.cluster ?? "Althing"}`;
  }, [page, view.latest?.cluster]);
  useKeys();
  return (
    <>
      <a class="skip" href="#main" onClick={focusMain}>
        Skip to content
      </a>
      <nav aria-label="Pages">
        <strong>
          <Icon name="logo" /> {view.latest?.cluster ?? "althing"}
        </strong>
        {pages.map(({ name, title }, i) => (
          <a
            key={name}
            href={hrefOf(name)}
            title={`Shortcut: ${i + 1}`}
            aria-current={name === (page === nodePage ? "overview" : current) ? "page" : undefined}
          >
            <Icon name={name} /> {title}
          </a>
        ))}
        <a class="apart" href="lab/">
          <Icon name="lab" /> <span>Laboratory</span>
        </a>
        <ThemeButton />
        <Account />
      </nav>
      <main id="main" tabIndex={-1}>
        {!needsLogin && <Notices view={view} />}
        <ErrorBoundary key={`${current} ${branch}`}>
          {page === undefined ? <NotFound name={current} /> : <Permitted page={page} />}
        </ErrorBoundary>
      </main>
      <Announcement />
    </>
  );
}

function Permitted({ page: { title, Content, needs } }: { readonly page: Omit<Page, "name"> }): JSX.Element {
  const now = useObservable(session);
  if (now.type !== "active" || needs === undefined || mayAdminister(needs)) return <Content />;
  const { user, credential } = now.identity;
  return (
    <>
      <header>
        <h1>{title}</h1>
      </header>
      <p class="notice" role="status">
        <span>
          {credential === "guest" ? "A guest" : user} lacks the permission <code>{needs}</code> on the cluster, which
          this page needs. <a href={hrefOf("login")}>{credential === "guest" ? "Log in" : "Switch user"}</a>
        </span>
      </p>
    </>
  );
}

function ThemeButton(): JSX.Element {
  const now = useObservable(theme);
  return (
    <button type="button" onClick={switchTheme}>
      <Icon name="theme" /> <span>{now === "dark" ? "Light" : "Dark"} theme</span>
    </button>
  );
}

function Account(): JSX.Element | null {
  const now = useObservable(session);
  if (now.type !== "active") return null;
  const { user, credential } = now.identity;
  const name = credential === "node" ? "(admin)" : user;
  if (!hasToken()) {
    return (
      <a class="account" href={hrefOf("login")}>
        <Icon name="login" /> <span>{credential === "guest" ? "Log in" : user}</span>
      </a>
    );
  }
  return (
    <button type="button" class="account" title={`Logged in as ${name}`} onClick={logOut}>
      <Icon name="login" /> <span>Log out {name}</span>
    </button>
  );
}

function NotFound({ name }: { readonly name: string }): JSX.Element {
  return (
    <Alert>
      Page “{name}” not found. <a href={hrefOf("overview")}>Go to the overview</a>
    </Alert>
  );
}

function Notices({ view }: { readonly view: ClusterView }): JSX.Element | null {
  const { query, page, rest } = useObservable(route);
  const [isClosed, setClosed] = useState(false);
  const from = query.get("from");
  const nameOf = (id: number): string => view.nodes.find((node) => node.id === id)?.member.name ?? `node ${id}`;
  if (!mayAdminister("monitor")) return null;
  if (view.isLost) {
    return (
      <Alert>
        All nodes are unreachable. Retrying…
        {view.latest?.dev === null ? "" : " To restart them, press r in the terminal that runs althing dev."}
      </Alert>
    );
  }
  if (view.failoverTarget !== undefined) {
    return (
      <Alert>
        {nameOf(view.here)} is unreachable. Switching to {view.failoverTarget.member.name}…
      </Alert>
    );
  }
  if (page !== "overview" && view.latest?.status.leader === "0") {
    return (
      <Alert>
        The cluster has no leader. Data on this page may be stale, and writes may fail.{" "}
        <a href={hrefOf("overview")}>See the overview</a> for the cause.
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
      {nameOf(Number(from))} was unreachable, so the console switched to {nameOf(view.here)}.
      <button type="button" class="small" onClick={close}>
        Dismiss
      </button>
    </p>
  );
}

/** Keyboard shortcuts: digits open pages, and `/` focuses the search field. */
function useKeys(): void {
  useEffect(() => {
    const onKey = (event: KeyboardEvent): void => {
      const [target] = event.composedPath(); // `event.target` would hide the editor inside its shadow root
      const isTyping =
        target instanceof HTMLElement && (target.isContentEditable || target.matches("input, textarea, select"));
      if (document.querySelector("dialog[open]") !== null) return;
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
  event.preventDefault(); // the URL fragment is reserved for routing
  document.getElementById("main")?.focus();
}

/** Shows a rendering error in place of the page, so that navigation still works. */
class ErrorBoundary extends Component<{ readonly children: JSX.Element }, { readonly error?: unknown }> {
  static override getDerivedStateFromError(error: unknown): { readonly error: unknown } {
    return { error };
  }

  override render(): JSX.Element {
    const { error } = this.state;
    if (error === undefined) return this.props.children;
    return <Alert>This page failed because of a bug in the console: {errorMessage(error)}</Alert>;
  }
}
