apiVersion: 1
providers:
  - {name: RingRift, type: file, options: {path: /etc/grafana/dashboards}}
