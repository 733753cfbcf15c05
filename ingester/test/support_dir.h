/* Temporary directories of tests. */
#ifndef SUPPORT_DIR_H
#define SUPPORT_DIR_H

/* Removes a folder with all that is in it. */
void remove_tree(const char *path);

#endif
