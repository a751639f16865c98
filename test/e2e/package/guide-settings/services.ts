/** The settings of the pages about services. */
import { orders, type PageSetting } from "./page-setting.ts";

const credentials = "export AWS_SHARED_CREDENTIALS_FILE=.althing/credentials";
const holidays = "mkdir holidays; echo miaou > holidays/cat.jpg; cp holidays/cat.jpg .";
const papers =
  "npx althing fs mkdir papers; mkdir docs; cp $PACKAGE/docs/guide/ring.md docs; npx althing fs put -r docs papers";
const wordCount = "example word-count.ts";
/** A worker for the saga of saga-runs.md. */
const orderWorker = `mkdir src; { echo 'import { saga } from "althing/saga"; const pack = () => undefined; export'
  block saga-runs.md ts 1; } > src/sagas.ts
  echo 'import { connect } from "althing/client"; import { openEngine } from "althing/saga";
    import { order } from "./src/sagas.ts";
    const engine = await openEngine(await connect("127.0.0.1:7400"), { sagas: [order] });
    if (process.argv[2]) await engine.start(order, { customer: "anna", total: 9, items: [] }, { id: process.argv[2] });
    console.log("ready"); setInterval(() => undefined, 1000);' > worker.ts
  serve ready node worker.ts`;

export const servicesPages: Readonly<Record<string, PageSetting>> = {
  "encryption.md": {
    nodes: 0,
    before: `${credentials}; echo png > a.png`,
    edits: {
      "aws --endpoint-url http://":
        "ALTHING_MASTER_KEY_FILE=/etc/althing/master.keys npx althing dev --nodes 1; npx althing fs mkdir photos\n$&",
    },
  },
  "events.md": {
    before: `${credentials} AWS_ENDPOINT_URL=http://127.0.0.1:7400; npx althing fs mkdir photos
      (umask 077; echo token > hook.token)`,
    edits: {
      "aws s3api": "aws --endpoint-url $AWS_ENDPOINT_URL s3api",
      "delete default/welcome": "delete s3:photos/1",
    },
  },
  "files.md": {
    before: `${holidays}; npx althing fs mkdir invoices; sql <<< "create table invoices (id int primary key, path text)"`,
    edits: { "with psycopg": "import psycopg; pdf_bytes = b'%PDF'\n$&" },
  },
  "job-data.md": {
    before: `${papers}; ${wordCount}; ${orders}; ${credentials}; export AWS_ENDPOINT_URL=http://127.0.0.1:7400
      sql <<< "create view paid_orders as select * from orders where paid"
      for bucket in reports corpus results; do npx althing fs mkdir $bucket; done
      npx althing fs put docs/ring.md corpus/books/ring.md
      echo 'import { job, jsonl, sum } from "althing/mapreduce";
        export default job({ input: jsonl(), map: (row, emit) => emit(row.city, row.cents), reduce: sum() });' > revenue.ts`,
    edits: { "AWS_PROFILE=analytics": "AWS_PROFILE=default" },
  },
  "mapreduce.md": {
    before: `${papers}; ${wordCount}; cp -r docs books; cp docs/ring.md book.txt; block mapreduce.md python 1 > words.py`,
  },
  "mount.md": {
    before: "mkdir -p mnt/reports mnt/monday reports; npx althing user create anna",
    edits: {
      "npx althing mount team/reports /mnt":
        "npx althing fs mkdir team/reports; npx althing fs snapshot team/ monday\n$&",
      " --profile client.json": "",
    },
  },
  "s3.md": {
    before: `${holidays}; mkdir work; echo a > work/a; export RESTIC_PASSWORD=secret`,
    edits: {
      "s3 = boto3": "import boto3\n$&",
      // The text is about other clusters here.
      "aws --endpoint-url https://10.0.0.1:7400": "cp .althing/ca.crt .; aws --endpoint-url https://127.0.0.1:7400",
      "npx althing node --domains": "stop; $&",
      "npx althing fs mkdir backups": "npx althing fs rm -r backups\n$&",
    },
  },
  "saga-flow-control.md": { before: orderWorker, edits: { 'mail "Your week"': "order" } },
  "saga-runs.md": {
    before: `${orderWorker} order-16`,
    edits: { "saga show order-17": "saga show order-16" }, // the page starts order-17 later
  },
  "sagas-and-sql.md": {
    before: `${orderWorker}; sql <<< "create table orders (id int primary key, status text)"`,
    edits: {
      "with db.transaction": `import psycopg; from psycopg.types.json import Jsonb\ndb = psycopg.connect("")\n$&`,
    },
  },
  "sagas.md": { before: `${orderWorker} order-17` },
};
