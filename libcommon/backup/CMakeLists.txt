tide_library(backup DEPS base proto tenant signal object mover blockfile shardrpc)
