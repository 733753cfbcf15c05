apiVersion: 1
datasources:
  - name: Tidemark metrics
    uid: tidemark-metrics
    type: prometheus
    isDefault: true
    access: proxy
    url: http://tidemark:9009
    jsonData:
      exemplarTraceIdDestinations: [{name: trace_id, datasourceUid: tidemark-traces}]
  - name: Tidemark logs
    uid: tidemark-logs
    type: loki
    access: proxy
    url: http://tidemark:9009
  - name: Tidemark traces
    uid: tidemark-traces
    type: tempo
    access: proxy
    url: http://tidemark:9009/tempo
    jsonData:
      serviceMap: {datasourceUid: tidemark-metrics}
      tracesToLogsV2:
        datasourceUid: tidemark-logs
        customQuery: true
        query: '{service_name=~".+"} | trace_id="$${__trace.traceId}"'
      streamingEnabled: {search: false, metrics: false} # Streaming needs gRPC.
