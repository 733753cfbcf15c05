tide_library(capacity DEPS base codec cluster chunk block command loadgen loadtest PACKAGES jansson)

tide_embed(tide_capacity tide__capacity_ costs.json)
