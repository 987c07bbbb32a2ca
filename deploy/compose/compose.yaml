# Three nodes on one machine; the profile `monitoring` adds Prometheus and Grafana. See docs/guide/service.md.
name: ringrift

x-node: &node
  build:
    context: ../..
    dockerfile: deploy/Containerfile
    args:
      TORCH_BUILD: ${TORCH_BUILD:-cpu}
  environment:
    RINGRIFT_P2P_HOST: 0.0.0.0
    RINGRIFT_P2P_PEERS: node-1,node-2,node-3
    # Variables, because Compose mounts secret files with their owner on the host, so the node could not read them.
    RINGRIFT_ADMIN_TOKEN: ${RINGRIFT_ADMIN_TOKEN:?set it in .env, see docs/guide/service.md}
    RINGRIFT_CLUSTER_AUTH_TOKEN: ${RINGRIFT_CLUSTER_AUTH_TOKEN:?set it in .env, see docs/guide/service.md}
  cpus: ${NODE_CPUS:-2} # without a limit, each node starts jobs for all cores of the machine
  read_only: true
  tmpfs: ["/tmp:exec,mode=1777"] # PyTorch loads compiled GPU kernels from there
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  restart: unless-stopped
  stop_grace_period: 60s
  logging:
    driver: json-file
    options: {max-size: 10m, max-file: "3"}

# Nodes advertise names because addresses change. Expecting all three keeps two new volumes from forming a second cluster.
services:
  node-1:
    <<: *node
    hostname: node-1
    command: ["--advertise=node-1:8770", "--bootstrap-expect=3"]
    ports: ["127.0.0.1:8770:8770"]
    volumes: ["node-1:/data"]

  node-2:
    <<: *node
    hostname: node-2
    command: ["--advertise=node-2:8770", "--bootstrap-expect=3"]
    ports: ["127.0.0.1:8771:8770"]
    volumes: ["node-2:/data"]

  node-3:
    <<: *node
    hostname: node-3
    command: ["--advertise=node-3:8770", "--bootstrap-expect=3"]
    ports: ["127.0.0.1:8772:8770"]
    volumes: ["node-3:/data"]

  prometheus:
    profiles: [monitoring]
    image: docker.io/prom/prometheus:v3.5.0
    command: ["--config.file=/etc/prometheus/prometheus.yml", "--storage.tsdb.path=/prometheus"]
    ports: ["127.0.0.1:9090:9090"]
    secrets: [cluster-token]
    volumes:
      - ./prometheus.yaml:/etc/prometheus/prometheus.yml:ro,z
      - ../grafana/ringrift-alerts.yaml:/etc/prometheus/ringrift-alerts.yaml:ro,z
      - prometheus:/prometheus
    restart: unless-stopped

  grafana:
    profiles: [monitoring]
    image: docker.io/grafana/grafana:12.1.0
    environment:
      GF_SECURITY_ADMIN_PASSWORD: ${GRAFANA_PASSWORD:-${RINGRIFT_ADMIN_TOKEN}}
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - ./grafana-datasources.yaml:/etc/grafana/provisioning/datasources/ringrift.yaml:ro,z
      - ./grafana-dashboards.yaml:/etc/grafana/provisioning/dashboards/ringrift.yaml:ro,z
      - ../grafana/unified-ai-loop-dashboard.json:/etc/grafana/dashboards/ringrift.json:ro,z
      - grafana:/var/lib/grafana
    restart: unless-stopped

secrets:
  cluster-token:
    environment: RINGRIFT_CLUSTER_AUTH_TOKEN

volumes:
  node-1:
  node-2:
  node-3:
  prometheus:
  grafana:
