/** Small components shared by all pages. */
import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";
import type { Advice } from "../../src/client/health/diagnose-cluster.ts";
import { Button } from "./buttons.tsx";

export type Tone = "good" | "bad" | "warn" | "quiet";

/** A status as a colored dot and a label, so that it does not depend on color alone. */
export function State({ tone, children }: { readonly tone: Tone; readonly children: ComponentChildren }): JSX.Element {
  return (
    <span class={`state ${tone}`}>
      <i class={`dot ${tone}`} />
      {children}
    </span>
  );
}

/** An error message. It shows nothing if there is none. */
export function Alert({ children }: { readonly children: ComponentChildren }): JSX.Element | null {
  if (children === undefined || children === null) return null;
  return (
    <p class="problem" role="alert">
      {children}
    </p>
  );
}

/** Problems with their next steps. */
export function Problems({ advice }: { readonly advice: readonly (Advice & { readonly tone?: Tone })[] }): JSX.Element {
  return (
    <ul class="problems" aria-live="polite">
      {advice.map(({ problem, next, tone = "bad" }) => (
        <li key={problem}>
          <State tone={tone}>{problem}</State>
          <span class="next">Next: {next}</span>
        </li>
      ))}
    </ul>
  );
}

interface FilterProps {
  readonly label: string;
  readonly choices: readonly string[];
  /** Empty for all choices. */
  readonly value: string;
  readonly onChange: (value: string) => void;
}

export function Filter({ label, choices, value, onChange }: FilterProps): JSX.Element {
  return (
    <label>
      {label}{" "}
      <select value={value} onChange={({ currentTarget }) => onChange(currentTarget.value)}>
        <option value="">all</option>
        {choices.map((choice) => (
          <option key={choice}>{choice}</option>
        ))}
      </select>
    </label>
  );
}

/** A shell command with a copy button. */
export function Command({ text }: { readonly text: string }): JSX.Element {
  const [isCopied, setCopied] = useState(false);
  const copy = (): void => {
    navigator.clipboard?.writeText(text).then(
      () => {
        setCopied(true);
        setTimeout(() => setCopied(false), 1_500);
      },
      () => undefined, // the text can still be selected
    );
  };
  return (
    <span class="command">
      <code>{text}</code>
      <button type="button" class="small" onClick={copy}>
        {isCopied ? "Copied" : "Copy"}
      </button>
    </span>
  );
}

/** A progress bar. `value` is between 0 and 1. */
export function ProgressBar({ value, label }: { readonly value: number; readonly label: string }): JSX.Element {
  const percent = Math.round(100 * Math.min(Math.max(value, 0), 1));
  return (
    <span class="progress" role="progressbar" aria-valuenow={percent} aria-label={label}>
      <i style={{ width: `${percent}%` }} />
    </span>
  );
}

interface PagerProps {
  /** The current position, such as `Page 2`. */
  readonly text: string;
  /** By default the pager is hidden if there is only one page. */
  readonly isAlwaysShown?: boolean;
  readonly onBack: (() => void) | undefined;
  readonly onNext: (() => void) | undefined;
}

export function Pager({ text, isAlwaysShown = false, onBack, onNext }: PagerProps): JSX.Element | null {
  if (!isAlwaysShown && onBack === undefined && onNext === undefined) return null;
  return (
    <div class="pager">
      <Button isDisabled={onBack === undefined} onClick={onBack}>
        Previous
      </Button>
      <span class="quiet">{text}</span>
      <Button isDisabled={onNext === undefined} onClick={onNext}>
        Next
      </Button>
    </div>
  );
}

interface Pages {
  /** Where the current page starts. Undefined for the first one. */
  readonly from: string | undefined;
  /** Makes the page that starts at `from` the first one. */
  restart(from?: string): void;
  /** `next`: where the next page starts, if there is one. */
  pager(next: string | null | undefined): JSX.Element;
}

/** The position in a list that is read page by page. */
export function usePages(): Pages {
  const [starts, setStarts] = useState<readonly (string | undefined)[]>([undefined]);
  const from = starts.at(-1);
  // A list that shows its previous page while it loads still has the `next` of that page.
  const advance = (next: string): void => setStarts(next === from ? starts : [...starts, next]);
  return {
    from,
    restart: (first) => setStarts([first]),
    pager: (next) => (
      <Pager
        text={`Page ${starts.length}`}
        onBack={starts.length === 1 ? undefined : () => setStarts(starts.slice(0, -1))}
        onNext={typeof next === "string" ? () => advance(next) : undefined}
      />
    ),
  };
}

export interface Tab {
  readonly title: string;
  readonly href: string;
  readonly isOpen: boolean;
}

export function Tabs({ tabs, label }: { readonly tabs: readonly Tab[]; readonly label: string }): JSX.Element {
  return (
    <div class="tabs" role="navigation" aria-label={label}>
      {tabs.map(({ title, href, isOpen }) => (
        <a key={title} href={href} aria-current={isOpen ? "page" : undefined}>
          {title}
        </a>
      ))}
    </div>
  );
}

/** A row of key figures. */
export function Stats({
  stats,
}: {
  readonly stats: readonly (readonly [label: string, value: string])[];
}): JSX.Element {
  return (
    <dl class="stats">
      {stats.map(([label, value]) => (
        <div key={label}>
          <dt>{label}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}
