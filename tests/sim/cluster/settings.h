#ifndef SIM_SETTINGS_H
#define SIM_SETTINGS_H

/* The scenario "settings". */
void settings_run(void);

#endif
