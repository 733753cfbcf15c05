/* The texts of the files in this folder that are not C. tidemark/CMakeLists.txt embeds them. */
#ifndef TIDEMARK_DEMO_FILES_H
#define TIDEMARK_DEMO_FILES_H

extern const char demo_alerts_yml[], demo_slos_yml[], demo_dashboard_json[];

#endif
