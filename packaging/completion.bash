# Completes tidemark in bash. The program prints the words; without any, files are completed.
_tidemark() {
    mapfile -t COMPREPLY < <("$1" __complete "${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null | cut -f 1)
}
complete -o default -F _tidemark tidemark
