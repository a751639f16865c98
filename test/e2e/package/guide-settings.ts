/** What the text of each page provides for its shell, SQL and Python blocks, and the blocks that cannot run. */

export interface PageSetting {
  /** The size of the cluster that `althing dev` runs before the first block. Default 1; 0: the page starts its own. */
  readonly nodes?: number;
  /** Commands before the first block. */
  readonly before?: string;
  /** Replaces placeholders, and inserts steps that the text describes. `$&` is the replaced text. */
  readonly edits?: Readonly<Record<string, string>>;
}

/** A piece of a block, and why the block does not run. */
export const cannotRun: Readonly<Record<string, string>> = {
  "npm ci": "it is for a clone; CI runs it",
  "npm run lab": "it is for a clone; lab/lab.test.ts builds the page",
  "npx vitest": "it is for a clone, and runs tests",
  "npm install": "it needs npm's registry; `npm run release` installs the tarball",
  "docker ": "it needs Docker; the tests cluster/deploy-* emulate it",
  "kubectl ": "it needs Kubernetes; etcd/kubernetes.test.ts and cluster/deploy-chart.test.ts run these pages",
  ".althing/kube/": "it belongs to a Kubernetes control plane; etcd/kubernetes.test.ts runs it",
  "systemctl enable": "it creates a user and a service on the machine",
  "--engine spark": "it needs Spark; jobs/spark.test.ts runs such jobs",
  pyspark: "it needs Spark; jobs/spark.test.ts runs such programs",
  "OLD=postgres": "it names other servers; sql/sql-migration.test.ts sets these variables",
  $OLD: "it needs PostgreSQL; sql/sql-migration.test.ts runs it",
  '"$NEW/postgres"': "it continues the previous block; sql/sql-migration.test.ts runs it",
  "CREATE SUBSCRIPTION": "it is for a PostgreSQL server",
  "restore table TARGET": "it is a synopsis",
  "tx why 3fa85f64": "it shows one incident; two-phase tests create such transactions",
  "tx resolve 3fa85f64": "it shows one incident; two-phase tests create such transactions",
  "Session 2097153 blocks": "it shows one incident",
  "read_csv($1": "it needs a parameter, which psql 15 cannot bind",
  "#!/usr/bin/env python3": "it is a file, which the next block runs",
};

const credentials = "export AWS_SHARED_CREDENTIALS_FILE=.althing/credentials";
const holidays = "mkdir holidays; echo miaou > holidays/cat.jpg; cp holidays/cat.jpg .";
const papers =
  "npx althing fs mkdir papers; mkdir docs; cp $PACKAGE/docs/guide/ring.md docs; npx althing fs put -r docs papers";
const wordCount = "example word-count.ts";
const orders = `sql <<< "create table orders (id int primary key, status text, city text, cents int, paid bool);
  insert into orders values (1, 'new', 'Köln', 5, true)"`;
/** A worker for the saga of saga-runs.md. */
const orderWorker = `mkdir src; { echo 'import { saga } from "althing/saga"; const pack = () => undefined; export'
  block saga-runs.md ts 1; } > src/sagas.ts
  echo 'import { connect } from "althing/client"; import { openEngine } from "althing/saga";
    import { order } from "./src/sagas.ts";
    const engine = await openEngine(await connect("127.0.0.1:7400"), { sagas: [order] });
    if (process.argv[2]) await engine.start(order, { customer: "anna", total: 9, items: [] }, { id: process.argv[2] });
    console.log("ready"); setInterval(() => undefined, 1000);' > worker.ts
  serve ready node worker.ts`;
const certifiedCluster = `npx althing init 10.0.0.1 10.0.0.2 10.0.0.3 --cluster orders
  for i in 1 2 3; do npx althing node --config althing-cluster/node-$i/node.json; done
  export ALTHING_PROFILE=$PWD/althing-cluster/profile.json; npx althing status`;
const adminPassword = "echo secret-1234 | npx althing user password admin; export PGPASSWORD=secret-1234";

export const settings: Readonly<Record<string, PageSetting>> = {
  "README.md": { nodes: 3 },
  "backup.md": {
    before: "mkdir -p mnt/backups; npx althing fs mkdir backups",
    edits: {
      "https://s3.example.com AWS_ACCESS_KEY_ID=… AWS_SECRET_ACCESS_KEY=…":
        "http://127.0.0.1:7400 $(npx althing key create dev)",
      "s3://backups/orders --encryption": "s3://backups/encrypted --encryption",
    },
  },
  "change-feed.md": {
    before: `${orders}; sql <<< "create schema sales; create table users (id int primary key, name text);
      create table events (id int primary key); create table teams (id int primary key)"`,
    edits: { "'pgoutput');": "'pgoutput') \\gset\n", "'66D2F1/A03B7C5C'": ":'lsn'" },
  },
  "configuration.md": {
    nodes: 0,
    before: `for i in 1 2 3; do
      block configuration.md json 1 | sed "2s/1/$i/; s/data-1/data-$i/; s/:9100/:9\${i}00/" > n$i.json; done`,
  },
  "console.md": { nodes: 0 },
  "deployment.md": {
    nodes: 0,
    edits: {
      "export ALTHING_PROFILE": "for i in 1 2 3; do npx althing node --config 10.0.0.$i/node/node.json; done\n$&",
      'psql "host': `${adminPassword}\n$&`,
    },
  },
  "disks.md": {
    nodes: 0,
    before: "mkdir -p mnt/disk1 mnt/disk2",
    edits: {
      "npx althing scrub run":
        "export ALTHING_TOKEN_FILE=var/lib/althing/admin.token ETCDCTL_ENDPOINTS=127.0.0.1:7400\n$&",
      "etcdctl compact REVISION": "etcdctl put a b; etcdctl --user admin:$(cat $ALTHING_TOKEN_FILE) compact 2",
    },
  },
  "encryption.md": {
    nodes: 0,
    before: `${credentials}; echo png > a.png`,
    edits: {
      "aws --endpoint-url http://":
        "ALTHING_MASTER_KEY_FILE=/etc/althing/master.keys npx althing dev --nodes 1; npx althing fs mkdir photos\n$&",
    },
  },
  "erasure-coding.md": { nodes: 6, before: "npx althing fs mkdir archive" },
  "events.md": {
    before: `${credentials} AWS_ENDPOINT_URL=http://127.0.0.1:7400; npx althing fs mkdir photos
      (umask 077; echo token > hook.token)`,
    edits: {
      "aws s3api": "aws --endpoint-url $AWS_ENDPOINT_URL s3api",
      "delete default/welcome": "delete s3:photos/1",
    },
  },
  "files-in-transactions.md": {
    before: `npx althing fs mkdir invoices; sql <<< "create table invoices (id int primary key, path text)"`,
    edits: { "with psycopg": "import psycopg; pdf_bytes = b'%PDF'\n$&" },
  },
  "files.md": { before: holidays },
  "getting-started.md": {
    nodes: 3,
    before: `mkdir -p docs/guide examples; cp $PACKAGE/docs/guide/ring.md docs/guide
      (cd examples; example word-count.ts; example trip-saga.ts)`,
    edits: { "trip-saga.ts --id rome": "$& || test $? = 1 # the trip is aborted" },
  },
  "history.md": {
    before: `${orders}; sleep 2`,
    // The cluster is younger than these times.
    edits: {
      "'-5m'": "'-1s'",
      "'-90s'": "'-1s'",
      "'-1h'": "'-1s'",
      "'2026-03-01 09:30:00+00';": "'-1s'; COMMIT;",
      "\nSELECT * FROM orders AS": "\nCOMMIT;$&",
    },
  },
  "job-tables.md": {
    before: `${papers}; ${wordCount}; ${orders}; ${credentials}; export AWS_ENDPOINT_URL=http://127.0.0.1:7400
      sql <<< "create view paid_orders as select * from orders where paid"
      for bucket in reports corpus results; do npx althing fs mkdir $bucket; done
      npx althing fs put docs/ring.md corpus/books/ring.md
      echo 'import { job, jsonl, sum } from "althing/mapreduce";
        export default job({ input: jsonl(), map: (row, emit) => emit(row.city, row.cents), reduce: sum() });' > revenue.ts`,
    edits: { "AWS_PROFILE=analytics": "AWS_PROFILE=default" },
  },
  "kubernetes.md": { nodes: 0, edits: { "npx althing user create": `stop; ${certifiedCluster}\n$&` } },
  "mapreduce.md": {
    before: `${papers}; ${wordCount}; cp -r docs books; cp docs/ring.md book.txt; block mapreduce.md python 1 > words.py`,
  },
  "members.md": {
    nodes: 0,
    before: certifiedCluster,
    edits: {
      "10.0.0.4:7401": "$& 2>&1 | tee added",
      "ALTHING_JOIN_TOKEN=TOKEN": "export $(grep -o 'ALTHING_JOIN_TOKEN=[^ ]*' added);",
    },
  },
  "migrating.md": { nodes: 0, edits: { "--password": "$& <<< secret-1234" } },
  "mount.md": {
    before: "mkdir -p mnt/reports mnt/monday reports; npx althing user create anna",
    edits: {
      "npx althing mount team/reports /mnt":
        "npx althing fs mkdir team/reports; npx althing fs snapshot team/ monday\n$&",
      " --profile client.json": "",
    },
  },
  "paxos.md": { nodes: 0 },
  "prepared-transactions.md": { before: 'sql <<< "create table accounts (id int primary key, cents int)"' },
  "recovery.md": { before: "npx althing kv put a b; stop; cp -r .althing/node-1 data-2" },
  "replicate-your-own.md": { nodes: 0, before: "mkdir examples; (cd examples; example replicated-counter.ts)" },
  "restore.md": {
    before: `${orders}; mkdir -p mnt/backups; npx althing backup create /mnt/backups --keep-history 1h
      sleep 1; AT=$(date -u '+%F %T'); sleep 1`,
    edits: { '"2026-03-01 09:30"': '"$AT"' },
  },
  "ring.md": { nodes: 0 },
  "s3.md": {
    before: `${holidays}; mkdir work; echo a > work/a; export RESTIC_PASSWORD=secret`,
    edits: {
      "s3 = boto3": "import boto3\n$&",
      // The text is about other clusters here.
      "aws --endpoint-url https://10.0.0.1:7400": "cp .althing/ca.crt .; aws --endpoint-url https://127.0.0.1:7400",
      "npx althing node --domains": "stop; $&",
      "ALTHING_DOMAINS=": "stop; $&",
      "aws --endpoint-url http://127.0.0.1:7400 s3 ls s3://photos/2024/.snapshot":
        "npx althing fs put cat.jpg photos/2024/cat.jpg; npx althing fs snapshot photos/2024/ monday\n$&",
      "npx althing fs mkdir backups": "npx althing fs rm -r backups\n$&",
    },
  },
  "saga-flow-control.md": { before: orderWorker, edits: { 'mail "Your week"': "order" } },
  "saga-http.md": { before: orderWorker },
  "sagas-and-sql.md": {
    before: `${orderWorker}; sql <<< "create table orders (id int primary key, status text)"`,
    edits: {
      "with db.transaction": `import psycopg; from psycopg.types.json import Jsonb\ndb = psycopg.connect("")\n$&`,
    },
  },
  "sagas.md": { before: `${orderWorker} order-17` },
  "security.md": {
    nodes: 0,
    edits: {
      "npx althing node --config node-2": "mv 10.0.0.2/node-2 10.0.0.3/node-3 .; $&",
      'psql "host': `${adminPassword}; export $(npx althing key create admin); cd althing-cluster\n$&`,
      "npx althing cert list": "cd ..; mkdir -p 10.0.0.2/node-2/certs\n$&",
      "npx althing user grant anna submit":
        "for user in anna billing-worker shop manager; do npx althing user create $user; done\n$&",
    },
  },
  "shop.md": {
    nodes: 0,
    before: "cp $PACKAGE/examples/shop/* .; serve . node app.ts",
    edits: {
      "curl localhost:3000/invoices/1": "retry $&",
      "ALTHING_ENDPOINTS=127.0.0.1:7400,127.0.0.1:7410,127.0.0.1:7420 node":
        "ALTHING_ENDPOINTS=127.0.0.1:7400,127.0.0.1:7410,127.0.0.1:7420 serve . node",
      "npx althing dev": "stop; $&",
    },
  },
  "simulate.md": { nodes: 0 },
  "sql-files.md": {
    before: `${orders}; npx althing fs mkdir lake
      echo '{"page": "/"}' | npx althing fs put - lake/visits/a.jsonl
      { echo id,status,city,cents,paid; echo 2,new,Bonn,7,t; } | gzip | npx althing fs put - lake/incoming/a.csv.gz
      sql <<< "copy orders to 's3://lake/orders/2026/a.parquet'"`,
  },
  "sql.md": { nodes: 0 },
  "users.md": {
    before:
      "mkdir -p data mnt/backups; cp .althing/admin.token data; cp .althing/node-1/identity .; npx althing backup create /mnt/backups",
    edits: {
      "--password": "$& <<< secret-1234",
      "ALTHING_TOKEN_FILE=data": "unset ALTHING_TOKEN AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY; $&",
      'etcdctl --user "admin': "npx althing user delete root; export ETCDCTL_ENDPOINTS=127.0.0.1:7400; $&",
      "user add root": "$& --interactive=false <<< secret-1234",
    },
  },
};
