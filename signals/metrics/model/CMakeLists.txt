tide_library(model DEPS base codec labels tenant signal)

# The test compares histograms with their form in remote_write.
target_link_libraries(model_test_histogram PRIVATE tide_formats)
