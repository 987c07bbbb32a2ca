global:
  scrape_interval: 15s
rule_files: [ringrift-alerts.yaml]
scrape_configs:
  - job_name: ringrift
    authorization: {credentials_file: /run/secrets/cluster-token}
    static_configs:
      - targets: ["node-1:8770", "node-2:8770", "node-3:8770"]
