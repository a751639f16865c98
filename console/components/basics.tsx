/** Small components shared by all pages. */
import type { ComponentChildren, JSX } from "preact";
import { useEffect, useState } from "preact/hooks";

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

/** An error message. */
export function Alert({ children }: { readonly children: ComponentChildren }): JSX.Element {
  return (
    <p class="problem" role="alert">
      {children}
    </p>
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

interface ConfirmButtonProps {
  /** The action, such as `Delete`. */
  readonly label: string;
  /** The object of the action, for screen readers. */
  readonly of: string;
  readonly isDisabled?: boolean;
  readonly onConfirm: () => void;
}

const CONFIRM_MS = 4_000;

/** A button that requires a second click within `CONFIRM_MS`. */
export function ConfirmButton({ label, of, isDisabled = false, onConfirm }: ConfirmButtonProps): JSX.Element {
  const [isArmed, setArmed] = useState(false);
  useEffect(() => {
    if (!isArmed) return undefined;
    const timer = setTimeout(() => setArmed(false), CONFIRM_MS);
    return () => clearTimeout(timer);
  }, [isArmed]);
  const click = ({ detail }: MouseEvent): void => {
    if (detail > 1) return; // the second half of a double click is no confirmation
    setArmed(!isArmed);
    if (isArmed) onConfirm();
  };
  return (
    <button
      type="button"
      class={isArmed ? "small confirm" : "small"}
      disabled={isDisabled}
      aria-label={`${isArmed ? "Confirm: " : ""}${label} ${of}`}
      onClick={click}
      onBlur={() => setArmed(false)}
    >
      {isArmed ? `${label}?` : label}
    </button>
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
      <button type="button" disabled={onBack === undefined} onClick={onBack}>
        Previous
      </button>
      <span class="quiet">{text}</span>
      <button type="button" disabled={onNext === undefined} onClick={onNext}>
        Next
      </button>
    </div>
  );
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
