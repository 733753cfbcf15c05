/* The texts of the rules and of the dashboard of the demo, which CMakeLists.txt embeds. */
#ifndef TIDE_DEMO_FILES_H
#define TIDE_DEMO_FILES_H

extern const char tide_demo_alerts_yml[], tide_demo_slos_yml[], tide_demo_dashboard_json[];

#endif
