tide_library(backup DEPS base proto tenant signal object manifest mover blockfile shardrpc)
