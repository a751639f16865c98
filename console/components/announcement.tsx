/** A short message at the bottom of the window, such as the confirmation that a change was saved. */

import type { JSX } from "preact";
import { Observable, useObservable } from "../data/observable.ts";

const SHOWN_MS = 5_000;

const message = new Observable("");
let timer = 0;

export function announce(text: string): void {
  message.set(text);
  clearTimeout(timer);
  timer = setTimeout(() => message.set(""), SHOWN_MS);
}

export function Announcement(): JSX.Element {
  return (
    <p class="announcement" aria-live="polite">
      {useObservable(message)}
    </p>
  );
}
