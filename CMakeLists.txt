cmake_minimum_required(VERSION 4.4)
project(tidemark VERSION 0.5.0 LANGUAGES C CXX)

list(APPEND CMAKE_MODULE_PATH ${CMAKE_SOURCE_DIR}/cmake)
include(tide)

# ARCHITECTURE.md says which library may use which.
file(GLOB libraries CONFIGURE_DEPENDS libcommon/*/*/CMakeLists.txt signals/*/*/CMakeLists.txt)
foreach(library IN LISTS libraries)
    get_filename_component(folder ${library} DIRECTORY)
    add_subdirectory(${folder})
endforeach()
foreach(folder IN ITEMS proto compactor ingester querier distributor scraper ruler operator dashboards web
                        tidemark/command tidemark/admin tidemark/import tidemark/export bench/recording bench/loadgen bench/report bench/pushreplay bench/loadtest bench/recorder bench/capacity
                        tidemark/inspect tidemark/doctor tidemark/demo tidemark/config tidemark packaging tests bench/micro)
    add_subdirectory(${folder})
endforeach()
tide_check_all_headers()
