# Completes tidemark in fish. The program prints the words; without any, files are completed.
function __tidemark_complete
    set -l words (commandline -opc)
    set -l word (commandline -ct)
    $words[1] __complete $words[2..] "$word" 2>/dev/null | string match '*'
    or __fish_complete_path "$word"
end
complete -c tidemark -f -a '(__tidemark_complete)'
