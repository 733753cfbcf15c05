# Tidemark with an Alertmanager, an OpenTelemetry Collector and Grafana: see compose/README.md.
name: tidemark

services:
  tidemark:
    build: .
    image: tidemark:local
    pull_policy: never
    command: [run, --config.file, /etc/tidemark/tidemark.yaml, --prometheus.config, /etc/tidemark/prometheus.yml]
    read_only: true
    restart: unless-stopped
    stop_grace_period: 1m
    ports: ["127.0.0.1:9009:9009"]
    volumes:
      - ./compose/tidemark:/etc/tidemark:ro,z
      - tidemark:/var/lib/tidemark

  alertmanager:
    image: prom/alertmanager:v0.28.1
    command: [--config.file=/etc/alertmanager/alertmanager.yml, --storage.path=/alertmanager, --cluster.listen-address=]
    restart: unless-stopped
    ports: ["127.0.0.1:9093:9093"]
    volumes:
      - ./compose/alertmanager.yml:/etc/alertmanager/alertmanager.yml:ro,z
      - alertmanager:/alertmanager

  collector:
    image: otel/opentelemetry-collector:0.165.0
    command: [--config=/etc/otelcol/config.yaml]
    restart: unless-stopped
    depends_on: [tidemark] # So it stops first, and can still send its queue.
    ports: ["127.0.0.1:4317:4317", "127.0.0.1:4318:4318"]
    volumes:
      - ./compose/collector.yml:/etc/otelcol/config.yaml:ro,z

  grafana:
    image: grafana/grafana:12.3.0
    restart: unless-stopped
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - ./compose/datasources.yml:/etc/grafana/provisioning/datasources/tidemark.yml:ro,z
      - grafana:/var/lib/grafana

volumes: {tidemark: {}, alertmanager: {}, grafana: {}}
