/** Buttons that save rows as CSV or JSON. */
import type { JSX } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import { exportRows, type RowSource } from "../data/export-rows.ts";
import { plural } from "../data/format.ts";
import { errorMessage } from "../data/request.ts";
import type { ExportFormat } from "../data/row-formats.ts";
import { announce } from "./announcement.tsx";
import { Button } from "./buttons.tsx";

interface ExportButtonsProps {
  /** The name of the file, without its suffix. */
  readonly name: string;
  /** A string is the reason why the rows cannot be exported. */
  readonly source: RowSource | string;
}

export function ExportButtons({ name, source }: ExportButtonsProps): JSX.Element {
  const [{ rowCount, error }, setState] = useState<{ readonly rowCount?: number; readonly error?: string }>({});
  const running = useRef<AbortController>(undefined);
  const cancel = (): void => running.current?.abort();
  useEffect(() => cancel, []);
  const save = async (format: ExportFormat): Promise<void> => {
    if (typeof source === "string") return;
    const { signal } = (running.current = new AbortController());
    const onProgress = (count: number): void => setState({ rowCount: count });
    onProgress(0);
    try {
      const done = await exportRows(source, { name, format, signal, onProgress });
      const note = ` An apostrophe precedes ${plural(done.guardedCount, "value")} that a spreadsheet would run as a formula.`;
      announce(`Exported ${plural(done.rowCount, "row")}.${done.guardedCount === 0 ? "" : note}`);
      setState({});
    } catch (cause) {
      if (signal.aborted) announce("The export was canceled.");
      setState(signal.aborted ? {} : { error: `Nothing was exported: ${errorMessage(cause)}` });
    }
  };
  const isDisabled = typeof source === "string" ? source : rowCount !== undefined;
  return (
    <span class="export">
      {error !== undefined && (
        <span class="bad" role="alert">
          {error}
        </span>
      )}
      {rowCount !== undefined && <span class="quiet">Exporting: {plural(rowCount, "row")}…</span>}
      {(["csv", "json"] as const).map((format) => (
        <Button key={format} class="small" isDisabled={isDisabled} onClick={() => void save(format)}>
          Export {format.toUpperCase()}
        </Button>
      ))}
      {rowCount !== undefined && (
        <Button class="small" onClick={cancel}>
          Cancel export
        </Button>
      )}
    </span>
  );
}
