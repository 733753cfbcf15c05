tide_library(scraper DEPS base proto codec labels relabel http discovery cluster model formats promql PACKAGES liblz4 libzstd)
