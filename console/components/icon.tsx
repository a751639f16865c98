/** Decorative line icons on a 16 × 16 grid. */
import type { JSX } from "preact";

const paths = {
  logo: "M8 2a2 2 0 1 0 .01 0M3.5 10a2 2 0 1 0 .01 0M12.5 10a2 2 0 1 0 .01 0M7 6l-2.5 4M9 6l2.5 4M5.5 12h5",
  overview: "M1.5 8.5h3l2-5.5 3 10 2-4.5h3",
  data: "M2.5 4c0-2.7 11-2.7 11 0s-11 2.7-11 0v8c0 2.7 11 2.7 11 0V4M2.5 8c0 2.7 11 2.7 11 0",
  sql: "M2 2.5h12v11H2zM4.5 6l2 2-2 2M8.5 10.5h3",
  files: "M1.5 3h4.5l1.5 2h7v8h-13z",
  file: "M3.5 1.5h5.5l3.5 3.5v9.5h-9zM9 1.5V5h3.5",
  jobs: "M2 3.5h8M2 8h12M2 12.5h5",
  sagas: "M2 2h4.5v4.5H2zM9.5 9.5H14V14H9.5zM4.25 6.5v5.25H9.5",
  users: "M8 2a2.7 2.7 0 1 0 .01 0M2.5 14c0-6 11-6 11 0z",
  login: "M9.5 2.5h4v11h-4M2 8h8M7.5 5.5 10 8l-2.5 2.5",
  audit: "M3 1.5h10v13H3zM5.5 5h5M5.5 8h5M5.5 11h3",
  sessions: "M5.5 1.5v3M10.5 1.5v3M3.5 4.5h9V7a4.5 4.5 0 0 1-9 0zM8 11.5v3",
  lab: "M5.5 2h5M6.5 2v4.5L2.5 14h11l-4-7.5V2M4.5 10.5h7",
  theme: "M8 2a6 6 0 1 0 6 6.5A4.7 4.7 0 0 1 8 2",
  branch: "M4.5 1.5v9M4.5 10.5a2 2 0 1 0 .01 0M11.5 2a2 2 0 1 0 .01 0M11.5 6c0 3-7 1.5-7 4.5",
  table: "M2 2.5h12v11H2zM2 6.5h12M6.5 6.5v7",
  view: "M1.5 8c3-6 10-6 13 0-3 6-10 6-13 0M8 6.3a1.7 1.7 0 1 0 .01 0",
} as const;

export type IconName = keyof typeof paths;

export function Icon({ name }: { readonly name: IconName }): JSX.Element {
  return (
    <svg class="icon" viewBox="0 0 16 16" aria-hidden="true">
      <path d={paths[name]} />
    </svg>
  );
}
