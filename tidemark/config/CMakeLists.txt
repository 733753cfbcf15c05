tide_library(config DEPS base codec http rpc object cluster shardrpc tenant relabel promql tracemodel traceblock compactor ingester distributor ruler scraper command)
