# The stack of compose.yaml with a cluster of three nodes, which have all roles and share the name "tidemark".
name: tidemark-cluster

services:
  tidemark:
    extends: {file: ../compose.yaml, service: tidemark}
    command: >-
      run --config.file /etc/tidemark/tidemark.yaml --prometheus.config /etc/tidemark/prometheus.yml
      --seeds tidemark-1:9095,tidemark-2:9095,tidemark-3:9095 --advertise tidemark-1:9095
    environment: &token
      TIDEMARK_JOIN_TOKEN: ${TIDEMARK_JOIN_TOKEN:?create compose/.env, as compose/README.md says}
    networks: {default: {aliases: [tidemark-1]}}

  tidemark-2:
    extends: {file: ../compose.yaml, service: tidemark}
    command: >-
      run --config.file /etc/tidemark/tidemark.yaml --prometheus.config /etc/tidemark/prometheus.yml
      --seeds tidemark-1:9095,tidemark-2:9095,tidemark-3:9095 --advertise tidemark-2:9095
    environment: *token
    networks: {default: {aliases: [tidemark]}}
    build: !reset null
    ports: !override ["127.0.0.1:9010:9009"]
    volumes: ["tidemark-2:/var/lib/tidemark"]

  tidemark-3:
    extends: {file: ../compose.yaml, service: tidemark}
    command: >-
      run --config.file /etc/tidemark/tidemark.yaml --prometheus.config /etc/tidemark/prometheus.yml
      --seeds tidemark-1:9095,tidemark-2:9095,tidemark-3:9095 --advertise tidemark-3:9095
    environment: *token
    networks: {default: {aliases: [tidemark]}}
    build: !reset null
    ports: !override ["127.0.0.1:9011:9009"]
    volumes: ["tidemark-3:/var/lib/tidemark"]

  alertmanager: {extends: {file: ../compose.yaml, service: alertmanager}}
  collector: {extends: {file: ../compose.yaml, service: collector}}
  grafana: {extends: {file: ../compose.yaml, service: grafana}}

volumes: {tidemark: {}, tidemark-2: {}, tidemark-3: {}, alertmanager: {}, grafana: {}}
