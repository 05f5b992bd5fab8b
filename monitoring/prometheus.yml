# Example configuration for the local cluster that scripts/up starts. For another cluster, list the nodes'
# http_listen addresses in `targets`.
global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  - job_name: invokekv
    # A secured cluster on other hosts also needs these settings. See docs/metrics.md#prometheus-and-grafana.
    # scheme: https
    # tls_config: {ca_file: /etc/prometheus/invoke-kv-ca.pem}
    # basic_auth: {username: prometheus, password_file: /etc/prometheus/invoke-kv}
    static_configs:
      - targets: ["127.0.0.1:7301", "127.0.0.1:7302", "127.0.0.1:7303"]
