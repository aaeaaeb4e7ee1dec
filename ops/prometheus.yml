# A Prometheus for one karst cluster: put in the status addresses of your nodes. docs/MONITORING.md has more.
global:
  # A slow disk raises its alarm within 30 s only with an interval as short as this.
  scrape_interval: 5s
  scrape_timeout: 4s
rule_files:
  - alerts.yml
scrape_configs:
  # All members: the one that leads tells what is true of the cluster.
  - job_name: karst-pd
    static_configs:
      - targets: ['127.0.0.1:2380']
  - job_name: karst-store
    static_configs:
      - targets: ['127.0.0.1:20180']
