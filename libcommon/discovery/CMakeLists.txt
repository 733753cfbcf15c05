tide_library(discovery DEPS base codec labels http LIBS resolv)
