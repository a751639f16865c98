/** The settings of the pages about SQL. */
import { orders, type PageSetting } from "./page-setting.ts";

export const sqlPages: Readonly<Record<string, PageSetting>> = {
  "change-feed.md": {
    before: `${orders}; sql <<< "create schema sales; create table users (id int primary key, name text);
      create table events (id int primary key); create table teams (id int primary key)"`,
    edits: { "'pgoutput');": "'pgoutput') \\gset\n", "'66D2F1/A03B7C5C'": ":'lsn'" },
  },
  "sql-transactions.md": {
    before: `${orders}; sql <<< "create table accounts (id int primary key, cents int); create role app"; sleep 2`,
    // The cluster is younger than these times.
    edits: {
      "'-5m'": "'-1s'",
      "'-90s'": "'-1s'",
      "'-1h'": "'-1s'",
      "'2026-03-01 09:30:00+00';": "'-1s'; COMMIT;",
      "\nSELECT * FROM orders AS": "\nCOMMIT;$&",
    },
  },
  "sql-files.md": {
    before: `${orders}; npx althing fs mkdir lake
      echo '{"page": "/"}' | npx althing fs put - lake/visits/a.jsonl
      { echo id,status,city,cents,paid; echo 2,new,Bonn,7,t; } | gzip | npx althing fs put - lake/incoming/a.csv.gz
      sql <<< "copy orders to 's3://lake/orders/2026/a.parquet'"`,
  },
  "sql.md": { nodes: 0 },
};
