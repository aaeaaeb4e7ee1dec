# Prometheus configuration for one karst cluster. Replace the targets with your status addresses. See docs/operate/monitoring.md.
global:
  # KarstStoreSlow needs this short interval to fire within 30 s.
  scrape_interval: 5s
  scrape_timeout: 4s
rule_files:
  - alerts.yml
scrape_configs:
  # List all members: only the current leader exports the cluster-wide metrics.
  - job_name: karst-pd
    static_configs:
      - targets: ['127.0.0.1:2380']
  - job_name: karst-store
    static_configs:
      - targets: ['127.0.0.1:20180']
