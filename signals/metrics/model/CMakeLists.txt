tide_library(model DEPS base codec labels tenant signal)

# The test compares histograms with their form in remote_write.
target_link_libraries(model_test_histogram PRIVATE tide_formats)

# The loops over buckets are written for the vectoriser, which -O2 holds back.
set_source_files_properties(src/histogram.c PROPERTIES COMPILE_OPTIONS $<$<CONFIG:Release>:-O3>)
# Here it must also be allowed to compute what is selected afterwards. This changes no result, only exception flags.
set_source_files_properties(src/sample.c PROPERTIES COMPILE_OPTIONS "$<$<CONFIG:Release>:-O3;-fno-trapping-math>")
