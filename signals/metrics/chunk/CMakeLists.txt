tide_library(chunk DEPS model)

# The loops over buckets are written for the vectoriser, which -O2 holds back.
set_source_files_properties(src/histogram_chunk.c PROPERTIES COMPILE_OPTIONS $<$<CONFIG:Release>:-O3>)
