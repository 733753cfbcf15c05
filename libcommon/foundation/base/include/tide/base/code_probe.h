/* Code probes, as in FoundationDB. A probe marks a branch that exists for a fault or a threshold,
 * and so is seldom taken. The cluster simulation counts the seeds that reach each probe, and its
 * long mode fails if none does.
 *
 * A probe is one instruction that does nothing, and a record with its address and name in the
 * section `tide_probes`. The program never reads these records. The simulation does, and replaces
 * the instructions with breakpoints (tests/sim/cluster/probes.c). */
#ifndef TIDE_BASE_CODE_PROBE_H
#define TIDE_BASE_CODE_PROBE_H

/* A statement. `name` is a string literal without quotes or percent signs, of the form "area: what
 * happens". Probes with the same name count as one.
 *
 * A record is aligned to four bytes. It has the distance from itself to the instruction as an
 * int32_t, and then the name with its NUL. */
#define TIDE_CODE_PROBE(name)                                                                      \
    __asm__ __volatile__ __inline__("1: nop\n"                                                     \
                                    ".pushsection tide_probes, \"a\"\n"                            \
                                    ".balign 4\n"                                                  \
                                    ".long 1b - .\n"                                               \
                                    ".asciz \"" name "\"\n"                                        \
                                    ".balign 4\n"                                                  \
                                    ".popsection" ::)

#endif
