/* The sizes of a seed: its values for the rows of tide/base/knob_table.h. */
#ifndef SIM_KNOBS_H
#define SIM_KNOBS_H

/* Draws and prints all knobs. Call it before the first process starts. All processes get the same
 * values, since replicas must agree in some of them. */
void knobs_draw(void);
/* Returns what was drawn. A workload that needs another value changes it before a process starts.
 */
struct tide_knobs *knobs_drawn(void);

#endif
