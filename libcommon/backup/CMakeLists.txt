tide_library(backup DEPS base proto tenant signal object blockfile shardrpc)
