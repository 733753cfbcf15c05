tide_library(demo DEPS base formats loadgen)

tide_embed(tide_demo tide_demo_ alerts.yml slos.yml dashboard.json)
