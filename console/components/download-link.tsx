/** A link that downloads a file. A link cannot send a header, so it gets a token for this file that expires soon. */

import type { ComponentChildren, JSX } from "preact";
import { useAction } from "../data/hooks.ts";
import { useDenial } from "../data/permissions.ts";
import { call } from "../data/request.ts";
import { MAIN, route } from "../data/route.ts";
import { hasToken, suffixOf } from "../data/session.ts";
import { fileUrl } from "../data/uploads.ts";
import { Button } from "./buttons.tsx";

interface DownloadLinkProps {
  readonly path: string;
  readonly version?: string;
  readonly name: string;
  readonly isButton?: boolean;
  readonly children: ComponentChildren;
}

/** The node aborts a download when its token expires, so this is also the maximum duration. */
const LINK_TTL_MS = 3_600_000;

export function DownloadLink({ path, version, name, isButton = false, children }: DownloadLinkProps): JSX.Element {
  const { error, run } = useAction();
  const urlWith = (more: Readonly<Record<string, string>>): string => {
    const query = new URLSearchParams({ ...(version === undefined ? {} : { version }), ...more });
    // The node does not decode a token.
    return query.size === 0 ? fileUrl(path) : `${fileUrl(path)}?${query.toString().replaceAll("%7E", "~")}`;
  };
  const click = (event: Event): void => {
    if (!hasToken()) return;
    event.preventDefault();
    run(async () => {
      const { token } = await call("POST files/link", { path, ttlMs: LINK_TTL_MS });
      Object.assign(document.createElement("a"), { href: urlWith({ access_token: token }), download: name }).click();
    });
  };
  const { branch } = route.value;
  const denial = useDenial(["read", "bucket", path]);
  if (isButton && denial !== undefined) {
    return (
      <Button class="small" isDisabled={denial}>
        {children}
      </Button>
    );
  }
  // A guest has no token, and selects a branch by the suffix alone.
  const href = urlWith(branch === MAIN ? {} : { access_token: suffixOf(branch) });
  return (
    <>
      <a href={href} class={isButton ? "button small" : undefined} download={name} onClick={click}>
        {children}
      </a>
      {error !== undefined && <span class="bad"> {error}</span>}
    </>
  );
}
