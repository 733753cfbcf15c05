/* Marks the global variables and the constructors of an image, which each start of a process resets and runs,
 * and its code, for scripts/sim_coverage.py. */
SECTIONS
{
    .text : {
        image_code = .;
        *(.text .text.*)
        image_code_end = .;
    }
    .data.rel.ro : { *(.data.rel.ro .data.rel.ro.*) }
    .data : {
        image_constructors = .;
        *(SORT_BY_INIT_PRIORITY(.init_array.*) .init_array)
        image_constructors_end = .;
        image_data = .;
        *(.data .data.* .bss .bss.* COMMON)
        image_data_end = .;
    }
    /DISCARD/ : { *(.preinit_array) }
}
