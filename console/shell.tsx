/** The layout shared by all pages: navigation, the theme switch and cluster-wide alerts. */

import type { JSX } from "preact";
import { Component } from "preact";
import { useEffect } from "preact/hooks";
import { isBranchName } from "../src/access/branch-name.ts";
import { Announcement } from "./components/announcement.tsx";
import { Alert } from "./components/basics.tsx";
import { BranchBar } from "./components/branch-bar.tsx";
import { type Conditions, Gate } from "./components/gate.tsx";
import { Icon, type IconName } from "./components/icon.tsx";
import { type ClusterView, cluster, nodeName, nodeNames } from "./data/cluster.ts";
import { logOut } from "./data/login.ts";
import { useObservable } from "./data/observable.ts";
import { firstPlace, startOf } from "./data/places.ts";
import { errorMessage } from "./data/request.ts";
import { hrefInBranch, hrefOf, MAIN, route, useQuery } from "./data/route.ts";
import { hasToken, linkTo, mayAdminister, session } from "./data/session.ts";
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

interface Page extends Conditions {
  readonly name: IconName;
  readonly title: string;
  readonly Content: () => JSX.Element;
}

const monitored: Conditions = { needs: ["monitor", "cluster"], scope: "cluster" };
const NO_SESSIONS = "This page lists the sessions of main. For those of a branch, query pg_stat_activity there.";

const pages: readonly Page[] = [
  { name: "overview", title: "Overview", Content: Overview, ...monitored },
  { name: "data", title: "Data", Content: Data },
  { name: "sql", title: "SQL", Content: Sql },
  { name: "files", title: "Files", Content: Files },
  { name: "jobs", title: "Jobs", Content: Jobs, scope: { onlyMain: "A branch has no jobs." } },
  { name: "sagas", title: "Sagas", Content: Sagas },
  { name: "users", title: "Users", Content: Users, needs: ["users", "cluster"], scope: "cluster" },
  { name: "audit", title: "Audit", Content: Audit, needs: ["audit", "cluster"], scope: "cluster" },
  { name: "sessions", title: "Sessions", Content: Sessions, ...monitored, scope: { onlyMain: NO_SESSIONS } },
];

/** Reached from the overview's node table, so it has no entry in the navigation. */
const nodePage: Omit<Page, "name"> = { title: "Node", Content: NodePage, ...monitored };
const loginPage: Omit<Page, "name"> = { title: "Log in", Content: Login };

export function Shell(): JSX.Element {
  const { page: current, rest, branch } = useObservable(route);
  const view = useObservable(cluster);
  const now = useObservable(session);
  const needsLogin = now.type === "login" || current === "login";
  const page = needsLogin ? loginPage : current === "nodes" ? nodePage : pages.find(({ name }) => name === current);
  useEffect(() => {
    const place = branch === MAIN ? "" : `${branch} · `;
    document.title = `${page?.title ?? "Not found"} · ${place}${view.latest?.cluster ?? "Althing"}`;
  }, [page, branch, view.latest?.cluster]);
  useEffect(land, [now]);
  // The link that had the focus may have left with the previous page.
  useEffect(() => (document.activeElement === document.body ? focusMain() : undefined), [current, rest]);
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
            href={startOf(name)}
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
      <div class="page">
        {now.type === "active" && !needsLogin && <BranchBar key={now.identity.user} />}
        <main id="main" tabIndex={-1}>
          {!needsLogin && <Notices view={view} />}
          {now.type !== "starting" && (
            <ErrorBoundary key={`${current} ${branch}`}>
              <Content page={page} />
            </ErrorBoundary>
          )}
        </main>
      </div>
      <Announcement />
    </>
  );
}

/** A user who may not see the overview starts at the data that they may see. */
function land(): void {
  if (session.value.type !== "active" || route.value.page !== "overview" || mayAdminister("monitor")) return;
  const place = firstPlace();
  if (place !== undefined) location.replace(place);
}

function Content({ page }: { readonly page: Omit<Page, "name"> | undefined }): JSX.Element {
  const { page: name, branch } = useObservable(route);
  if (page === undefined) return <NotFound name={name} />;
  if (!isBranchName(branch)) {
    return (
      <Alert>
        “{branch}” is not the name of a branch. <a href={hrefInBranch(MAIN)}>Open this page in main</a>
      </Alert>
    );
  }
  return (
    <Gate needs={page.needs} scope={page.scope} heading={page.title}>
      <page.Content />
    </Gate>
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
  const { page } = useObservable(route);
  const [from, setFrom] = useQuery("from");
  const { nodes, leadership, here } = view;
  if (!mayAdminister("monitor")) return null;
  if (view.isLost) {
    return (
      <Alert>
        This browser cannot reach any node. Retrying…
        {view.latest?.dev === null ? "" : " To restart them, press r in the terminal that runs althing dev."}
      </Alert>
    );
  }
  if (view.failoverTarget !== undefined) {
    return (
      <Alert>
        This browser cannot reach {nodeName(nodes, here)}. Switching to {view.failoverTarget.member.name}…
      </Alert>
    );
  }
  // console/majority-facts
  if (page !== "overview" && leadership?.leader === 0) {
    return (
      <Alert>
        {leadership.isFact
          ? "The cluster has no leader"
          : `${nodeNames(nodes, leadership.observers)} cannot find a leader`}
        . Data on this page may be stale, and writes may fail. <a href={hrefOf("overview")}>See the overview</a> for the
        cause.
      </Alert>
    );
  }
  const leader = nodes.find(({ id, isUp }) => id === leadership?.leader && isUp);
  const isLeaderless = nodes.some(({ id, isUp, report }) => id === here && isUp && report?.status.leader === "0");
  if (page !== "overview" && leader !== undefined && isLeaderless) {
    return (
      <Alert>
        {nodeName(nodes, here)}, which serves this page, has no contact with the leader. Data here may be stale, and
        writes may fail. <a href={linkTo(leader.origin, location.hash)}>Open this page on {leader.member.name}</a>
      </Alert>
    );
  }
  if (!/^\d+$/.test(from) || here === 0) return null;
  return (
    <p class="notice" role="status">
      {nodeName(nodes, Number(from))} was unreachable, so the console switched to {nodeName(nodes, here)}.
      <button type="button" class="small" onClick={() => setFrom("")}>
        Dismiss
      </button>
    </p>
  );
}

/** Keyboard shortcuts: digits open pages, `b` focuses the branch switcher, and `/` the search field. */
function useKeys(): void {
  useEffect(() => {
    const onKey = (event: KeyboardEvent): void => {
      const [target] = event.composedPath(); // `event.target` would hide the editor inside its shadow root
      const isTyping =
        target instanceof HTMLElement && (target.isContentEditable || target.matches("input, textarea, select"));
      if (document.querySelector("dialog[open]") !== null) return;
      if (isTyping || event.ctrlKey || event.metaKey || event.altKey) return;
      const page = pages[Number(event.key) - 1];
      if (page !== undefined) location.assign(startOf(page.name));
      if (event.key !== "/" && event.key !== "b") return;
      const field = document.querySelector<HTMLElement>(event.key === "b" ? "#branch" : "input[type=search]");
      if (field === null) return;
      event.preventDefault();
      field.focus();
    };
    addEventListener("keydown", onKey);
    return () => removeEventListener("keydown", onKey);
  }, []);
}

function focusMain(event?: Event): void {
  event?.preventDefault(); // the URL fragment is reserved for routing
  document.getElementById("main")?.focus({ preventScroll: event === undefined });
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
