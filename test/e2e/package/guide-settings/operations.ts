/** The settings of the pages about operations. */
import { orders, type PageSetting } from "./page-setting.ts";

const certifiedCluster = `npx althing init 10.0.0.1 10.0.0.2 10.0.0.3 --cluster orders
  for i in 1 2 3; do npx althing node --config althing-cluster/node-$i/node.json; done
  export ALTHING_PROFILE=$PWD/althing-cluster/profile.json; npx althing status`;
const adminPassword = "echo secret-1234 | npx althing user password admin; export PGPASSWORD=secret-1234";

export const operationsPages: Readonly<Record<string, PageSetting>> = {
  "README.md": { nodes: 3 },
  "backup.md": {
    before: `${orders}; mkdir -p mnt/backups; npx althing fs mkdir backups`,
    edits: {
      "https://s3.example.com AWS_ACCESS_KEY_ID=… AWS_SECRET_ACCESS_KEY=…":
        "http://127.0.0.1:7400 $(npx althing key create dev)",
      "s3://backups/orders --encryption": "s3://backups/encrypted --encryption",
      "npx althing backup schedule list": `$&; sleep 1; AT=$(date -u '+%F %T'); sleep 1; sql <<< "drop table orders"`,
      '"2026-03-01 09:30"': '"$AT"',
    },
  },
  "configuration.md": {
    nodes: 0,
    before: `for i in 1 2 3; do
      block configuration.md json 1 | sed "2s/1/$i/; s/data-1/data-$i/; s/:9100/:9\${i}00/" > n$i.json; done`,
  },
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
      "npx althing fs erasure":
        "stop; unset ALTHING_TOKEN_FILE; npx althing dev --nodes 6; npx althing fs mkdir archive\n$&",
    },
  },
  "getting-started.md": {
    nodes: 0,
    edits: {
      "node_modules/althing": "$PACKAGE",
      "trip-saga.ts --id rome": "$& || test $? = 1 # the trip is aborted",
    },
  },
  "kubernetes.md": { nodes: 0, edits: { "npx althing user create": `stop; ${certifiedCluster}\n$&` } },
  "members.md": {
    nodes: 0,
    before: certifiedCluster,
    edits: {
      "10.0.0.4:7401": "$& 2>&1 | tee added",
      "ALTHING_JOIN_TOKEN=TOKEN": "export $(grep -o 'ALTHING_JOIN_TOKEN=[^ ]*' added);",
    },
  },
  "recovery.md": { before: "npx althing kv put a b; stop; cp -r .althing/node-1 data-2" },
  "replicate-your-own.md": { nodes: 0 },
  "ring.md": { nodes: 0 },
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
      "curl localhost:3001/invoices/test": "retry $&",
      "env $(cat preview.env) npx": "ALTHING_TOKEN=$(sed -n s/^ALTHING_TOKEN=//p preview.env) npx", // it is a function
      "PORT=3001 node": "PORT=3001 serve . node",
      "ALTHING_ENDPOINTS=127.0.0.1:7400,127.0.0.1:7410,127.0.0.1:7420 node":
        "ALTHING_ENDPOINTS=127.0.0.1:7400,127.0.0.1:7410,127.0.0.1:7420 serve . node",
      "npx althing dev": "stop; $&",
    },
  },
  "branches.md": {
    edits: {
      "env $(cat preview.env) npx althing fs mkdir uploads":
        "(export $(cat preview.env); npx althing fs mkdir uploads)",
    },
  },
  "simulate.md": { nodes: 0 },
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
