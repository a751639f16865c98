# Three nodes with TLS on one machine. See docs/guide/containers.md.
#
#   ALTHING_ADMIN_PASSWORD=... docker compose -f deploy/compose.yaml up --build --wait
#   docker compose -f deploy/compose.yaml run --rm cli status
name: althing

x-container: &container
  image: althing:0.2.0
  pull_policy: never
  read_only: true
  tmpfs: ["/tmp:mode=1777"]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-node: &node
  <<: *container
  command: [node, --config, /etc/althing/node.json]
  depends_on:
    init: { condition: service_completed_successfully }
  restart: unless-stopped
  stop_grace_period: 60s
  ulimits: { nofile: 65536 }
  healthcheck:
    test: [CMD, node, -e, "fetch('http://127.0.0.1:7400/_althing/readyz').then((r) => process.exit(r.ok ? 0 : 1))"]
    interval: 10s
    timeout: 5s
    start_period: 60s

services:
  # Creates the CA, the certificates and the configuration files, once.
  init:
    <<: *container
    build: { context: .., dockerfile: deploy/Dockerfile }
    entrypoint: [sh, -c]
    command:
      - >-
        test -f profile.json || printenv ADMIN_PASSWORD |
        althing init node-1 node-2 node-3 --dir . --password-file /dev/stdin
    environment: { ADMIN_PASSWORD: "${ALTHING_ADMIN_PASSWORD:-}" }
    volumes: ["cluster:/var/lib/althing"]

  # Each node mounts only its own directory of the volume `cluster`, so none can read the CA's key.
  node-1:
    <<: *node
    environment: { ALTHING_LISTEN: "0.0.0.0:7400", ALTHING_ADVERTISE: "node-1:7400" }
    ports: ["127.0.0.1:7400:7400"]
    volumes:
      - data-1:/var/lib/althing
      - { type: volume, source: cluster, target: /etc/althing, read_only: true, volume: { subpath: node-1 } }

  node-2:
    <<: *node
    environment: { ALTHING_LISTEN: "0.0.0.0:7400", ALTHING_ADVERTISE: "node-2:7400" }
    ports: ["127.0.0.1:7410:7400"]
    volumes:
      - data-2:/var/lib/althing
      - { type: volume, source: cluster, target: /etc/althing, read_only: true, volume: { subpath: node-2 } }

  node-3:
    <<: *node
    environment: { ALTHING_LISTEN: "0.0.0.0:7400", ALTHING_ADVERTISE: "node-3:7400" }
    ports: ["127.0.0.1:7420:7400"]
    volumes:
      - data-3:/var/lib/althing
      - { type: volume, source: cluster, target: /etc/althing, read_only: true, volume: { subpath: node-3 } }

  # The command line, as the administrator.
  cli:
    <<: *container
    profiles: [cli]
    command: [status]
    environment: { ALTHING_PROFILE: /var/lib/althing/profile.json }
    volumes: ["cluster:/var/lib/althing"]

volumes:
  cluster:
  data-1:
  data-2:
  data-3:
