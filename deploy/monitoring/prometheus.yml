# An example configuration for a cluster of three nodes. docs/guide/monitoring.md explains the token.
global:
  scrape_interval: 15s
  evaluation_interval: 15s
rule_files: [alerts.yml]
scrape_configs:
  - job_name: althing
    metrics_path: /_althing/metrics
    scheme: https
    authorization: { credentials_file: /etc/prometheus/althing.token }
    tls_config: { ca_file: /etc/prometheus/althing-ca.pem }
    static_configs:
      - targets: [node-1.example.com:7400, node-2.example.com:7400, node-3.example.com:7400]
