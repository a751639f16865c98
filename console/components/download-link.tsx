/** A link that downloads a file. A link cannot send a header, so it gets a token for this file that expires soon. */

import type { ComponentChildren, JSX } from "preact";
import { useAction } from "../data/hooks.ts";
import { call } from "../data/request.ts";
import { hasToken } from "../data/session.ts";
import { fileUrl } from "../data/uploads.ts";

interface DownloadLinkProps {
  readonly path: string;
  readonly version?: string;
  readonly name: string;
  readonly children: ComponentChildren;
}

/** The node aborts a download when its token expires, so this is also the maximum duration. */
const LINK_TTL_MS = 3_600_000;

export function DownloadLink({ path, version, name, children }: DownloadLinkProps): JSX.Element {
  const { error, run } = useAction();
  const urlWith = (more: Readonly<Record<string, string>>): string => {
    const query = new URLSearchParams({ ...(version === undefined ? {} : { version }), ...more });
    return query.size === 0 ? fileUrl(path) : `${fileUrl(path)}?${query.toString()}`;
  };
  const click = (event: Event): void => {
    if (!hasToken()) return;
    event.preventDefault();
    run(async () => {
      const { token } = await call("POST files/link", { path, ttlMs: LINK_TTL_MS });
      Object.assign(document.createElement("a"), { href: urlWith({ access_token: token }), download: name }).click();
    });
  };
  return (
    <>
      <a href={urlWith({})} download={name} onClick={click}>
        {children}
      </a>
      {error !== undefined && <span class="bad"> {error}</span>}
    </>
  );
}
