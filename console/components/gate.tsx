/** Shows a page only where it can work: with its permission, and in a branch that has its data. */

import type { ComponentChildren, JSX } from "preact";
import { useObservable } from "../data/observable.ts";
import { type Need, useDenial } from "../data/permissions.ts";
import { hrefInBranch, hrefOf, MAIN, route } from "../data/route.ts";
import { hasToken } from "../data/session.ts";

export interface Conditions {
  /** Without it the page has nothing to show. */
  readonly needs?: Need | undefined;
  /** Default: each branch has its own. `cluster`: it is the same for all. `onlyMain` says what a branch lacks. */
  readonly scope?: "cluster" | { readonly onlyMain: string } | undefined;
}

interface GateProps extends Conditions {
  /** Shown above the reason. */
  readonly heading?: string;
  readonly children: ComponentChildren;
}

export function Gate({ needs, scope, heading, children }: GateProps): JSX.Element {
  const { branch } = useObservable(route);
  const denial = useDenial(needs);
  const instead = (reason: string, href: string, next: string): JSX.Element => (
    <>
      {heading !== undefined && (
        <header>
          <h1>{heading}</h1>
        </header>
      )}
      <p class="notice" role="status">
        {reason} <a href={href}>{next}</a>
      </p>
    </>
  );
  if (branch !== MAIN && typeof scope === "object")
    return instead(scope.onlyMain, hrefInBranch(MAIN), "Open this page in main");
  if (denial !== undefined) return instead(denial, hrefOf("login"), hasToken() ? "Switch user" : "Log in");
  return (
    <>
      {branch !== MAIN && scope === "cluster" && (
        <p class="notice">This page is about the cluster, and is the same in every branch.</p>
      )}
      {children}
    </>
  );
}
